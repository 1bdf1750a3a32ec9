"""A secret that a hook or a job gives in its command is masked like one of the container's own command."""

import json
from types import SimpleNamespace

import pytest

from fleetwarden.adapters.substrates.docker.compose.compose_files import Declared, Hook
from fleetwarden.adapters.substrates.docker.labels import PRE_UPDATE
from fleetwarden.adapters.substrates.docker.observation.secrets import container_variables
from fleetwarden.adapters.substrates.docker.workloads.container import Container
from fleetwarden.domain.secrets.redaction import redact_output

SCRIPT = "dump --auth Zq7xK9Vd2"


@pytest.mark.parametrize(
    ("labels", "declared"),
    [
        ({PRE_UPDATE: SCRIPT}, Declared()),
        ({}, Declared(post_start=(Hook(command=("sh", "-c", SCRIPT)),))),
        ({}, Declared(pre_stop=(Hook(command=("dump",), environment=("PGPASSWORD=Zq7xK9Vd2",)),))),
    ],
)
def test_the_secret_of_a_hook_is_masked_in_the_log(labels, declared):
    container = SimpleNamespace(inspection=b"", env={}, labels=labels, state="running")
    engine = SimpleNamespace(address="tcp://127.0.0.1:1", is_podman=False)
    variables = container_variables(engine, SimpleNamespace(known=lambda _: declared), container)
    assert list(redact_output(["used Zq7xK9Vd2"], variables)) == ["used ***"]


def test_the_secret_of_a_command_that_cannot_start_is_masked_in_the_error():
    inspection = json.dumps({"Config": {"Cmd": [SCRIPT]}})
    job = SimpleNamespace(inspection=inspection, env={}, start_error=f'exec: "{SCRIPT}": not found')
    assert Container.masked_start_error.fget(job) == 'exec: "dump --auth ***": not found'
