"""A pass can see a service running again while it still has the drift of the earlier manual stop."""

import pytest

from fleetwarden.domain.actions import Kind
from fleetwarden.domain.fleet import ObservedService, Service, ServiceStatus
from fleetwarden.domain.reconciliation.overrides import ForeignChange, ForeignField, ForeignState, layered
from fleetwarden.domain.reconciliation.planner import converge


@pytest.mark.parametrize(
    ("status", "declares_count", "kind"),
    [(ForeignState.HELD, True, None), (ForeignState.ADOPTED, True, Kind.STOP), (ForeignState.ADOPTED, False, None)],
)
def test_a_manual_stop_is_enforced_only_once_adopted_over_a_declared_count(status, declares_count, kind):
    service = Service(name="web", replicas_unmanaged=not declares_count)
    fields = {"before": "running", "after": "stopped", "writer": "", "at": 0, "hold_until": None, "pauses": False}
    stop = ForeignChange(seq=1, service="web", field=ForeignField.STATE, status=status, **fields)
    running = ObservedService(name="web", observed_at=1, source="test", status=ServiceStatus.UP, existing=1, total=1)
    assert getattr(converge(layered(service, None, [stop]), running), "kind", None) is kind
