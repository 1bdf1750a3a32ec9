"""Silence the product's log during histories, which keep their own journal."""

from collections.abc import Iterator

import pytest
import structlog

from tests.histories.protocol.reporting import quiet


@pytest.fixture(autouse=True)
def _silence() -> Iterator[None]:
    before = structlog.get_config()
    quiet()
    yield
    structlog.configure(**before)
