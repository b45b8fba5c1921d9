"""Fixtures for all simulator tests."""

import logging
from collections.abc import Iterator

import pytest
import structlog


@pytest.fixture(autouse=True)
def silence_operator_log() -> Iterator[None]:
    """Suppress the operator's log, because thousands of reconciles would hide the failure."""
    previous = structlog.get_config()
    structlog.configure(
        wrapper_class=structlog.make_filtering_bound_logger(logging.CRITICAL), cache_logger_on_first_use=False
    )
    yield
    structlog.configure(**previous)
