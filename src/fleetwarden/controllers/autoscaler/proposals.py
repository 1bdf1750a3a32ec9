"""Builds scale proposals from a tick's verdicts, applying cooldowns.

Only services that should scale are examined, so a stable fleet costs nothing. Each request is attributed to the
autoscaler and bound to the service's declaration, observation and signal values.
"""

from bisect import bisect_left
from collections.abc import Callable, Mapping, Sequence

from fleetwarden.controllers.autoscaler.evidence import EvidenceBuilder
from fleetwarden.controllers.autoscaler.idle_replicas import IdleReplicas
from fleetwarden.controllers.autoscaler.inputs import Declared, TickInputs
from fleetwarden.controllers.autoscaler.intent_batch import ScaleProposal
from fleetwarden.controllers.observation.busy import BusyMonitor
from fleetwarden.controllers.observation.collector import Observation
from fleetwarden.domain.actions import ActionRequest, Evidence, Kind, Source
from fleetwarden.domain.autoscaling.cooldown import CooldownState, CooldownView, cooldown
from fleetwarden.domain.autoscaling.parser import NATIVE, REPLICAS_MAX
from fleetwarden.domain.autoscaling.tracking.columns import BlockTable, Verdicts
from fleetwarden.domain.autoscaling.tracking.rates import next_increase_s, with_rates
from fleetwarden.domain.autoscaling.tracking.reasons import Reason
from fleetwarden.domain.busy import waits
from fleetwarden.domain.contract.lifecycle import SignalSummaryRef
from fleetwarden.domain.fleet import Mode, ObservedService, Service
from fleetwarden.domain.identifiers import SECOND, JsonValue, Micros, digest, seconds
from fleetwarden.domain.lifecycles import OutboxState
from fleetwarden.domain.reconciliation.impact import with_impact
from fleetwarden.domain.reconciliation.planner import facts, identity
from fleetwarden.domain.records import Record
from fleetwarden.domain.releases.first_cooldown import first_cooldown
from fleetwarden.domain.signals.model import Aggregation, Reading, Sample
from fleetwarden.ports.stores import Page, Store, Tx

PERIOD_MAX: Micros = 1800 * SECOND  # the longest period of `behavior`


Refusal = Callable[[ActionRequest, Service], str | None]
_AGGREGATIONS = {Aggregation.FLEET_TOTAL: "in all", Aggregation.PER_REPLICA: "per replica"}


class ScaleCandidate(Record):
    """A service that should scale."""

    service: Service
    row: int
    current: int
    desired: int
    reason: str
    readings: tuple[Reading, ...]
    targets: tuple[float, ...]
    floor: str = ""  # the lower bound that raises the count, such as "its fallback"


