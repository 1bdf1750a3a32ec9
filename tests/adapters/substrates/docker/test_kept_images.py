"""The rollback tags of earlier releases are found without a lookup for each workload."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from fleetwarden.adapters.substrates.docker.client.engine import EngineError
from fleetwarden.adapters.substrates.docker.revisions.kept_images import FORMER_REPOSITORY, KeptImages
from fleetwarden.adapters.substrates.docker.spec import DockerSpec
from fleetwarden.adapters.substrates.docker.workloads.state import EndpointState
from fleetwarden.domain.identifiers import digest
from fleetwarden.testing import FakeClock

SERVICES = [SimpleNamespace(name=name, spec=DockerSpec(container=name)) for name in "abc"]
FORMER = f"{FORMER_REPOSITORY}:a-{digest(SERVICES[0].spec.selector)[-6:]}"


@pytest.mark.parametrize(("listing", "lookups"), [([{"RepoTags": [FORMER]}], 1), (EngineError("denied"), 6)])
def test_a_former_tag_is_removed_also_where_images_cannot_be_listed(listing, lookups):
    engine = Mock(get=Mock(side_effect=[listing]), find=Mock(side_effect={f"/images/{FORMER}/json": {}}.get))
    state = EndpointState(None)
    state.needed_images = lambda *_: ["sha256:" + "1" * 64]
    kept = KeptImages(engine, state, FakeClock(), lambda _: 0)
    for service in SERVICES:
        kept.keep(service, str)
    engine.find.reset_mock()
    removals = [change.description for service in SERVICES for change in kept.removals(service)]
    assert (removals, engine.find.call_count) == ([f"remove the tag {FORMER}"], lookups)
