"""A version that was fully ready before a deploy is a rollback target, whether or not it passed a watch."""

import pytest

from fleetwarden.adapters.substrates.docker.spec import DockerSpec
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.rollouts.rollback import verified_before

ADOPTED = Service(name="web").with_spec(DockerSpec(container="web"))


@pytest.mark.parametrize(
    ("service", "running", "quarantined", "target"),
    [(ADOPTED, "ab", "", "a"), (ADOPTED, "a", "", ""), (ADOPTED, "b", "a", ""), (Service(name="web"), "b", "", "a")],
)
def test_it_is_the_target_if_it_was_healthy_before_the_deploy(service, running, quarantined, target):
    known = {"verdicts": [], "complete": {}, "quarantined": set(quarantined), "ready_at": {"a": 1}}
    assert verified_before(service, leaving={"b"}, running=set(running), **known).version == target
