"""A pass can see a service running again while it still has the drift of the earlier manual stop."""

import pytest

from fleetwarden.domain.actions import Kind
from fleetwarden.domain.fleet import ObservedService, Service, ServiceStatus
from fleetwarden.domain.reconciliation.overrides import ForeignChange, ForeignField, ForeignState, layered
from fleetwarden.domain.reconciliation.planner import converge


@pytest.mark.parametrize(("status", "kind"), [(ForeignState.HELD, None), (ForeignState.ADOPTED, Kind.STOP)])
def test_a_manual_stop_is_enforced_only_once_adopted(status, kind):
    fields = {"before": "running", "after": "stopped", "writer": "", "at": 0, "hold_until": None, "pauses": False}
    stop = ForeignChange(seq=1, service="web", field=ForeignField.STATE, status=status, **fields)
    running = ObservedService(name="web", observed_at=1, source="test", status=ServiceStatus.UP, existing=1, total=1)
    assert getattr(converge(layered(Service(name="web"), None, [stop]), running), "kind", None) is kind
