"""From verdicts to proposals: the services that want another count, held by their cooldowns, as requests.

Only what wants to move is looked at here, so that a quiet fleet costs nothing.  What follows load is asked for in the
autoscaler's name, bound to the service as it is declared and to what was seen and measured.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence

from fleetwarden.controllers.autoscaler.evidence import EvidenceBuilder
from fleetwarden.controllers.autoscaler.inputs import Declared, TickInputs
from fleetwarden.controllers.autoscaler.intent_writer import ScaleProposal
from fleetwarden.controllers.observation.collector import Observation
from fleetwarden.domain.actions import ActionRequest, Evidence, Kind, Source
from fleetwarden.domain.autoscaling.cooldown import CooldownState, CooldownView, cooldown
from fleetwarden.domain.autoscaling.parser import NATIVE
from fleetwarden.domain.autoscaling.tracking.columns import BlockTable, Reason, Verdicts
from fleetwarden.domain.autoscaling.tracking.recommendation import with_rates
from fleetwarden.domain.contract.lifecycle import SignalSummaryRef
from fleetwarden.domain.fleet import Mode, ObservedService, Service
from fleetwarden.domain.identifiers import SECOND, JsonValue, Micros, digest, seconds
from fleetwarden.domain.lifecycles import OutboxState
from fleetwarden.domain.reconciliation.planner import facts, identity
from fleetwarden.domain.records import Record
from fleetwarden.domain.signals.model import Reading, Sample
from fleetwarden.ports.stores import Page, Store, Tx

__all__ = ["ProposalBuilder", "Refusal", "ScaleCandidate"]

PERIOD_MAX: Micros = 1800 * SECOND  # the longest period of `behavior`


Refusal = Callable[[ActionRequest, Service], str | None]


class ScaleCandidate(Record):
    """One service that wants another count."""

    service: Service
    row: int
    current: int
    desired: int
    reason: str
    readings: tuple[Reading, ...]
    targets: tuple[float, ...]


class ProposalBuilder:
    """Finds what moves, and makes proposals of it.  `declared`: what each signal of a service is declared as."""

    def __init__(
        self,
        store: Store,
        acting: frozenset[str],
        *,
        declared: Declared = lambda _service, _signal: None,
        skew_s: float = 5.0,
        refusal: Refusal = lambda _request, _service: None,
    ) -> None:
        self._refusal = refusal
        self._store = store
        self._acting = acting
        self._declared = declared
        self._skew_s = skew_s
        self.cooling: dict[str, CooldownView] = {}  # of the last tick, for people

    def ours(
        self, table: BlockTable, services: Mapping[str, Service], sight: TickInputs, verdicts: Verdicts
    ) -> list[int]:
        """The rows that want another count, of services whose count is ours to write; the others' reasons are set."""
        self.cooling = {}
        chosen = []
        for row in map(int, verdicts.moving()):
            service = services[table.names[row]]
            if service.mode is Mode.OBSERVE or service.controller_mode != NATIVE:
                _hold(verdicts, sight, row, Reason.EXTERNAL)
                mode = service.controller_mode
                why = "its mode is observe" if mode == NATIVE else f"{mode} writes its count"
                sight.standing[row] = f"evaluated only: {why}"
            else:
                chosen.append(row)
        return chosen

    def find(
        self,
        table: BlockTable,
        services: Mapping[str, Service],
        look: Observation,
        sight: TickInputs,
        verdicts: Verdicts,
        chosen: Sequence[int],
    ) -> dict[str, ScaleCandidate]:
        """Of these rows the services that may have another count by their own rules; the others' reasons are set."""
        if not chosen:
            return {}
        names = [table.names[row] for row in chosen]
        behaved = [table.names[row] for row in chosen if table.with_behavior[row]]
        last, unsettled, changes = self._store.read(lambda tx: _ledger(tx, names, behaved, look.at))
        floors = table.floors(look.at)
        found: dict[str, ScaleCandidate] = {}
        for row in chosen:
            name, block = table.names[row], table.blocks[row]
            current, desired = int(sight.columns.current[row]), int(verdicts.desired[row])
            pause = cooldown(
                last.get(name),
                look.at,
                block.cooldown_s(up=desired > current),
                unsettled=unsettled.get(name, ""),
                skew_s=self._skew_s,
            )
            if pause.state is not CooldownState.OVER:
                running = pause.state is CooldownState.RUNNING
                self.cooling[name] = pause
                _hold(verdicts, sight, row, Reason.SKIP_COOLDOWN if running else Reason.SKIP_UNKNOWN_COOLDOWN)
                continue
            reason = Reason(int(verdicts.reason[row]))
            desired, reason = with_rates(block, current, desired, reason, changes.get(name, ()), int(floors[row]))
            verdicts.desired[row], verdicts.reason[row] = desired, reason
            if desired == current:
                continue
            if (blocked := self._blocked(services[name], look.seen[name], desired)) is not None:
                _hold(verdicts, sight, row, blocked[0])
                sight.standing[row] = blocked[1]
                continue
            found[name] = ScaleCandidate(
                service=services[name],
                row=row,
                current=current,
                desired=desired,
                reason=reason.code,
                readings=tuple(sight.of(table, row)),
                targets=tuple(one.target for one in block.signals),
            )
        return found

    def _blocked(self, service: Service, seen: ObservedService, count: int) -> tuple[Reason, str] | None:
        """Why an orchestrator cannot take this count now.  Otherwise every tick would write a rejected intent."""
        if not service.capabilities.async_rollout:
            return None
        if seen.rolling_out:
            return Reason.SKIP_ROLLOUT, "its replicas are being replaced"
        request = ActionRequest(
            kind=Kind.SCALE,
            target=service.name,
            params={"replicas": count},
            source=Source.AUTOSCALER,
            requested_by="autoscaler",
            key="",
            dry_run=service.mode is Mode.DRY_RUN,
        )
        refusal = self._refusal(request, service)
        return None if refusal is None else (Reason.PREVENTED, refusal)

    def proposals(self, movers: Sequence[ScaleCandidate], look: Observation) -> list[ScaleProposal]:
        """The proposals of these services, each on the revision that is the latest now."""
        names = [one.service.name for one in movers]
        latest = self._store.read(lambda tx: tx.intents.latest_of(names))
        evidences = EvidenceBuilder(self._declared, look.at)
        return [
            self._proposal(
                one, look, evidences, 0 if (row := latest.get(one.service.name)) is None else row.intent.revision
            )
            for one in movers
        ]

    def _proposal(
        self, mover: ScaleCandidate, look: Observation, evidences: EvidenceBuilder, revision: int
    ) -> ScaleProposal:
        service, up = mover.service, mover.desired > mover.current
        summary = _summary(mover)
        block = service.scaling
        assert block is not None
        told = _reason(mover)
        seen = look.seen[service.name]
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
            params={"replicas": mover.desired},
            source=Source.AUTOSCALER,
            requested_by="autoscaler",
            reason=told,
            key="",
            group=service.group,
            substrate=service.substrate,
            direction="up" if up else "down",
            identity=identity(service, seen),
            dry_run=service.mode is Mode.DRY_RUN or service.substrate not in self._acting,
            evidence=Evidence(observed_at=seen.observed_at, reason=told, facts={**facts(seen), "scaling": scaling}),
        )
        times = [one.observed_at for one in mover.readings if isinstance(one, Sample)] or [look.at]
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
    """Cooldowns' times, unsettled actions, and for `behavior` the changes of its longest period."""
    unknown = {
        one.request.target: one.id
        for one in tx.outbox.in_state(OutboxState.RECOVERY_PENDING)
        if one.request.kind == Kind.SCALE
    }
    changes: dict[str, list[tuple[float, int]]] = {}
    for name in behaved:
        done = tx.executions.list(Page(kind=Kind.SCALE, target=name, since=now - PERIOD_MAX, limit=500))
        made = {one.action_seq: one.at for one in done if one.ok and not one.dry_run}
        changes[name] = [
            (seconds(now - at), row.intent.desired_replicas - row.intent.observed_replicas)
            for action, at in made.items()
            if (row := tx.intents.by_action(action)) is not None  # whatever became of it: the change was made
        ]
    return tx.cooldowns.last_scales(names), unknown, changes


def _hold(verdicts: Verdicts, sight: TickInputs, row: int, reason: Reason) -> None:
    verdicts.reason[row] = reason
    verdicts.desired[row] = sight.columns.current[row]


def _summary(mover: ScaleCandidate) -> list[dict[str, JsonValue]]:
    """What the signals said, bounded: values and times, never a query."""
    return [
        {
            "signal": one.signal,
            "value": one.value,
            "target": target,
            "aggregation": one.aggregation.value,
            "unit": one.unit,
            "observed_at": one.observed_at,
            "source": one.source,
        }
        for one, target in zip(mover.readings, mover.targets, strict=True)
        if isinstance(one, Sample)
    ]


def _reason(mover: ScaleCandidate) -> str:
    told = [
        f"{one.signal} {one.value:g} {one.unit} ({one.aggregation.value}, target {target:g})"
        for one, target in zip(mover.readings, mover.targets, strict=True)
        if isinstance(one, Sample)
    ]
    bound = "below its minimum or a scheduled floor" if mover.desired > mover.current else "above its maximum"
    why = ", ".join(told) or f"the count is {bound}; no sample is usable"
    return f"{mover.current} → {mover.desired} replicas: {why}"
