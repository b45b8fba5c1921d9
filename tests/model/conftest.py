"""Fixtures for all simulator tests."""

import logging
import os
from collections.abc import Iterator
from contextlib import nullcontext
from pathlib import Path

import pytest
import structlog

from model.recording import record


@pytest.fixture(autouse=True)
def silence_operator_log() -> Iterator[None]:
    """Suppress the operator's log, because thousands of reconciles would hide the failure."""
    previous = structlog.get_config()
    structlog.configure(
        wrapper_class=structlog.make_filtering_bound_logger(logging.CRITICAL), cache_logger_on_first_use=False
    )
    yield
    structlog.configure(**previous)


@pytest.fixture(autouse=True)
def record_behavior(request: pytest.FixtureRequest) -> Iterator[None]:
    directory = os.environ.get("MODEL_RECORDING")
    with record(Path(directory), request.node.nodeid) if directory else nullcontext():
        yield
