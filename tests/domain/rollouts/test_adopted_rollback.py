"""The first version of an adopted workload has passed no watch."""

import pytest

from fleetwarden.adapters.substrates.docker.spec import DockerSpec
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.rollouts.rollback import verified_before

ADOPTED = Service(name="web").with_spec(DockerSpec(container="web"))


@pytest.mark.parametrize(
    ("service", "running", "quarantined", "target"),
    [(ADOPTED, "ab", "", "a"), (ADOPTED, "a", "", ""), (ADOPTED, "b", "a", ""), (Service(name="web"), "b", "", "")],
)
def test_it_is_the_last_resort_if_it_was_healthy_before_the_deploy(service, running, quarantined, target):
    known = {"verdicts": [], "complete": {}, "quarantined": set(quarantined), "found_healthy": "a"}
    assert verified_before(service, leaving={"b"}, running=set(running), **known).version == target
