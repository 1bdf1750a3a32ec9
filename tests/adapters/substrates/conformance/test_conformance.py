"""The contract of the substrate seam: provider, observer, actuator and recovery."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from fleetwarden.app.plugins.substrates import BUILT_IN
from fleetwarden.app.settings.validators import ACTUATORS
from fleetwarden.domain.actions import ACTUATED_KINDS, KNOWN_KINDS, Kind, Outcome
from fleetwarden.domain.errors import NotCalled
from fleetwarden.domain.fleet import ObservedService, Presence, Service, ServiceStatus
from fleetwarden.domain.policy.validation import replica_param
from tests.adapters.substrates.conformance.benches import Bench
from tests.adapters.substrates.conformance.conftest import KINDS


def well_formed(outcome: Outcome, bench: Bench) -> Outcome:
    """The shape of a result, whatever it says."""
    assert outcome.dry_run == bench.actuator.simulates
    assert not (outcome.ok and outcome.unknown_outcome)
    assert bool(outcome.code) is not outcome.ok, "a code if and only if it is not ok"
    assert len(outcome.code) <= 64
    assert outcome.code == outcome.code.lower().replace(" ", "_"), "a machine word"
    assert outcome.detail, "in words as well"
    return outcome


def traces(seen: ObservedService) -> list[tuple[str, str, str]]:
    """What tells these very instances from any others."""
    return [(one.id, one.identity, one.key) for one in seen.instances]


def test_it_says_what_it_is(bench: Bench) -> None:
    actuator = bench.actuator
    assert actuator.substrate
    assert actuator.kinds
    assert actuator.kinds <= ACTUATED_KINDS
    assert isinstance(actuator.simulates, bool)
    assert isinstance(actuator.acknowledged_is_final, bool)
    assert actuator.lateness_s is None or 0 <= actuator.lateness_s <= 600


def test_its_calls_are_bounded(bench: Bench, kind: str) -> None:
    for replicas in (0, 1, 3, min(500, bench.provider.capabilities.replicas_max)):
        service = bench.service(replicas=replicas)
        bound = bench.actuator.deadline_s(bench.call(kind, service, **bench.params(kind)).request, service)
        assert 0 < bound <= 600


def test_it_does_not_refuse_what_it_serves(bench: Bench, kind: str) -> None:
    service = bench.running()
    assert bench.actuator.refusal(bench.call(kind, service, **bench.params(kind)).request, service) is None


def test_what_it_does_not_serve_is_refused_beforehand_and_changes_nothing(bench: Bench) -> None:
    service = bench.running()
    before = traces(bench.see(service))
    for kind in sorted(KNOWN_KINDS - bench.actuator.kinds | {"make_coffee"}):
        call = bench.call(kind, service)
        assert bench.actuator.refusal(call.request, service)
        outcome = well_formed(bench.actuator.actuate(call), bench)
        assert (outcome.ok, outcome.unknown_outcome) == (False, False)
        assert traces(bench.see(service)) == before


def test_an_outcome_is_ok_and_true(bench: Bench, kind: str) -> None:
    service = bench.running() if kind != Kind.START else bench.stopped()
    before = bench.see(service)
    outcome = well_formed(bench.act(kind, service, key="this-action", **bench.params(kind)), bench)
    assert outcome.ok, outcome
    after = bench.see(service)
    if bench.actuator.simulates:
        assert outcome.detail.startswith("would ")
        assert traces(after) == traces(before)
        assert after.presence is before.presence
        return
    made = [
        replica
        for replica in after.instances
        if replica.identity not in {"", *(old.identity for old in before.instances)}
    ]
    if bench.marks_replicas:
        assert made == [replica for replica in after.instances if replica.key == "this-action"]
    if kind == Kind.STOP:
        assert (after.existing, after.presence, after.stop_key) == (0, Presence.STOPPED_BY_US, "this-action")
    elif kind == Kind.SCALE:
        assert (after.total, after.ready, len(made)) == (3, 3, 1)
        assert traces(after)[:2] == traces(before)
    elif kind in (Kind.RESTART, Kind.DEPLOY, Kind.ROLLBACK):
        assert len(made) == 2
        assert after.version == (before.version if kind == Kind.RESTART else bench.next_version)
        assert not {one.identity for one in after.instances} & {one.identity for one in before.instances}
    else:
        assert (after.total, after.status, len(made)) == (3, ServiceStatus.UP, 3)


def test_one_key_has_one_effect(bench: Bench, kind: str) -> None:
    service = bench.running() if kind != Kind.START else bench.stopped()
    call = bench.call(kind, service, key="once", **bench.params(kind))
    well_formed(bench.actuator.actuate(call), bench)
    after = bench.see(service)
    well_formed(bench.actuator.actuate(call), bench)
    again = bench.see(service)
    assert traces(again) == traces(after)
    assert (again.presence, again.stop_key) == (after.presence, after.stop_key)


def test_nothing_is_begun_once_the_deadline_has_passed(bench: Bench, kind: str) -> None:
    service = bench.running()
    before = bench.see(service)
    for left_s in (0.0, -1.0):
        with pytest.raises(NotCalled):
            bench.act(kind, service, left_s=left_s, **bench.params(kind))
    after = bench.see(service)
    assert traces(after) == traces(before)
    assert after.presence is before.presence


def test_other_targets_are_not_touched(bench: Bench, kind: str) -> None:
    service, others = bench.running(), [bench.running(name, replicas=1) for name in ("web-1", "we", "web.x")]
    before = [traces(bench.see(one)) for one in others]
    well_formed(bench.act(kind, service, **bench.params(kind)), bench)
    assert [traces(bench.see(one)) for one in others] == before


@pytest.mark.deep
def test_calls_for_different_targets_run_side_by_side(bench: Bench) -> None:
    kinds = [kind for kind in (Kind.START, Kind.RESTART, Kind.STOP) if kind in bench.actuator.kinds]
    declare = bench.stopped if Kind.START in kinds else bench.running
    services = [declare(f"s{number}", replicas=1) for number in range(6)]

    def restart(service: Service) -> list[Outcome]:
        return [bench.act(kind, service) for kind in kinds]

    with ThreadPoolExecutor(6) as pool:
        found = list(pool.map(restart, services))
    assert all(well_formed(outcome, bench).ok for outcomes in found for outcome in outcomes)


def test_declared_parameters_are_what_counts(bench: Bench) -> None:
    """The count of the request is carried out, also where the registry says another by now."""
    service = bench.running(replicas=2)
    outcome = well_formed(bench.act(Kind.SCALE, service, replicas=1), bench)
    assert outcome.ok is (Kind.SCALE in bench.actuator.kinds)
    assert bench.see(service).total == (2 if bench.actuator.simulates or not outcome.ok else 1)


def test_every_built_in_substrate_is_covered_and_selectable():
    assert set(BUILT_IN) <= set(KINDS)
    assert {*BUILT_IN, "dryrun"} == set(ACTUATORS)


def test_a_block_parses_to_a_spec_of_its_provider_and_a_malformed_one_is_rejected(bench):
    service = bench.service()
    assert service.substrate == bench.provider.name
    for name in ("adopts", "external_scaling", "replicas_max"):  # the registry reads these before the block
        assert getattr(service.capabilities, name) == getattr(bench.provider.capabilities, name)
    if service.host is not None:
        assert service.spec.with_host("h2").identity("", None)["host"] == "h2"
    for block in (None, 3, "web", ["web"]):
        assert bench.parse({"name": "web", bench.provider.name: block}).rejected == ("web",)


def test_a_healthy_service_is_observed_as_up_and_observing_changes_nothing(bench):
    service = bench.running()
    observed = bench.see(service)
    assert (observed.status, observed.ready, observed.existing, observed.total) == (ServiceStatus.UP, 2, 2, 2)
    assert observed.observed_at <= bench.at
    assert len({replica.id for replica in observed.instances}) == 2
    assert traces(bench.see(service)) == traces(observed)
    assert not bench.provider.diagnose([service], bench.environment)
    assert bench.substrate.unmanaged(["web"]) == {}


def test_one_replica_is_restarted_alone_and_keeps_its_id(bench):
    service = bench.running()
    first, second = bench.see(service).instances
    outcome = well_formed(bench.act(Kind.RESTART, service, replica=replica_param(second.id)), bench)
    assert outcome.ok is bench.restarts_replicas
    after = bench.see(service).instances
    assert (after[0].identity, after[1].id) == (first.identity, second.id)
    assert (after[1].identity == second.identity) is (bench.actuator.simulates or not outcome.ok)


def test_an_unknown_outcome_is_judged_done_only_if_the_call_took_effect(bench, kind):
    service = bench.running() if kind != Kind.START else bench.stopped()
    call = bench.call(kind, service, **bench.params(kind))
    assert bench.judge(call).done is False
    assert bench.actuator.actuate(call).ok
    assert bench.judge(call).done is not bench.actuator.simulates
    assert bench.judge(call).done is not None
