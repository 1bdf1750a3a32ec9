"""Every stage judges a request by the same configuration and the same list of checks."""

import string
from types import MappingProxyType

import msgspec
import pytest

from fleetwarden.controllers.admission.preconditions import CHECKS, Stage
from fleetwarden.controllers.state import handovers
from fleetwarden.domain.actions import Kind, Source, Tier
from fleetwarden.domain.blocks import CAUSES, Block, Cause
from fleetwarden.domain.fleet import Capabilities, DesiredState
from fleetwarden.testing import a_fleet, a_policy, a_request, a_service


@pytest.mark.parametrize("cause", Cause)
def test_every_cause_has_a_remedy(cause):
    block = Block(cause=cause, reason="", service="web", kind=Kind.RESTART, until=0, ref="fleetwarden x")
    fields = {name for _, name, _, _ in string.Formatter().parse(CAUSES[cause].condition)}
    assert fields <= {None, "service", "kind", "ref", "until"}
    assert block.command.startswith(("fleetwarden ", "remove "))
    assert block.remedy.endswith(f" ({block.command})")


@pytest.mark.parametrize("stage", [stage for stage in Stage if stage is not Stage.PROPOSE])
def test_policy_is_the_last_check_of_a_stage(stage):
    """Only the wait for work follows it, and that drops the ruling when it blocks."""
    names = [check.__name__ for check, stages in CHECKS if stage & stages]
    assert names[names.index("policy_allows") + 1 :] in ([], ["work_finished"])


class Orchestrated:
    substrate, host, versions = "orchestrator", None, MappingProxyType({})
    capabilities = Capabilities(adopts=True, external_scaling=True)

    def identity(self, version, observed):
        return {}

    def definition(self, version):
        return ""


def test_the_gate_accepts_a_count_after_a_handover_to_this_plane(bench):
    web = msgspec.structs.replace(a_service("web", replicas=2), spec=Orchestrated(), delegated_to="external_hpa")
    bench.files.declare(fleet=a_fleet(web))

    def scale(key):
        request = a_request(web, kind=Kind.SCALE, params={"replicas": 3}, source=Source.OPERATOR, key=key)
        return bench.gate.admit([request], fence=None)[0]

    assert scale("before").block.cause is Cause.OTHER_WRITER
    bench.store.transact("handover", lambda tx: handovers.record_handover(tx, web, "native"))
    assert scale("after").answer == "prepared"


def test_a_pending_restart_is_withdrawn_when_its_service_is_declared_stopped(bench):
    bench.policy(a_policy(Tier.APPROVAL_REQUIRED))
    for index in (0, 1):
        bench.substrate.crash("web", index)
    bench.look()
    bench.files.declare(fleet=a_fleet(a_service("web", replicas=2, desired=DesiredState.STOPPED)))
    bench.clock.advance(1)
    bench.look()
    assert [(approval.request.kind, approval.status) for approval in bench.approvals()] == [
        (Kind.RESTART, "superseded")
    ]
