"""Administrative operations: unknown outcomes, policy overrides, tokens and freezes.

They need only a store, so they also work while the plane is stopped. Each change is one transaction with a journal
entry that records who and why.
"""

from collections.abc import Callable, Mapping, Sequence

from fleetwarden.app import serializers
from fleetwarden.app.actions.freezes import FreezeOperations
from fleetwarden.app.auth import suspension
from fleetwarden.app.auth.commands import CommandGate
from fleetwarden.app.auth.identity import (
    Caller,
    Role,
    new_secret,
    read_roles,
    require,
    require_somewhere,
    secret_digest,
)
from fleetwarden.app.auth.rotation import live_admins, overlapping, rotate
from fleetwarden.app.auth.sso.people import signed_in_as
from fleetwarden.app.responses import core
from fleetwarden.controllers.execution.recovery import Recovery
from fleetwarden.controllers.state.votes import withdraw_votes_of
from fleetwarden.domain.errors import Conflict, Misconfigured, NotFound, Problem
from fleetwarden.domain.fleet import Fleet
from fleetwarden.domain.identifiers import SECOND, JsonValue, parse_id
from fleetwarden.domain.lifecycles import OutboxState
from fleetwarden.domain.policy.approvers import read_teams
from fleetwarden.domain.policy.commands import (
    Command,
)
from fleetwarden.domain.policy.overlaps import override_warnings
from fleetwarden.domain.policy.parser import read_override
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.stores import Store, Tx

TOKEN_FOR_MAX_S = 3660 * 86_400


