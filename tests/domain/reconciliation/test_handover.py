"""The preconditions of a handover: afterwards, exactly one autoscaler must be able to write the count."""

import pytest

from fleetwarden.domain.errors import Refused
from fleetwarden.domain.fleet import Mode, ObservedService, Presence, Service, ServiceStatus
from fleetwarden.domain.reconciliation.handover import check_handover

HPA, KEDA = {"external_hpa": "HorizontalPodAutoscaler shop/web"}, {"external_keda": "ScaledObject shop/web"}


def check(to, scalers, mode=Mode.LIVE, **fields):
    fields = {"total": 2, "scalers": scalers, **fields}
    observed = ObservedService(name="web", observed_at=1, source="kubernetes", status=ServiceStatus.UP, **fields)
    try:
        check_handover(Service(name="web", mode=mode), observed, to)
    except Refused as error:
        return error.code
    return "accepted"


@pytest.mark.parametrize(
    ("to", "scalers", "fields", "result"),
    [
        ("native", {}, {}, "accepted"),
        ("native", None, {}, "unobserved"),
        ("native", HPA, {}, "two_writers"),
        ("native", {}, {"mode": Mode.DRY_RUN}, "observe_only"),
        ("external_hpa", HPA, {}, "accepted"),
        ("external_hpa", {}, {}, "no_writer"),
        ("external_hpa", HPA | KEDA, {}, "two_writers"),
        ("external_hpa", HPA, {"total": 0}, "stopped"),  # an HPA does nothing at 0 replicas
        ("external_keda", KEDA, {"total": 0}, "accepted"),
        ("external_keda", KEDA, {"presence": Presence.STOPPED_BY_US}, "stopped"),
    ],
)
def test_a_handover_needs_one_working_replica_writer(to, scalers, fields, result):
    assert check(to, scalers, **fields) == result
