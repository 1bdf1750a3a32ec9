from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.acceptance.cli.world import Workspace, world_in


@pytest.fixture
def world(tmp_path: Path) -> Iterator[Workspace]:
    """Two services of sleeping processes under a policy that is auto for them; no plane runs yet."""
    with world_in(tmp_path) as made:
        yield made
