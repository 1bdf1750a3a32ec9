"""Keeps each sign-in's groups current, and withdraws the votes of people who have lost their access.

A sign-in stores the groups that the provider last confirmed. They are rechecked with the refresh token while the
sign-in is in use or has votes on open approvals, and count for nothing after `VALID_S`, whatever the reason. Refresh
tokens may be single-use, so a plane claims a recheck in the store before it calls the provider.
"""

from collections.abc import Iterator, Sequence
from threading import Event

import structlog
from msgspec.structs import replace

from fleetwarden.app.auth.identity import Caller, Role, SignInEnded
from fleetwarden.app.auth.sso.claims import GrantClaims
from fleetwarden.app.auth.sso.people import person_of
from fleetwarden.app.auth.sso.providers import Providers
from fleetwarden.controllers.state.votes import withdraw_votes
from fleetwarden.domain.actions import ActionApproval, Vote
from fleetwarden.domain.errors import Retryable
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.lifecycles import OPEN_APPROVALS
from fleetwarden.domain.oidc import SIGN_IN_PREFIX, SignInRefused
from fleetwarden.domain.policy.approvers import vote_problem
from fleetwarden.ports.console import ConsoleSession, SignIn
from fleetwarden.ports.stores import Store, Tx
from fleetwarden.ports.system import Clock

log = structlog.get_logger(__name__)
RECHECK_S = 60
VALID_S = 270  # leaves room for a provider call and a pass within the promised five minutes
CLAIM_S = 30  # longer than a recheck can take; also the delay before a failed one is retried
WAIT_S, WAITS = 0.1, 20  # for a recheck that another request has claimed
REFRESH_TOKEN = "refresh token"  # noqa: S105  the purpose of an encryption key