class ProposalBuilder:
    """Selects scale candidates and builds their proposals. `declared` looks up a signal's definition."""

    def __init__(
        self,
        store: Store,
        acting: frozenset[str],
        *,
        declared: Declared = lambda _service, _signal: None,
        skew_s: float = 5.0,
        refusal: Refusal = lambda _request, _service: None,
        idle: IdleReplicas | None = None,
    ) -> None:
        self._idle = idle or IdleReplicas(store, BusyMonitor())
        self._refusal = refusal
        self._store = store
        self._acting = acting
        self._declared = declared
        self._skew_s = skew_s
        self.cooling: dict[str, CooldownView] = {}  # from the last tick, for display
        self.retry_at: Micros | None = None  # when a rate limit that held back growth in the last tick ends

    def ours(
        self, table: BlockTable, services: Mapping[str, Service], inputs: TickInputs, verdicts: Verdicts
    ) -> list[int]:
        """Return the rows that should scale and that this plane controls. Set a reason on the others."""
        self.cooling, self.retry_at = {}, None
        chosen = []
        for row in map(int, verdicts.moving()):
            service = services[table.names[row]]
            if service.mode is Mode.OBSERVE or service.controller_mode != NATIVE:
                _hold(verdicts, inputs, row, Reason.EXTERNAL)
                mode = service.controller_mode
                reason = "its mode is observe" if mode == NATIVE else f"{mode} manages its replica count"
                inputs.skipped[row] = f"evaluated only: {reason}"
            else:
                chosen.append(row)
        return chosen

    def find(
        self,
        table: BlockTable,
        services: Mapping[str, Service],
        observation: Observation,
        inputs: TickInputs,
        verdicts: Verdicts,
        chosen: Sequence[int],
    ) -> dict[str, ScaleCandidate]:
        """Return the candidates that their own scaling rules allow now. Set a reason on the others."""
        if not chosen:
            return {}
        names = [table.names[row] for row in chosen]
        with_behavior = [table.names[row] for row in chosen if table.with_behavior[row]]
        last, unsettled, changes = self._store.read(lambda tx: _ledger(tx, names, with_behavior, observation.at))
        floors = inputs.columns.floors(table, observation.at)
        shrinking = [table.names[row] for row in chosen if verdicts.desired[row] < inputs.columns.current[row]]
        adopted = [name for name in shrinking if services[name].capabilities.adopts]
        histories = self._store.read(lambda tx: {name: tx.releases.of(name) for name in adopted}) if adopted else {}
        found: dict[str, ScaleCandidate] = {}
        for row in chosen:
            name, block = table.names[row], table.blocks[row]
            current, desired = int(inputs.columns.current[row]), int(verdicts.desired[row])
            pause = cooldown(
                last.get(name),
                observation.at,
                block.cooldown_s(up=desired > current, from_zero=current == 0),
                unsettled=unsettled.get(name, ""),
                skew_s=self._skew_s,
            )
            if pause.state is CooldownState.OVER and name in histories:
                pause = first_cooldown(block, histories[name], observation.seen[name], last.get(name), observation.at)
            if pause.state is not CooldownState.OVER:
                running = pause.state is CooldownState.RUNNING
                self.cooling[name] = pause
                _hold(verdicts, inputs, row, Reason.SKIP_COOLDOWN if running else Reason.SKIP_UNKNOWN_COOLDOWN)
                continue
            reason, floor = Reason(int(verdicts.reason[row])), int(floors[row])
            desired, reason = with_rates(block, current, desired, reason, changes.get(name, ()), floor)
            if block.behavior is not None and current <= desired < verdicts.desired[row]:
                self.retry_after(
                    next_increase_s(block.behavior, [*changes[name], (0, desired - current)]), observation.at
                )
            verdicts.desired[row], verdicts.reason[row] = desired, reason
            if desired == current:
                continue
            desired, blocked = self._feasible(services[name], observation.seen[name], current, desired)
            verdicts.desired[row] = desired
            if blocked is not None:
                _hold(verdicts, inputs, row, blocked[0])
                inputs.skipped[row] = blocked[1]
                self.retry_after(waits.POLL_S if blocked[0] is Reason.BUSY and block.poll_s else None, observation.at)
                continue
            found[name] = ScaleCandidate(
                service=services[name],
                row=row,
                current=current,
                desired=desired,
                reason=reason.code,
                readings=tuple(inputs.of(table, row)),
                targets=tuple(signal.target for signal in block.signals),
                floor=_floor(services[name], floor, int(inputs.columns.floor[row]))
                if current < desired <= floor
                else "",
            )
        return found

    def retry_after(self, wait_s: float | None, now: Micros) -> None:
        if wait_s is not None:
            at = now + round(wait_s * SECOND)
            self.retry_at = min(at, self.retry_at or at)

    def _feasible(
        self, service: Service, seen: ObservedService, current: int, desired: int
    ) -> tuple[int, tuple[Reason, str] | None]:
        """Return how far towards `desired` the service can go now, and the reason if it cannot move at all."""
        if desired < current:
            desired = self._lowest_allowed(service, seen, desired, current)
        elif seen.stopping and (desired := min(desired, _capacity(service) - seen.stopping)) <= current:
            return current, (Reason.PREVENTED, "replicas that are still stopping use up its quota or cost ceiling")
        if (
            (blocked := self._orchestrator_obstacle(service, seen, desired)) is not None
            or desired > current
            or not seen.busy_source
        ):
            return desired, blocked
        desired, wait = self._idle.lowest_count(self._probe(service, desired), service, seen)
        return desired, None if wait is None else (Reason.BUSY, wait.reason)

    def _lowest_allowed(self, service: Service, seen: ObservedService, desired: int, current: int) -> int:
        """Return how far towards `desired` the orchestrator lets the service shrink, as under a disruption budget.

        If it allows no reduction at all, return `desired`, so that the refusal names the count that the load needs.
        """
        if self._orchestrator_obstacle(service, seen, desired) is None:
            return desired
        counts = range(desired + 1, current)
        first = bisect_left(counts, 1, key=lambda count: self._orchestrator_obstacle(service, seen, count) is None)
        return counts[first] if first < len(counts) else desired

    def _orchestrator_obstacle(self, service: Service, seen: ObservedService, count: int) -> tuple[Reason, str] | None:
        """Return why an orchestrator cannot accept this count now, or None.

        Without this check, every tick would write a rejected intent.
        """
        if not service.capabilities.async_rollout:
            return None
        if seen.rolling_out and not (service.capabilities.grows_in_rollout and count > seen.total):
            return Reason.SKIP_ROLLOUT, "its replicas are being replaced"
        refusal = self._refusal(self._probe(service, count), service)
        return None if refusal is None else (Reason.PREVENTED, refusal)

    @staticmethod
    def _probe(service: Service, count: int) -> ActionRequest:
        """Return a request that only serves to find out whether a count could be set now."""
        return ActionRequest(
            kind=Kind.SCALE,
            target=service.name,
            params={"replicas": count},
            source=Source.AUTOSCALER,
            requested_by="autoscaler",
            key="",
            dry_run=service.mode is Mode.DRY_RUN,
        )

    def proposals(self, movers: Sequence[ScaleCandidate], observation: Observation) -> list[ScaleProposal]:
        """Build a proposal for each candidate, based on its service's latest intent revision."""
        names = [mover.service.name for mover in movers]
        latest = self._store.read(lambda tx: tx.intents.latest_of(names))
        evidences = EvidenceBuilder(self._declared, observation.at)
        return [
            self._build_proposal(
                mover,
                observation,
                evidences,
                0 if (row := latest.get(mover.service.name)) is None else row.intent.revision,
            )
            for mover in movers
        ]

    def _build_proposal(
        self, mover: ScaleCandidate, observation: Observation, evidences: EvidenceBuilder, revision: int
    ) -> ScaleProposal:
        service, up = mover.service, mover.desired > mover.current
        summary = _summary(mover)
        block = service.scaling
        assert block is not None
        reason = _describe_scaling_reason(mover)
        seen = observation.seen[service.name]
        summary_digest = digest(summary)
        evidence = evidences.of(service.name, mover.readings, summary_digest)
        scaling: dict[str, JsonValue] = {
            "from_replicas": mover.current,
            "signals": summary,
            "raw_reason": mover.reason,
            "evidence": evidence.graph_projection(),
        }
        request = ActionRequest(
            kind=Kind.SCALE,
            target=service.name,
            params=_scale_params(mover),
            source=Source.AUTOSCALER,
            requested_by="autoscaler",
            reason=reason,
            key="",
            group=service.group,
            substrate=service.substrate,
            direction="up" if up else "down",
            identity=identity(service, seen),
            dry_run=service.mode is Mode.DRY_RUN or service.substrate not in self._acting,
            evidence=Evidence(observed_at=seen.observed_at, reason=reason, facts={**facts(seen), "scaling": scaling}),
        )
        request = with_impact(request, service, seen)
        times = [reading.observed_at for reading in mover.readings if isinstance(reading, Sample)] or [observation.at]
        return ScaleProposal(
            service=service,
            expected_revision=revision,
            desired=mover.desired,
            observed=mover.current,
            signal=SignalSummaryRef(
                digest=summary_digest, window_start=min(times), window_end=max(times), signals=len(summary)
            ),
            request=request,
            cooldown_s=block.cooldown_s(up=up),
            query_text=evidence.text,
        )


