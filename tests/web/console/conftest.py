import pytest

from tests.web.console.world import Console


@pytest.fixture
def fleet(tmp_path):
    made = Console(tmp_path)
    made.policy()
    yield made
    made.stop()
