import pytest

from tests.acceptance.cli.world import SETTINGS, world_in


@pytest.fixture
def world(tmp_path, rig):
    with world_in(tmp_path) as made:
        made.env = {name: value for name, value in made.env.items() if not name.startswith("DOCKER_")}
        made.env["DOCKER_HOST"] = rig.address
        settings = SETTINGS.replace("INTERVAL=0.3", "INTERVAL=1")  # each pass costs the engine a list of containers
        made.write(".env", settings.replace("=process", "=docker"))
        yield made
