"""Views of autoscaler status and warnings.

The plane that runs the autoscaler uses its live state; the others read the stored rows.
"""

from collections import Counter
from collections.abc import Callable, Mapping, Sequence

from fleetwarden.app.autoscaling.intents import intent_view
from fleetwarden.app.responses import core
from fleetwarden.app.responses.autoscaling import Evaluation
from fleetwarden.controllers.autoscaler.report import ServiceEvaluation
from fleetwarden.domain.autoscaling.parser import NATIVE
from fleetwarden.domain.autoscaling.tracking.reasons import Reason
from fleetwarden.domain.errors import Problem
from fleetwarden.domain.fleet import Mode, Service
from fleetwarden.domain.identifiers import JsonValue, rfc3339
from fleetwarden.domain.lifecycles import IntentState
from fleetwarden.domain.signals.attestation import Rejection
from fleetwarden.domain.signals.model import Definition
from fleetwarden.domain.signals.validation import declared_problem
from fleetwarden.ports.autoscale_rows import AutoscaleRow
from fleetwarden.ports.intents import IntentRow

SOURCES_LISTED = 5  # sources listed by name; the rest are counted
_AT_REST = frozenset({"follows_load", "count_not_ours", "as_declared", "intent_waits", "scaled_to_zero"})
_CHANGES_NOTHING = frozenset({Reason.NO_NEWS.code, "intent_stands"})  # these leave a pending approval unchanged
_ON_ITS_WAY = (IntentState.PROPOSED, IntentState.INTENT_ACCEPTED, IntentState.RECOVERY_PENDING, IntentState.EXECUTED)


class ScalingViews:
    """Builds the autoscaling part of service views.

    `live` returns this plane's evaluation of a service, if any. `problems` lists errors in signals.yml and `stays`
    describes what applies instead. `declared` looks up a signal's definition. `rejections` counts rejected pushed
    samples by source and code.
    """

    def __init__(
        self,
        *,
        on: bool = False,
        live: Callable[[str], ServiceEvaluation | None] = lambda _: None,
        problems: Callable[[], Sequence[Problem]] = tuple,
        stays: Callable[[], str] = str,
        declared: Callable[[str, str], Definition | None] = lambda _service, _signal: None,
        rejections: Callable[[], Mapping[tuple[str, str], int]] = dict,
    ) -> None:
        self._declared = declared
        self._rejections = rejections
        self.on = on
        self._live = live
        self._problems = problems
        self._stays = stays

    def of(self, name: str, stored: Mapping[str, AutoscaleRow]) -> Evaluation | None:
        """Return the service's latest evaluation, or None."""
        live, row = self._live(name), stored.get(name)
        if live is not None and (row is None or row.at <= live.at):
            return evaluation_view(live)  # a newer row would mean that another plane has taken over
        return None if row is None else _row_view(row)

    def add(
        self, item: core.Service, service: Service, stored: Mapping[str, AutoscaleRow], intent: IntentRow | None
    ) -> None:
        """Add the autoscaling fields to a service view."""
        item["intent"] = None if intent is None else intent_view(intent)
        block = service.scaling
        if block is None:
            return
        if not self.on:
            owner = "" if block.controller_mode == NATIVE else f"; {block.controller_mode} manages its replica count"
            warning = f"{service.name} is not autoscaled: the autoscaler is off (fleetwarden docs scale-on-load)"
            item["scaling_warning"] = f"{service.source}: {warning}{owner}"
            return
        scaling = item["scaling"] = self.of(service.name, stored)
        if scaling is None:
            return
        scaling["observe_only"] = block.controller_mode != NATIVE or service.mode is Mode.OBSERVE
        if item["reason_code"] in _AT_REST:
            item["reason"], item["reason_code"] = scaling["reason"], scaling["code"]
            item["retry_at"] = scaling["until"]
            if intent is not None and intent.state is IntentState.REJECTED and scaling["code"] == "intent_accepted":
                item["reason"] = f"{intent.id} was rejected: {intent.note}"
            if scaling["code"] in _CHANGES_NOTHING and (pending := _pending_count(item)):
                item["reason"], item["reason_code"] = pending, "waiting_for_approval"

    def warnings(self, scaled: Sequence[Service], *, reconciler_on: bool) -> list[str]:
        """Return warnings about conditions that prevent autoscaling."""
        warnings = [f"signals.yml is rejected, {self._stays()}: {problem}" for problem in self._problems()]
        warnings += self._unit_warnings(scaled)
        warnings += self._attestation_warnings()
        if self.on and scaled and not reconciler_on:
            warnings.append(
                "the autoscaler is on and the reconciler is off: accepted intents wait (FLEET_RECONCILER=1)"
            )
        return warnings

    def _unit_warnings(self, scaled: Sequence[Service]) -> list[str]:
        """Warn about targets that do not fit their signal's unit."""
        return [
            f"{service.source}: scaling: signal {target.signal}: {problem}: its count is unchanged"
            for service in scaled
            if service.scaling is not None
            for target in service.scaling.signals
            if (declared := self._declared(service.name, target.signal)) is not None
            and (problem := declared_problem(declared.unit, target.target))
        ]

    def _attestation_warnings(self) -> list[str]:
        """Warn about sources whose pushed samples failed attestation since the plane started, worst first."""
        failed: Counter[str] = Counter()
        for (source, code), number in self._rejections().items():
            if code in (Rejection.ATTESTATION, Rejection.UNATTESTED):
                failed[source] += number
        warnings = [
            f"{number} pushed sample{'' if number == 1 else 's'} of source {source} had no valid attestation"
            for source, number in failed.most_common(SOURCES_LISTED)
        ]
        more = len(failed) - len(warnings)
        return [*warnings, f"pushed samples of {more} more sources had none either"] if more else warnings


def _pending_count(item: core.Service) -> str:
    """Describe the replica count that is pending approval, or return ""."""
    waiting, intent = item["approval"], item["intent"]
    if waiting is None or intent is None or waiting["status"] != "pending":
        return ""
    if waiting["decision_id"] != intent["decision_id"]:
        return ""
    return f"waiting for approval {waiting['short_id']}: {intent['observed']} → {intent['desired']} replicas"


def evaluation_view(evaluation: ServiceEvaluation) -> Evaluation:
    """Serialise a live evaluation."""
    return {
        "at": rfc3339(evaluation.at),
        "code": evaluation.code,
        "reason": evaluation.reason,
        "current": evaluation.current,
        "desired": evaluation.desired,
        "raw": evaluation.raw,
        "streak": evaluation.streak,
        "samples": evaluation.samples,
        "needed": evaluation.needed,
        "until": rfc3339(evaluation.until),
        "intent": evaluation.intent or None,
        "observe_only": evaluation.code == Reason.EXTERNAL.code,
        "signals": [dict(signal) for signal in evaluation.signals],
        "limits": dict(evaluation.limits),
    }


def _row_view(row: AutoscaleRow) -> Evaluation:
    numbers: Mapping[str, JsonValue] = row.numbers
    return {
        "at": rfc3339(row.at),
        "code": row.reason,
        "reason": row.words,
        "current": row.current,
        "desired": row.desired,
        "raw": numbers.get("raw", row.current),
        "streak": {-1: "down", 0: "", 1: "up"}.get(row.streak, ""),
        "samples": row.count,
        "needed": numbers.get("needed", 0),
        "until": rfc3339(row.until),
        "intent": None,
        "observe_only": row.reason == Reason.EXTERNAL.code,
        "signals": list(numbers.get("signals", ())),
        "limits": dict(numbers.get("limits", {})),
    }
