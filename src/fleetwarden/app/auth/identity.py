"""Token authentication and role-based authorisation.

Only digests of secrets are stored, so a copied database grants no access. A token is required even on loopback. Roles
are checked per operation, not per route. `operator` and `approver` can be limited to a group (`approver:web`), which
restricts writes but not reads.
"""

import hashlib
import hmac
import secrets
from collections.abc import Mapping
from enum import StrEnum

from msgspec.structs import replace

from fleetwarden.app.auth.suspension import suspended
from fleetwarden.domain.actions import ActionRequest
from fleetwarden.domain.errors import Misconfigured, Refused
from fleetwarden.domain.identifiers import name_problem
from fleetwarden.domain.policy.authors import Author
from fleetwarden.domain.records import Record
from fleetwarden.ports.stores import Store, StoredToken

SECRET_PREFIX = "fw_"  # noqa: S105  a fixed prefix makes leaked tokens recognisable
LOCAL_ADMIN = "local admin"


class Role(StrEnum):
    VIEWER = "viewer"
    INGEST = "ingest"
    OPERATOR = "operator"
    APPROVER = "approver"
    ADMIN = "admin"


_IMPLIES = {
    Role.ADMIN: frozenset(Role),
    Role.OPERATOR: frozenset({Role.OPERATOR, Role.VIEWER}),
    Role.APPROVER: frozenset({Role.APPROVER, Role.VIEWER}),
    Role.INGEST: frozenset({Role.INGEST}),
    Role.VIEWER: frozenset({Role.VIEWER}),
}


class Unauthenticated(Refused):
    code = "unauthenticated"


class SignInEnded(Unauthenticated):
    """The identity provider no longer confirms a session. The message is a sentence for the sign-in page."""


class Forbidden(Refused):
    code = "forbidden"


LIMITED = frozenset({Role.OPERATOR, Role.APPROVER})  # roles that can be limited to a group


class Caller(Record):
    """An authenticated user or service account. `person` is the identity used in the ledger and for votes.

    `token` names the credential: a stored token, `sso:PERSON` for a sign-in, or `ci:NAME` for a job. `aliases` are
    the logins that are linked to the person, and `run` has the claims of a job's token that identify its run.
    """

    person: str
    token: str
    roles: tuple[str, ...]
    teams: tuple[str, ...] = ()
    aliases: tuple[str, ...] = ()
    run: Mapping[str, str] = {}

    @property
    def author(self) -> Author:
        """The caller as the author of what their commands set off."""
        return Author(person=self.person, token=self.token, teams=self.teams, aliases=self.aliases)

    def attribute(self, request: ActionRequest) -> ActionRequest:
        """Return the request with the caller's token, teams, aliases and run, for rules and the ledger."""
        return replace(request, token=self.token, teams=self.teams, aliases=self.aliases, run=self.run)

    def may(self, role: Role, group: str | None = None) -> bool:
        """Whether the caller has the role: for services of `group`, or (None) for the whole fleet."""
        for own in self.roles:
            name, _, limit = own.partition(":")
            if role in _IMPLIES[Role(name)] and (not limit or role is Role.VIEWER or limit == group):
                return True
        return False

    def may_somewhere(self, role: Role) -> bool:
        """Whether the caller has the role for the whole fleet or for some group of it."""
        return any(self.may(role, own.partition(":")[2]) for own in self.roles)


def require(caller: Caller, role: Role, group: str | None = None) -> None:
    """Raise Forbidden unless the caller has the role: for services of `group`, or (None) for the whole fleet."""
    if not caller.may(role, group):
        roles = ", ".join(caller.roles) or "none"
        where = "" if group is None else f" for group {group}" if group else " for services without a group"
        raise Forbidden(f"this needs the role {role.value}{where}; the token {caller.token!r} has: {roles}")


def require_somewhere(caller: Caller, role: Role) -> None:
    """Raise Forbidden unless the caller has the role for the whole fleet or for some group of it."""
    if not caller.may_somewhere(role):
        require(caller, role)


def new_secret() -> str:
    """A fresh token secret: 256 bits."""
    return SECRET_PREFIX + secrets.token_urlsafe(32)


def secret_digest(secret: str) -> str:
    """Hash a secret for storage. Secrets are long and random, so a plain digest is enough."""
    return "sha256:" + hashlib.sha256(secret.encode()).hexdigest()


def authenticate(store: Store, secret: str) -> Caller:
    """Return the caller that a secret belongs to.  Raises Unauthenticated; StoreUnavailable passes through."""
    return authenticate_digest(store, secret_digest(secret) if secret else "")


def authenticate_digest(store: Store, wanted: str) -> Caller:
    """Authenticate by digest, for callers that must not keep the secret. Raises like `authenticate`."""
    found, unconfirmed = store.read(lambda tx: (tx.tokens.by_digest(wanted), suspended(tx))) if wanted else (None, ())
    if found is None or not hmac.compare_digest(found.secret_digest, wanted):
        raise Unauthenticated(
            "no valid token", hint="send Authorization: Bearer fw_…; the admin token is in the data folder"
        )
    if wanted in unconfirmed:
        raise Unauthenticated(
            "the token is suspended since the store was restored",
            hint=f"an administrator confirms it: fleetwarden token confirm {found.name}",
        )
    return caller_of(found)


def caller_of(token: StoredToken) -> Caller:
    return Caller(person=token.person, token=token.name, roles=token.roles, teams=token.teams)


def local_admin() -> Caller:
    """Return the admin identity for offline commands, authorised by access to the data folder."""
    return Caller(person=LOCAL_ADMIN, token="local", roles=(Role.ADMIN.value,))  # noqa: S106  a label, not a secret


def read_roles(names: tuple[str, ...]) -> tuple[str, ...]:
    """Validate roles such as `viewer` or `approver:web`.  Raises Misconfigured naming the known ones."""
    if not names:
        raise Misconfigured("a token needs a role", hint=f"roles: {', '.join(Role)}")
    for name in names:
        role, colon, group = name.partition(":")
        if role not in {choice.value for choice in Role}:
            raise Misconfigured(f"unknown role {role!r}", hint=f"roles: {', '.join(Role)}")
        if colon and Role(role) not in LIMITED:
            raise Misconfigured(
                f"the role {role} is for the whole fleet and cannot be limited to {group!r}",
                hint=f"{', '.join(sorted(LIMITED))} can: approver:web",
            )
        if colon and (problem := name_problem(group)):
            raise Misconfigured(f"the role {name!r} has an invalid group: {problem}")
    return tuple(dict.fromkeys(names))
