"""Freezes (the kill switch), scoped to the fleet, a group, an action kind or a service.

They need only a store, so a plane can be frozen before it starts. Each change is one journalled transaction under the
admission lock, so no covered action starts after `freeze` returns. The FREEZE file is always checked before a
transaction, never inside one.
"""

from collections.abc import Callable, Sequence
from difflib import get_close_matches

from fleetwarden.app import serializers
from fleetwarden.app.auth.commands import CommandGate
from fleetwarden.app.auth.identity import LOCAL_ADMIN, Caller, Role, require
from fleetwarden.app.responses import core
from fleetwarden.domain.actions import ACTUATED_KINDS, KNOWN_KINDS, OutboxRecord
from fleetwarden.domain.errors import Conflict, Misconfigured, NotFound
from fleetwarden.domain.fleet import Fleet
from fleetwarden.domain.identifiers import SECOND, parse_id, show_id
from fleetwarden.domain.lifecycles import OutboxState
from fleetwarden.domain.policy import freezes
from fleetwarden.domain.policy.commands import (
    COMMAND_KINDS,
    LIFT_FREEZE,
    SET_FREEZE,
    Command,
)
from fleetwarden.domain.policy.external import kind_problem
from fleetwarden.domain.policy.rules import Rule
from fleetwarden.domain.reconciliation.recovery import after_horizon
from fleetwarden.domain.sentences import listed
from fleetwarden.ports.stores import Freeze, Page, Store, Tx

FOR_MAX_S = 366 * 86_400
REASON_MAX = 500  # repeated in every denial during the freeze
DECISIONS_READ = 200  # for the custom kinds that a form offers
_ADMINISTRATOR = frozenset({LOCAL_ADMIN, "admin"})  # one person, with the plane stopped and with it running