def _ledger(
    tx: Tx, names: Sequence[str], behaved: Sequence[str], now: Micros
) -> tuple[Mapping[str, Micros], Mapping[str, str], Mapping[str, list[tuple[float, int]]]]:
    """Read last scale times, unsettled actions and, for `behavior`, the changes within its longest period."""
    unknown = {
        record.request.target: record.id
        for record in tx.outbox.in_state(OutboxState.RECOVERY_PENDING)
        if record.request.kind == Kind.SCALE
    }
    changes: dict[str, list[tuple[float, int]]] = {}
    for name in behaved:
        done = tx.executions.list(Page(kind=Kind.SCALE, target=name, since=now - PERIOD_MAX, limit=500))
        applied = {execution.action_seq: execution.at for execution in done if execution.ok and not execution.dry_run}
        changes[name] = [
            (seconds(now - at), row.intent.desired_replicas - row.intent.observed_replicas)
            for action, at in applied.items()
            if (row := tx.intents.by_action(action)) is not None  # in any state: the change was applied
        ]
    return tx.cooldowns.last_scales(names), unknown, changes


def _capacity(service: Service) -> int:
    """Return how many replicas may exist at once, including those that are stopping."""
    assert service.scaling is not None
    unit, cost = service.unit, service.scaling.cost
    quota = REPLICAS_MAX if unit is None or unit.max_units is None else unit.max_units - unit.burst_units
    return quota if cost is None else min(quota, cost.affordable)


