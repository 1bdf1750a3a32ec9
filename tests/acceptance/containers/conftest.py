import pytest

from tests.acceptance.cli.world import SETTINGS, world_in


@pytest.fixture
def world(tmp_path, rig):
    with world_in(tmp_path) as made:
        made.env = {name: value for name, value in made.env.items() if not name.startswith("DOCKER_")}
        made.env["DOCKER_HOST"] = rig.address
        made.write(".env", SETTINGS.replace("=process", "=docker"))
        yield made
