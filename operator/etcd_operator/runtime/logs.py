"""Configures structlog, and formats library log records in the same way.

Every line logged during a reconcile has the fields `kind`, `namespace` and `name`. The cluster controller adds `rule`.
The operator logs object names but never contents, so Secret data stays out of the log.
"""

import logging
import sys
from time import monotonic
from typing import Any, Literal

import structlog
from structlog.typing import EventDict

#: These loggers emit only warnings and errors unless the log level is debug.
LIBRARY_LOGGERS = ("aiohttp", "asyncio", "grpc", "kopf", "kubernetes")
#: Minimum interval between Kopf's retry messages. An API server outage produces hundreds of them.
RETRY_LOG_INTERVAL_SECONDS = 10.0
#: Fields can quote text from tenants.
MAX_FIELD_CHARS = 4096


def configure(*, format_: Literal["json", "console"], level: str) -> None:
    """Send all log lines to stderr in one format; call once, before anything logs."""
    shared: list[Any] = [
        structlog.contextvars.merge_contextvars,
        structlog.stdlib.add_log_level,
        structlog.stdlib.add_logger_name,
        structlog.processors.TimeStamper(fmt="iso", utc=True),
        truncate_fields,
    ]
    structlog.configure(
        processors=[
            structlog.stdlib.filter_by_level,
            *shared,
            structlog.stdlib.PositionalArgumentsFormatter(),
            structlog.processors.StackInfoRenderer(),
            structlog.stdlib.ProcessorFormatter.wrap_for_formatter,
        ],
        logger_factory=structlog.stdlib.LoggerFactory(),
        wrapper_class=structlog.stdlib.BoundLogger,
        cache_logger_on_first_use=True,
    )
    if format_ == "json":
        render: list[Any] = [structlog.processors.format_exc_info, structlog.processors.JSONRenderer(default=str)]
    else:
        render = [
            structlog.dev.ConsoleRenderer(colors=sys.stderr.isatty(), exception_formatter=structlog.dev.plain_traceback)
        ]
    handler = logging.StreamHandler(sys.stderr)
    handler.setFormatter(
        structlog.stdlib.ProcessorFormatter(
            foreign_pre_chain=shared,
            processors=[structlog.stdlib.ProcessorFormatter.remove_processors_meta, *render],
        )
    )
    handler.addFilter(_KopfFilter(debug=level == "debug"))
    root = logging.getLogger()
    root.handlers[:] = [handler]
    root.setLevel(level.upper())
    for library in LIBRARY_LOGGERS:
        logging.getLogger(library).setLevel("DEBUG" if level == "debug" else "WARNING")


def truncate_fields(_logger: object, _method: str, fields: EventDict) -> EventDict:
    """A structlog processor that shortens long strings."""
    for key, value in fields.items():
        if isinstance(value, str) and len(value) > MAX_FIELD_CHARS:
            fields[key] = value[: MAX_FIELD_CHARS - 1] + "…"
    return fields


class _KopfFilter(logging.Filter):
    """Drops expected Kopf warnings and rate-limits its retry messages."""

    #: Logged at every start, because Kopf runs in its own thread and `main` handles signals.
    EXPECTED = ("OS signals are ignored",)

    def __init__(self, *, debug: bool) -> None:
        super().__init__()
        self._debug = debug
        self._last = -RETRY_LOG_INTERVAL_SECONDS

    def filter(self, record: logging.LogRecord) -> bool:
        if self._debug or not record.name.startswith("kopf"):
            return True
        message = record.getMessage()
        if message.startswith(self.EXPECTED):
            return False
        if message.startswith("Request attempt"):
            record.levelno, record.levelname = logging.WARNING, "WARNING"
            if monotonic() - self._last < RETRY_LOG_INTERVAL_SECONDS:
                return False
            self._last = monotonic()
        return True
