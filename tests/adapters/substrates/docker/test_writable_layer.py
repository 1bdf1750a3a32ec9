"""Which files in a container's writable layer count as a database that its replacement would lose."""

from contextlib import closing

import pytest

from fleetwarden.adapters.substrates.docker.client.engine import Engine
from fleetwarden.adapters.substrates.docker.data.writable_layer import database_in_layer
from fleetwarden.adapters.substrates.docker.workloads.container import Container
from tests.docker_rig import IMAGE

pytestmark = pytest.mark.needs("docker")


def risk_after(rig, script):
    rig.docker("exec", "app", "sh", "-c", script)
    with closing(Engine({"DOCKER_HOST": rig.address})) as engine:
        return database_in_layer(engine, Container.from_inspection(engine.get("/containers/app/json")), 60)


def test_a_file_of_the_image_counts_only_with_other_content(rig):
    image = rig.build("localhost/ships-database:1", "RUN echo vendors >/vendors.db")
    rig.docker("run", "--detach", "--name=app", "--network=none", image)
    assert risk_after(rig, "chown 70:70 /vendors.db; chmod 600 /vendors.db; touch /vendors.db") == ""
    assert "/vendors.db is in no volume" in risk_after(
        rig, "echo VENDORS >/vendors.db; touch -r /bin/busybox /vendors.db"
    )
    assert rig.names() == ["app"]


def test_the_journal_of_a_database_that_is_mounted_alone_counts(rig, tmp_path):
    (tmp_path / "notes").touch()
    rig.docker("run", "--detach", "--name=app", "--network=none", f"--volume={tmp_path}/notes:/cache/notes", IMAGE)
    assert risk_after(rig, "echo rows >/cache/notes; touch /cache/other-wal") == ""
    assert "journal /cache/notes-wal is in no volume" in risk_after(rig, "touch /cache/notes-wal")
