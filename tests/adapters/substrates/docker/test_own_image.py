"""The copier of a plane in a container is that container's image, if the engine has it."""

from contextlib import closing

import pytest

from fleetwarden.adapters.substrates.docker.client import helper_containers
from fleetwarden.adapters.substrates.docker.client.engine import Engine
from tests.docker_rig import NEXT_IMAGE

pytestmark = pytest.mark.needs("docker")


def test_only_a_plane_on_this_engine_lends_its_image(rig, monkeypatch):
    plane = rig.docker("create", "--network=none", NEXT_IMAGE)
    [image] = rig.inspect(".Id", NEXT_IMAGE)
    with closing(Engine({"DOCKER_HOST": rig.address})) as engine:
        for own, expected in ((plane, image), ("f" * 64, ""), ("", "")):
            monkeypatch.setattr(helper_containers, "own_container_id", lambda own=own: own)
            assert helper_containers.own_image(engine) == expected