class Administration(FreezeOperations):
    """Changes to the plane's own state, freezes included. `record_tokens` is called after a change of tokens."""

    def __init__(
        self,
        store: Store,
        recovery: Recovery,
        freeze_file: Callable[[], str],
        fleet: Callable[[], Fleet] | None = None,
        rules: CommandGate | None = None,
        configuration: ConfigurationSource | None = None,
        record_tokens: Callable[[], None] = lambda: None,
    ) -> None:
        policy_rules = tuple if configuration is None else lambda: configuration.current().policy.rules
        super().__init__(store, freeze_file, fleet, rules, policy_rules)
        self._record_tokens = record_tokens
        self._configuration = configuration
        self._recovery = recovery

    def unknown(self, caller: Caller) -> core.PageOf[core.Action]:
        """Actions whose outcome is unknown."""
        require(caller, Role.VIEWER)
        rows = self._store.read(lambda tx: tx.outbox.in_state(OutboxState.RECOVERY_PENDING))
        return {"items": [serializers.record(record) for record in reversed(rows)], "next": None}

    def settle(self, caller: Caller, action: str, *, outcome: str, reason: str) -> core.Action:
        """Settle an unknown outcome manually. Raises NotFound, Conflict or Refused (before the horizon)."""
        require_somewhere(caller, Role.OPERATOR)
        if outcome not in ("succeeded", "failed"):
            raise Misconfigured(f"an outcome is settled as succeeded or failed, not as {outcome!r}")
        if not reason.strip():
            raise Misconfigured("a settlement needs a reason", hint="describe what you checked")
        seq = parse_id("X", action)
        request = self._store.read(lambda tx: tx.outbox.get(seq)).request
        require(caller, Role.OPERATOR, request.group)
        self._commands.require(caller, Command(kind=request.kind, target=request.target, direction=request.direction))
        record = self._recovery.settle_by_person(seq, succeeded=outcome == "succeeded", reason=reason, by=caller.person)
        return serializers.record(record)

    def put_override(self, caller: Caller, name: str, rule: Mapping[str, JsonValue], *, active: bool) -> core.Override:
        """Store a policy rule that applies from the next decision. Raises Misconfigured if it is invalid."""
        require(caller, Role.ADMIN)
        try:
            if (parsed := read_override(name, dict(rule), active=True)) is None:
                raise Misconfigured(
                    "active is not allowed inside the rule", [Problem(name, 0, "active: put it next to the rule")]
                )
        except Misconfigured as error:
            raise Misconfigured(
                f"invalid rule for the override {name}; nothing was changed",
                error.problems,
                hint="write it as a rule of the policy file",
            ) from error
        current = self._configuration.current() if active and self._configuration is not None else None
        warnings = [] if current is None else override_warnings(current.policy, [parsed], current.last_good_fleet)
        written = f"{caller.person} wrote the policy override {name} ({'active' if active else 'inactive'})"

        def run(tx: Tx) -> core.Override:
            tx.lock_admission(exclusive=True)
            stored = tx.overrides.put(name, rule, active=active, by=caller.person)
            tx.journal.write(
                topic="override",
                actor=caller.person,
                subject=name,
                severity="warning",
                summary="; ".join((written, *warnings)),
                detail={"rule": dict(rule)},
            )
            view = serializers.override(stored)
            return {**view, "warnings": warnings} if warnings else view

        return self._store.transact("put_override", run)

    def delete_override(self, caller: Caller, name: str) -> None:
        """Delete a policy override and journal the removal. Raises NotFound."""
        require(caller, Role.ADMIN)

        def run(tx: Tx) -> None:
            tx.lock_admission(exclusive=True)
            tx.overrides.delete(name)
            tx.journal.write(
                topic="override",
                actor=caller.person,
                subject=name,
                severity="warning",
                summary=f"{caller.person} removed the policy override {name}",
            )

        self._store.transact("delete_override", run)

    def overrides(self, caller: Caller) -> list[core.Override]:
        require(caller, Role.VIEWER)
        return [serializers.override(override) for override in self._store.read(lambda tx: tx.overrides.all())]

    def create_token(
        self,
        caller: Caller,
        *,
        name: str,
        roles: tuple[str, ...],
        person: str,
        for_s: float | None,
        teams: tuple[str, ...] = (),
    ) -> core.TokenWithSecret:
        """Create a token. Its secret is returned once and never stored."""
        require(caller, Role.ADMIN)
        wanted, members = read_roles(roles), read_teams(teams)
        if not name or len(name) > 63:
            raise Misconfigured("a token name must have 1 to 63 characters")
        if for_s is not None and not 1 <= for_s <= TOKEN_FOR_MAX_S:
            raise Misconfigured(f"a token for {for_s} s is out of range", hint="1 second to 10 years")
        secret = new_secret()

        def run(tx: Tx) -> core.Token:
            until = None if for_s is None else tx.now() + int(for_s * SECOND)
            _refuse_other_spelling(tx, person or name)
            created = tx.tokens.add(
                name=name,
                secret_digest=secret_digest(secret),
                roles=wanted,
                person=person or name,
                expires_at=until,
                teams=members,
            )
            tx.journal.write(
                topic="token",
                actor=caller.person,
                subject=name,
                severity="warning",
                summary=f"{caller.person} created the token {name} ({', '.join(wanted)}) for {person or name}"
                + (f", team {', '.join(members)}" if members else ""),
            )
            return serializers.token(created)

        made = self._store.transact("create_token", run)
        self._record_tokens()
        return {**made, "secret": secret}

    def rotate_token(self, caller: Caller, name: str, *, overlap_s: float, for_s: float | None) -> serializers.Item:
        """Give a token a new secret; see `rotation.rotate`."""
        rotated = rotate(self._store, caller, name, overlap_s=overlap_s, for_s=for_s)
        self._record_tokens()
        return rotated

    def revoke_token(self, caller: Caller, name: str) -> core.Token:
        """Revoke a token and any overlapping secret, and withdraw its votes on open approvals.

        Raises NotFound, or Conflict for the last live admin token.
        """
        require(caller, Role.ADMIN)

        def run(tx: Tx) -> core.Token:
            tx.lock_admission(exclusive=True)
            tokens = tx.tokens.all()
            names = [name, *overlapping(tokens, name, tx.now())]
            admins = {token.name for token in live_admins(tx)}
            if admins and admins <= set(names):
                raise Conflict(f"{name} is the last admin token", hint="create another admin token first")
            ended = [tx.tokens.revoke(token_name) for token_name in names]
            withdraw_votes_of(tx, ended, caller.person)
            tx.journal.write(
                topic="token",
                actor=caller.person,
                subject=name,
                severity="warning",
                summary=f"{caller.person} revoked the token {' and '.join(names)}",
            )
            return serializers.token(ended[0])

        revoked = self._store.transact("revoke_token", run)
        self._record_tokens()
        return revoked

    def confirm_tokens(self, caller: Caller, names: Sequence[str] | None) -> core.PageOf[core.Token]:
        """Make tokens valid again that a restore has suspended: these, or all for None. Raises NotFound."""
        require(caller, Role.ADMIN)

        def run(tx: Tx) -> core.PageOf[core.Token]:
            tx.lock_admission(exclusive=True)
            digests = suspension.suspended(tx)
            waiting = [each for each in tx.tokens.all() if each.secret_digest in digests and each.revoked_at is None]
            if missing := sorted(set(names or ()) - {token.name for token in waiting}):
                raise NotFound(f"no suspended token is named {missing[0]!r}", hint="nothing was confirmed")
            chosen = [token for token in waiting if names is None or token.name in names]
            suspension.confirm(tx, [token.secret_digest for token in chosen])
            for token in chosen:
                summary = f"{caller.person} confirmed the restored token {token.name}"
                tx.journal.write(
                    topic="token", actor=caller.person, subject=token.name, severity="warning", summary=summary
                )
            return {"items": [serializers.token(token) for token in chosen], "next": None}

        confirmed = self._store.transact("confirm_tokens", run)
        self._record_tokens()
        return confirmed

    def tokens(self, caller: Caller) -> core.PageOf[core.Token]:
        require(caller, Role.ADMIN)
        rows, digests = self._store.read(lambda tx: (tx.tokens.all(), suspension.suspended(tx)))
        items = [serializers.token(token, suspended=token.secret_digest in digests) for token in reversed(rows)]
        return {"items": items, "next": None}


def _refuse_other_spelling(tx: Tx, person: str) -> None:
    """Reject a variant spelling of a known person, which would be a second voter and allow self-approval."""
    known = {token.person for token in tx.tokens.all()}
    if (login := signed_in_as(tx, person)) is not None:
        known.add(login)
    alike = sorted(name for name in known if name.casefold().split() == person.casefold().split())
    if alike and person not in known:
        raise Conflict(
            f"{person!r} differs from {alike[0]!r} only in case or spaces, and would count as another person",
            hint=f"use --person {alike[0]!r} for the same person, or a clearly different name",
        )
