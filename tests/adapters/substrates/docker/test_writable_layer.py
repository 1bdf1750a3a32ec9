"""A database that the image ships is at risk only once its content has changed."""

from contextlib import closing

import pytest

from fleetwarden.adapters.substrates.docker.client.engine import Engine
from fleetwarden.adapters.substrates.docker.data.writable_layer import database_in_layer
from fleetwarden.adapters.substrates.docker.workloads.container import Container

pytestmark = pytest.mark.needs("docker")


def test_a_file_of_the_image_counts_only_with_other_content(rig):
    image = rig.build("localhost/ships-database:1", "RUN echo vendors >/vendors.db")
    rig.docker("run", "--detach", "--name=app", "--network=none", image)

    def risk_after(script):
        rig.docker("exec", "app", "sh", "-c", script)
        with closing(Engine({"DOCKER_HOST": rig.address})) as engine:
            return database_in_layer(engine, Container.from_inspection(engine.get("/containers/app/json")), 60)

    assert risk_after("chown 70:70 /vendors.db; chmod 600 /vendors.db; touch /vendors.db") == ""
    assert "/vendors.db is in no volume" in risk_after("echo VENDORS >/vendors.db; touch -r /bin/busybox /vendors.db")
    assert rig.names() == ["app"]
