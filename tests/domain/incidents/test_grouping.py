"""A failed release has an incident of its own, which no unrelated failure shares."""

from msgspec.structs import replace

from fleetwarden.domain.incidents.grouping import grouped
from fleetwarden.domain.incidents.lifecycle import advanced
from fleetwarden.domain.incidents.model import Fault, IncidentKind, ReleaseState
from fleetwarden.domain.lifecycles import FaultState


def after_passes(faults, assigned, incidents):
    """The assignments and the incidents that the controller would store."""
    for _ in range(3):
        groups = grouped({each.service: each for each in faults}, assigned, incidents, {}, 0)
        incidents = [advanced(group, 0) for group in groups]
        incidents = [replace(each, seq=each.seq or 10 + place + len(assigned)) for place, each in enumerate(incidents)]
        assigned = {f.service: each.seq for group, each in zip(groups, incidents, strict=True) for f in group.faults}
    return assigned, incidents


def test_two_releases_that_fail_behind_a_slow_engine_get_an_incident_each():
    unobserved = [
        Fault(service=name, state=FaultState.UNOBSERVED, kind=IncidentKind.UNOBSERVED, since=0, observer="docker@")
        for name in ("forge", "redis")
    ]
    assigned, [shared] = after_passes(unobserved, {}, [])
    facts = {"state": FaultState.FAILING, "observer": "", "failed_version": "2", "release_state": ReleaseState.FAILED}
    failed = [replace(each, title=f"{each.service} 2 failed", **facts) for each in unobserved]
    _, incidents = after_passes(failed, assigned, [shared])
    assert sorted((each.subject, each.title, each.affected) for each in incidents) == [
        ("forge", "forge 2 failed", 1),
        ("redis", "redis 2 failed", 1),
    ]
