"""Simulated external systems that request, execute and report their own actions, in every sixth history.

They use their own random stream. They claim twice, die between claim and result, send duplicate, conflicting, late or
no results, and sometimes act before requesting. The auditor receives each response and each real action.
"""

from random import Random
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

from fleetwarden.app.actions.external import ExternalOperations
from fleetwarden.app.actions.rollout_gates import Hook, RolloutGates
from fleetwarden.app.auth.identity import Caller
from fleetwarden.controllers.runtime.scheduler import Subscription
from fleetwarden.domain.identifiers import parse_id

if TYPE_CHECKING:
    from tests.histories.protocol.history import History
    from tests.histories.protocol.plane import SimPlane

__all__ = ["KINDS", "RUN_S", "START_S", "STRANGE", "ExternalParts", "ExternalSystems"]

CHANCE = 0.55  # share of world events that are theirs
START_S, RUN_S, PASS_S, REJECTED_S = 30.0, 45.0, 60.0, 30.0
KINDS = ("merge_branch", "rotate_key", "advance_rollout")
STRANGE = "pipeline"  # a target that is not a declared service
PEOPLE = ("ci", "robot", "joe")
ACTS = (*("ask",) * 4, *("claim",) * 7, *("tell",) * 4, "tell again", "told afterwards", *("gate",) * 2)


class ExternalParts:
    """One plane's components for external actions, wired as in the product."""

    def __init__(self, plane: SimPlane) -> None:
        settings = SimpleNamespace(
            fleet_outside_start_s=START_S,
            fleet_outside_run_s=RUN_S,
            fleet_gate_pass_s=PASS_S,
            fleet_rejected_hold_s=REJECTED_S,
        )
        parts: Any = SimpleNamespace(
            settings=settings,
            store=plane.store,
            configuration=plane.files,
            gate=plane.gate,
            ids=plane.ids,
        )
        self.actions = ExternalOperations(parts)
        self.gates = RolloutGates(parts, self.actions.claims)

    def subscriptions(self) -> list[Subscription]:
        return list(self.actions.subscriptions())


class ExternalSystems:
    """`busy`: whether this history has external systems."""

    def __init__(self, history: History) -> None:
        self._history = history
        self._rng = Random(history.plan.seed ^ 0x0075)
        self.busy = history.plan.outsiders
        self.chance = CHANCE
        self.acts: tuple[str, ...] = ACTS
        self._asked: list[str] = []
        self._keys: list[tuple[str, str, str, str]] = []
        self._running: dict[str, tuple[str, bool]] = {}  # claims, with their holder and result
        self._done: list[tuple[str, str, bool]] = []

    def act(self) -> bool:
        """Maybe act; return whether anything happened."""
        rng, history = self._rng, self._history
        if not self.busy or rng.random() >= self.chance or not history.planes:
            return False
        what = rng.choice(self.acts)
        plane, by = rng.choice(history.planes), rng.choice(PEOPLE)
        act = getattr(self, f"_{what.replace(' ', '_')}")
        history.people.spawn(plane, what.replace(" ", "-"), lambda: act(plane, by))
        return True

    # ------------------------------------------------------------------------------------------------ actions
    def _ask(self, plane: SimPlane, by: str) -> None:
        rng = self._rng
        if self._keys and rng.random() < 0.2:
            by, kind, target, key = rng.choice(self._keys)
        else:
            target = rng.choice((STRANGE, rng.choice(self._history.plan.services).name))
            kind, key = rng.choice(KINDS[:2]), plane.ids.new()
            self._keys.append((by, kind, target, key))
        told = plane.outside.actions.propose(_caller(by), kind=kind, target=target, params={}, reason="due", key=key)
        self._history.journal.line(f"{by} asked for {kind} {target}: {told['state']}, {told['reason']}")
        if (action := told["action_id"]) is not None and action not in self._asked:
            self._asked.append(str(action))

    def _claim(self, plane: SimPlane, by: str) -> None:
        """Claim an action, and execute it only if the claim is confirmed."""
        rng, history = self._rng, self._history
        if not self._asked:
            return
        action = rng.choice(self._asked[-4:])
        told = plane.outside.actions.claim(_caller(by), action)
        history.journal.event("outside", what="claimed", decision=parse_id("D", action), by=by, ok=True)
        if rng.random() < 0.15:
            return  # it dies silently before acting
        self._act(action, by, str(told["execution_id"]), claimed=True)

    def _act(self, action: str, by: str, record: str, *, claimed: bool) -> None:
        history, ok = self._history, self._rng.random() < 0.8
        what = "acted" if claimed else "acted unasked"
        history.journal.event("outside", what=what, decision=parse_id("D", action), by=by, ok=ok)
        if ok and record:
            key = history.engine.read(lambda tx: tx.outbox.get(parse_id("X", record)).key)
            history.landed.add(key)
        self._running[action] = (by, ok)

    def _tell(self, plane: SimPlane, by: str) -> None:
        if self._running:
            action = self._rng.choice(list(self._running))
            by, ok = self._running[action]
            self._say(plane, action, by, ok)
            self._running.pop(action, None)
            self._done.append((action, by, ok))

    def _tell_again(self, plane: SimPlane, by: str) -> None:
        """Report the same or the opposite result again, as the same or another caller."""
        rng = self._rng
        if self._done:
            action, first, ok = rng.choice(self._done)
            self._say(plane, action, rng.choice((first, by)), ok == (rng.random() < 0.5))

    def _told_afterwards(self, plane: SimPlane, by: str) -> None:
        if self._asked:
            action = self._rng.choice(self._asked[-4:])
            self._act(action, by, "", claimed=False)
            self._running.pop(action, None)
            self._say(plane, action, by, True)

    def _say(self, plane: SimPlane, action: str, by: str, ok: bool) -> None:
        history, decision = self._history, parse_id("D", action)
        history.journal.event("outside", what="told", decision=decision, by=by, ok=ok)
        plane.outside.actions.report(_caller(by), action, ok=ok)
        history.journal.event("outside", what="heard", decision=decision, by=by, ok=ok)

    def _gate(self, plane: SimPlane, by: str) -> None:
        """Poll a rollout gate, and proceed once it opens."""
        rng = self._rng
        hook = Hook(name=rng.choice(("shop", "till")), checksum=str(rng.randint(1, 2)), metadata={"kind": KINDS[2]})
        told = plane.outside.gates.ask(_caller(by), hook)
        self._history.journal.line(f"the gate of {hook.name}: {told['go']}, {told['reason']}")
        if told["go"]:
            decision = parse_id("D", str(told["decision_id"]))
            self._history.journal.event("outside", what="opened", decision=decision, by=by, ok=True)


def _caller(person: str) -> Caller:
    return Caller(person=person, token=person, roles=("operator",))