def _hold(verdicts: Verdicts, inputs: TickInputs, row: int, reason: Reason) -> None:
    verdicts.reason[row] = reason
    verdicts.desired[row] = inputs.columns.current[row]


def _scale_params(mover: ScaleCandidate) -> dict[str, JsonValue]:
    """Return the request's parameters: the counts, and the signal that needs the most replicas."""
    direction = "up" if mover.desired > mover.current else "down"
    params: dict[str, JsonValue] = {"replicas": mover.desired, "from_replicas": mover.current, "direction": direction}
    samples = [
        (each, target) for each, target in zip(mover.readings, mover.targets, strict=True) if isinstance(each, Sample)
    ]
    if samples:
        sample, target = max(samples, key=lambda pair: _demand(pair[0], pair[1], mover.current))
        params |= {"signal": sample.signal, "value": sample.value, "target": target}
    return params


def _demand(sample: Sample, target: float, replicas: int) -> float:
    return sample.value / target * (1 if sample.aggregation is Aggregation.FLEET_TOTAL else replicas)


def _summary(mover: ScaleCandidate) -> list[dict[str, JsonValue]]:
    """Summarise the signals' values and times, without query text."""
    return [
        {
            "signal": reading.signal,
            "value": reading.value,
            "target": target,
            "aggregation": reading.aggregation.value,
            "unit": reading.unit,
            "observed_at": reading.observed_at,
            "source": reading.source,
        }
        for reading, target in zip(mover.readings, mover.targets, strict=True)
        if isinstance(reading, Sample)
    ]


def _floor(service: Service, floor: int, fallback: int) -> str:
    """Name the lower bound that is in force. `fallback` is the count for a lost signal if that applies now, or 0."""
    assert service.scaling is not None
    if floor == fallback:
        return "its fallback for a lost signal"
    if floor > service.scaling.min and service.scaling.schedules:
        return "a scheduled minimum"
    # A person's override sets a state or a count, and one with a count ends autoscaling.
    by_playbook = service.override and service.state_origin is None
    return f"the minimum that a playbook has set ({service.override})" if by_playbook else "its minimum"


def _describe_scaling_reason(mover: ScaleCandidate) -> str:
    parts = [
        f"{reading.signal} {reading.value:g} {reading.unit} ({_AGGREGATIONS[reading.aggregation]}, target {target:g})"
        for reading, target in zip(mover.readings, mover.targets, strict=True)
        if isinstance(reading, Sample)
    ]
    if mover.floor:
        parts.insert(0, f"the count is below {mover.floor}")
    detail = ", ".join(parts) or "the count is above its maximum; no sample is usable"
    return f"{mover.current} → {mover.desired} replicas: {detail}"