class FreezeOperations:
    """Sets and lifts freezes.

    `freeze_file` returns the path of an existing FREEZE file, or "". `fleet` returns the registry; without it, names
    are not validated. `policy_rules` returns the rules of the policy file, which may name custom kinds.
    """

    def __init__(
        self,
        store: Store,
        freeze_file: Callable[[], str],
        fleet: Callable[[], Fleet] | None = None,
        rules: CommandGate | None = None,
        policy_rules: Callable[[], Sequence[Rule]] = tuple,
    ) -> None:
        self._policy_rules = policy_rules
        self._store = store
        self._commands = rules or CommandGate(store)
        self._freeze_file = freeze_file
        self._fleet = fleet or (lambda: Fleet(error="nothing was declared to this process"))

    def freeze_status(self, caller: Caller) -> core.FreezeStatus:
        """Return the fleet's freeze status: `{frozen, freezes, freeze_file, in_flight}`."""
        require(caller, Role.VIEWER)
        file = self._freeze_file()
        return self._store.read(lambda tx: _frozen(tx, file, "all", ""))

    def freezable_kinds(self, caller: Caller) -> list[str]:
        """Return the action kinds to offer in a freeze form.

        Built-in kinds come first, then the kinds that the policy or recent decisions name.
        """
        require(caller, Role.VIEWER)
        recent = self._store.read(lambda tx: tx.decisions.list(Page(limit=DECISIONS_READ)))
        named = {*(rule.kind for rule in self._policy_rules()), *(str(each.request.kind) for each in recent)}
        return [*sorted(kind.value for kind in ACTUATED_KINDS), *sorted(filter(_may_be_custom, named))]

    def freeze(
        self, caller: Caller, *, reason: str, for_s: float | None, scope: str = "all", value: str = ""
    ) -> core.FreezeStatus:
        """Freeze a scope. No further action is fenced there after this returns; `in_flight` lists running ones.

        Raises Forbidden, Misconfigured (`for_s` not in 1 s to 366 d, unknown scope or kind) or NotFound (group,
        service).
        """
        self._require_operator_for_scope(caller, scope, value)
        if len(reason) > REASON_MAX:
            raise Misconfigured(f"a reason of {len(reason)} characters is too long", hint=f"at most {REASON_MAX}")
        if for_s is not None and not 1 <= for_s <= FOR_MAX_S:
            raise Misconfigured(f"a freeze of {for_s} s is out of range", hint="1 second to 366 days")
        if scope == "kind" and not self._is_custom_kind(value):
            value = freezes.built_in_kind(value) or value
        self._refuse_unknown(scope, value)
        file = self._freeze_file()

        def run(tx: Tx) -> core.FreezeStatus:
            until = None if for_s is None else tx.now() + int(for_s * SECOND)
            freeze = tx.freezes.add(owner=caller.person, reason=reason, until=until, scope=scope, value=value)
            tx.journal.write(
                topic="freeze",
                actor=caller.person,
                subject=value,
                severity="warning",
                summary=f"{caller.person} froze {freezes.describe_freeze(scope, value)}"
                + (f": {reason}" if reason else ""),
                detail={"freeze": freeze.seq},
            )
            return _frozen(tx, file, scope, value)

        return self._commands.run(
            "freeze_on", caller, lambda _: self._commands_for_scopes(SET_FREEZE, [(scope, value)]), run
        )

    def thaw(
        self, caller: Caller, *, reason: str, scope: str = "", value: str = "", freeze_id: str = ""
    ) -> core.FreezeStatus:
        """Lift the freeze with that id, or the caller's own freezes of exactly this scope, or else every freeze.

        The scope `all` is the whole fleet. The result lists remaining freezes and any FREEZE file, which must be
        removed by hand. Raises Forbidden, NotFound (no such freeze), or Conflict if only others have frozen the scope.
        """
        named = self._find_liftable_freeze(caller, freeze_id) if freeze_id else None
        if named is not None:
            scope, value = named.scope, named.value
        self._require_operator_for_scope(caller, scope or "all", value)
        file = self._freeze_file()

        def run(tx: Tx) -> core.FreezeStatus:
            active = _liftable_freezes(tx, scope, value)
            if named is not None:
                chosen = [freeze for freeze in active if freeze.seq == named.seq]
            else:
                chosen = _own_freezes(active, caller) if scope else active
            if not chosen and scope == "all":
                return _frozen(tx, file, "all", "")
            if scope and not chosen:
                raise NotFound(f"no freeze of {scope} {value} is active", hint="freeze status lists the active freezes")
            for freeze in chosen:
                tx.freezes.lift(freeze.seq, caller.person)
            ids = ", ".join(show_id("F", freeze.seq) for freeze in chosen)
            others = sorted({freeze.owner for freeze in chosen} - {caller.person})
            whose = f", set by {listed(others)}" if others else ""
            description = (
                f"the freeze of {freezes.describe_freeze(scope, value)} ({ids})"
                if scope
                else f"every freeze ({ids or 'none was active'})"
            )
            tx.journal.write(
                topic="freeze",
                actor=caller.person,
                subject=value,
                severity="warning",
                summary=f"{caller.person} lifted {description}{whose}" + (f": {reason}" if reason else ""),
            )
            return _frozen(tx, file, "all", "")

        def effects(tx: Tx) -> list[Command]:
            lifted = [(freeze.scope, freeze.value) for freeze in _liftable_freezes(tx, scope, value)]
            return self._commands_for_scopes(LIFT_FREEZE, lifted or [(scope, value)])

        return self._commands.run("freeze_off", caller, effects, run)

    def _find_liftable_freeze(self, caller: Caller, freeze_id: str) -> Freeze:
        require(caller, Role.VIEWER)
        seq = parse_id("F", freeze_id)
        for freeze in self._store.read(lambda tx: _liftable_freezes(tx, "", "")):
            if freeze.seq == seq:
                return freeze
        raise NotFound(
            f"{show_id('F', seq)} is no freeze that can be lifted",
            hint="freeze status lists the active freezes; that of a restore ends with db release",
        )

    def _commands_for_scopes(self, kind: str, scopes: Sequence[tuple[str, str]]) -> list[Command]:
        """Return the commands that policy judges for a change of the freezes in these scopes.

        There is a command for each covered service, and a command for the fleet unless a scope covers only certain
        services.
        """
        services, targets = self._commands.services(), set[str]()
        for scope, value in set(scopes):
            if scope == "service":
                targets.add(value)
            elif scope == "group":
                targets |= {name for name, service in services.items() if service.group == value} or {""}
            else:
                targets |= {"", *services}
        return [Command(kind=kind, target=target) for target in sorted(targets)]

    def _require_operator_for_scope(self, caller: Caller, scope: str, value: str) -> None:
        """Require the operator role for a scope. A group's role covers only that group and its services."""
        if scope == "group":
            return require(caller, Role.OPERATOR, value)
        service = self._fleet().services.get(value) if scope == "service" else None
        return require(caller, Role.OPERATOR, None if service is None else service.group)

    def _refuse_unknown(self, scope: str, value: str) -> None:
        """Reject an unknown scope or name, which would appear to work but freeze nothing."""
        if scope not in freezes.SCOPES:
            raise Misconfigured(f"{scope!r} is not a valid freeze scope", hint=f"one of {', '.join(freezes.SCOPES)}")
        if (scope == "all") == bool(value):
            raise Misconfigured(f"a freeze of {scope} {'takes no name' if value else 'needs a name'}")
        fleet = self._fleet()
        if scope == "kind" and self._is_custom_kind(value):
            return
        known = {"kind": [kind.value for kind in KNOWN_KINDS], "group": _groups(fleet), "service": fleet.services}.get(
            scope
        )
        # If the registry is unreadable, skip the name check so that freezing still works.
        if known is not None and value not in known and (scope == "kind" or not fleet.error):
            close = get_close_matches(value, known, n=1)
            hint = f"did you mean {close[0]!r}?" if close else f"known: {', '.join(sorted(known)[:20]) or 'none'}"
            error = Misconfigured if scope == "kind" else NotFound
            raise error(f"there is no {scope} {value!r}: nothing was frozen", hint=hint)

    def _is_custom_kind(self, kind: str) -> bool:
        """Whether a rule or the ledger knows this kind. A pattern that matches built-in kinds, as `*`, knows none."""
        if not _may_be_custom(kind):
            return False
        matching = (rule.kind_glob for rule in self._policy_rules() if rule.kind_glob.matches(kind))
        if any(not any(map(pattern.matches, KNOWN_KINDS)) for pattern in matching):
            return True
        return bool(self._store.read(lambda tx: tx.decisions.list(Page(kind=kind, limit=1))))