class Membership:
    """Rechecks the groups of signed-in people with the provider. Each method may raise StoreUnavailable."""

    def __init__(self, clock: Clock, store: Store, providers: Providers) -> None:
        self._clock = clock
        self._store = store
        self._providers = providers

    def caller(self, key: str) -> Caller:
        """The person behind a sign-in, rechecked if that is due. Raises SignInEnded."""
        problem = ""
        for _ in range(WAITS):
            now, sign_in, caller = self._store.read(lambda tx: self._read(tx, key))
            if sign_in is None:
                raise SignInEnded(problem or "Your sign-in has ended")
            if _is_due(sign_in, now) and not problem:
                problem = self._recheck(key)
            elif caller is not None:
                return caller
            elif _is_current(sign_in, now):
                raise SignInEnded("None of your groups has access any more")
            elif problem or sign_in.claimed_until <= now or sign_in.recheck_failed:
                break
            else:
                self._clock.wait(Event(), WAIT_S)
        raise SignInEnded(problem or "Your group membership must be confirmed again")

    def recheck_voters(self) -> None:
        """Call the provider to recheck the sign-ins that votes depend on."""

        def due(tx: Tx) -> list[str]:
            voters = {vote.by for _, vote in _sign_in_votes(tx)}
            return [key for key, each in self._sign_ins_of(tx, voters) if _is_due(each, tx.now())]

        for key in self._store.read(due):
            self._recheck(key)

    def withdraw_unconfirmed_votes(self) -> None:
        """Withdraw each vote that its voter could not cast now, without calling the provider."""

        def write(tx: Tx) -> None:
            tx.lock_admission(exclusive=True)
            for approval, voter in self._unconfirmed_votes(tx):
                why = "the identity provider no longer confirms the voter's access"
                withdraw_votes(tx, approval, [voter], why, "plane")

        if self._store.read(self._unconfirmed_votes):
            self._store.transact("withdraw_votes", write)

    def sign_out(self, key: str) -> None:
        """Delete a sign-in with its refresh token, or keep it for as long as its person's votes need rechecking."""

        def write(tx: Tx) -> None:
            tx.lock_admission(exclusive=True)
            row, (_, sign_in, _) = tx.console_sessions.get(key), self._read(tx, key)
            person = None if sign_in is None else self._person(tx, sign_in)
            ends = [approval.expires_at for approval, vote in _sign_in_votes(tx) if vote.by == person]
            if row is not None and ends:
                tx.console_sessions.update(replace(row, ends_at=min(row.ends_at, max(ends))))
            else:
                tx.console_sessions.delete(key)

        self._store.transact("sign_out", write)

    def _read(self, tx: Tx, key: str) -> tuple[Micros, SignIn | None, Caller | None]:
        row, now = tx.console_sessions.get(key), tx.now()
        sign_in = None if row is None else self._live(row, now)
        return now, sign_in, None if sign_in is None else self._confirmed_caller(tx, sign_in)

    def _live(self, row: ConsoleSession, now: Micros) -> SignIn | None:
        spec, sign_in = self._providers.file.current().provider, row.sign_in
        if spec is None or sign_in is None or row.ends_at <= now:
            return None
        return sign_in if (sign_in.issuer, sign_in.client_id) == (spec.issuer, spec.client_id) else None

    def _person(self, tx: Tx, sign_in: SignIn) -> str:
        return person_of(tx, self._providers.file.current(), sign_in.subject, sign_in.login)

    def _confirmed_caller(self, tx: Tx, sign_in: SignIn) -> Caller | None:
        access = self._providers.file.current().access_of(sign_in.groups)
        if not access.roles or not _is_current(sign_in, tx.now()):
            return None
        person = self._person(tx, sign_in)
        token, aliases = SIGN_IN_PREFIX + person, self._providers.file.current().aliases_of(person, sign_in.login)
        return Caller(person=person, token=token, roles=access.roles, teams=access.teams, aliases=aliases)

    def _sign_ins_of(self, tx: Tx, people: set[str]) -> Iterator[tuple[str, SignIn]]:
        for row in tx.console_sessions.active() if people else ():
            if (sign_in := self._live(row, tx.now())) is not None and self._person(tx, sign_in) in people:
                yield row.digest, sign_in

    def _unconfirmed_votes(self, tx: Tx) -> list[tuple[ActionApproval, str]]:
        votes = _sign_in_votes(tx)
        sign_ins = self._sign_ins_of(tx, {vote.by for _, vote in votes})
        callers = [caller for _, sign_in in sign_ins if (caller := self._confirmed_caller(tx, sign_in)) is not None]
        return [
            (approval, vote.by)
            for approval, vote in votes
            if not any(_could_cast(caller, approval, vote) for caller in callers)
        ]

    def _recheck(self, key: str) -> str:
        """Ask the provider for the groups, unless another request does. Return what went wrong, or ""."""
        if (sign_in := self._store.transact("recheck_claim", lambda tx: self._claim_recheck(tx, key))) is None:
            return ""
        started, problem = sign_in.claimed_until - CLAIM_S * SECOND, ""
        try:
            spec = self._providers.spec()
            if (token := self._providers.decrypt(spec, REFRESH_TOKEN, sign_in.refresh_token)) is None:
                raise SignInRefused("the client secret has changed")
            client = self._providers.client(spec)
            with_scope = False
            while True:  # at most twice
                grant = client.refresh(token.decode(), sign_in.subject, with_scope=with_scope)
                if grant.refresh_token:  # kept even if the next call fails, since the old one may be spent
                    token = grant.refresh_token.encode()
                    sign_in = replace(sign_in, refresh_token=self._providers.encrypt(spec, REFRESH_TOKEN, token))
                claims = GrantClaims(client, spec, grant, sign_in.subject)
                if with_scope or claims.has_groups():
                    break
                with_scope = True
            groups = claims.current_groups(were_in_userinfo=sign_in.groups_in_userinfo)
            mapped = tuple(each for each in groups if each in self._providers.file.current().groups)
            if not mapped:
                hint = "" if claims.has_groups() else f"; the refresh brought no {spec.groups_claim} claim"
                raise SignInRefused(f"none of the account's groups has access{hint}")
            listed = sign_in.groups_in_userinfo or claims.groups_in_userinfo()
            sign_in = replace(sign_in, groups=mapped, confirmed_at=started, claimed_until=0, groups_in_userinfo=listed)
        except SignInRefused as error:
            self._end_sign_in(key, sign_in, error.message)
            return f"Your sign-in has ended: {error.message}"
        except Retryable as error:
            log.warning("group membership cannot be rechecked", login=sign_in.login, reason=error.message)
            sign_in = replace(sign_in, recheck_failed=True)
            problem = f"Your group membership cannot be confirmed: {error.message}"
        self._store.transact("recheck", lambda tx: _save(tx, key, sign_in))
        return problem

    def _claim_recheck(self, tx: Tx, key: str) -> SignIn | None:
        tx.lock_admission(exclusive=True)
        now, sign_in, _ = self._read(tx, key)
        if sign_in is None or not _is_due(sign_in, now):
            return None
        claimed = replace(sign_in, claimed_until=now + CLAIM_S * SECOND, recheck_failed=False)
        _save(tx, key, claimed)
        return claimed

    def _end_sign_in(self, key: str, sign_in: SignIn, reason: str) -> None:
        def write(tx: Tx) -> None:
            person = self._person(tx, sign_in)
            tx.console_sessions.delete(key)
            summary = f"a sign-in of {person} has ended: {reason}"
            tx.journal.write(topic="token", actor="plane", subject=SIGN_IN_PREFIX + person, summary=summary)

        self._store.transact("sign_in_end", write)


def _is_current(sign_in: SignIn, now: Micros) -> bool:
    return now - sign_in.confirmed_at < VALID_S * SECOND


def _is_due(sign_in: SignIn, now: Micros) -> bool:
    return bool(sign_in.refresh_token) and now >= max(sign_in.confirmed_at + RECHECK_S * SECOND, sign_in.claimed_until)


def _save(tx: Tx, key: str, sign_in: SignIn) -> None:
    tx.lock_admission(exclusive=True)
    if (row := tx.console_sessions.get(key)) is not None:
        tx.console_sessions.update(replace(row, sign_in=sign_in))


def _sign_in_votes(tx: Tx) -> Sequence[tuple[ActionApproval, Vote]]:
    """The votes on open approvals that were cast through a sign-in."""
    return [
        (approval, vote)
        for approval in tx.approvals.in_state(*OPEN_APPROVALS)
        for vote, token in zip(approval.votes, approval.vote_tokens, strict=True)
        if token == SIGN_IN_PREFIX + vote.by
    ]


def _could_cast(caller: Caller, approval: ActionApproval, vote: Vote) -> bool:
    teams = set(caller.teams).intersection(vote.teams)  # the gate counts the vote by the teams that it recorded
    return (
        caller.person == vote.by
        and caller.may(Role.APPROVER, approval.request.group)
        and all(vote_problem(part, vote.teams) or not vote_problem(part, teams) for part in approval.needed.parts)
    )
