"""Which restore point a revision names."""

import pytest

from fleetwarden.domain.actions import Revision
from fleetwarden.domain.fleet import (
    InstanceStatus,
    ObservedInstance,
    ObservedService,
    ProcessSpec,
    RestorePoint,
    Service,
    ServiceStatus,
)
from fleetwarden.domain.releases.restoring import cannot_restore

WEB = Service(name="web")


def observed(**fields):
    return ObservedService(name="web", observed_at=0, source="test", status=ServiceStatus.DOWN, **fields)


def point(version, definition, obstacle=""):
    return RestorePoint(revision=Revision(version=version, definition=definition), obstacle=obstacle)


@pytest.mark.parametrize(
    ("version", "definition", "expected"),
    [
        ("web:2", "b+kept", ""),
        ("web:2", "b+unknown", "lost"),
        ("web:2", "b+bad", ""),
        ("web:2", "", ""),
        ("web:1", "a+one", "removed"),
        ("web:1", "a", "removed"),
        ("web:1", "", "removed"),
        ("web:1@sha256:1", "a+one", "removed"),
        ("web:0", "z+unknown", ""),
    ],
)
def test_a_revision_is_matched_by_as_much_of_its_definition_as_is_known(version, definition, expected):
    running = ObservedInstance(id="1", status=InstanceStatus.DOWN, version="web:2", definition="b+bad")
    points = point("web:2", "b+kept"), point("web:1", "a+one", "removed"), point("web:2", "b", "lost")
    seen = observed(instances=(running,), restore_points=points)
    assert cannot_restore(Revision(version=version, definition=definition), WEB, seen) == expected


def test_a_substrate_that_reports_nothing_gives_no_evidence():
    assert cannot_restore(Revision(version="1", definition="a"), WEB, observed(version="2", template="b")) == ""


def test_a_paused_rollout_has_to_be_resumed_first():
    assert "kubectl rollout resume" in cannot_restore(Revision(version="1"), WEB, observed(rollout_paused=True))


def test_a_process_needs_a_stored_or_declared_definition():
    service = Service(name="web", spec=ProcessSpec(command=("run",)))
    earlier, declared = (Revision(version="1", definition=each) for each in ("a", service.process.definition("1")))
    assert "undo the edit in fleet.yml" in cannot_restore(earlier, service, observed())
    assert cannot_restore(earlier, service, observed(revisions=(earlier,))) == ""
    assert cannot_restore(declared, service, observed()) == ""