def _may_be_custom(kind: str) -> bool:
    return kind not in (*KNOWN_KINDS, *COMMAND_KINDS) and not kind_problem(kind)


def _own_freezes(active: Sequence[Freeze], caller: Caller) -> list[Freeze]:
    """The caller's freezes. Raises Conflict if all are other people's."""
    names = _ADMINISTRATOR if caller.person in _ADMINISTRATOR else {caller.person}
    own = [freeze for freeze in active if freeze.owner in names]
    if active and not own:
        theirs = ", ".join(f"{freeze.owner} ({show_id('F', freeze.seq)})" for freeze in active)
        raise Conflict(
            f"nothing was lifted: the freeze is not yours, but that of {theirs}",
            code="frozen_by_others",
            hint=f"to lift it anyway: fleetwarden freeze off {show_id('F', active[0].seq)}",
        )
    return own


def _liftable_freezes(tx: Tx, scope: str, value: str) -> list[Freeze]:
    """Return the active freezes that can be lifted, in this scope or, without `scope`, in any.

    The freeze of a restore is left out: it ends only by an administrator's release.
    """
    of_restores = {epoch.freeze_seq for epoch in tx.epochs.holding()}
    active = (freeze for freeze in tx.freezes.active() if freeze.seq not in of_restores)
    return [freeze for freeze in active if not scope or freezes.same_scope(freeze.scope, freeze.value, scope, value)]


def _groups(fleet: Fleet) -> frozenset[str]:
    """Every group that is declared or that a service is in."""
    return frozenset({*fleet.groups, *(service.group for service in fleet.services.values() if service.group)})


def _frozen(tx: Tx, file: str, scope: str, value: str) -> core.FreezeStatus:
    """Return the freeze status and the scope's in-flight actions.

    An action with an unknown outcome counts as in flight until its horizon, or indefinitely if it has none.
    """
    active: Sequence[Freeze] = tx.freezes.active()
    running = [
        record
        for record in tx.outbox.in_state(OutboxState.RUNNING, OutboxState.RECOVERY_PENDING)
        if _in(record, scope, value)
        and not (record.idle and record.rollout is not None and not record.rollout.replica)
        and (record.state is OutboxState.RUNNING or record.negatives_by_person or not after_horizon(record, tx.now()))
    ]
    return {
        "frozen": bool(active or file),
        "freezes": [serializers.freeze(freeze) for freeze in active],
        "freeze_file": file or None,
        "in_flight": [record.id for record in running],
        "in_flight_actions": [serializers.record(record) for record in running],
    }


def _in(record: OutboxRecord, scope: str, value: str) -> bool:
    request = record.request
    return freezes.covers(scope, value, kind=request.kind, target=request.target, group=request.group)
