"""Token rotation with an optional overlap period.

The new secret is valid immediately. During the overlap the old one is named `NAME.old`, so it can be listed and revoked
early. A token has at most two valid secrets.
"""

from collections.abc import Sequence

from fleetwarden.app import serializers
from fleetwarden.app.auth.identity import Caller, Role, new_secret, require, secret_digest
from fleetwarden.app.auth.suspension import suspended
from fleetwarden.domain.errors import Conflict, Misconfigured, NotFound
from fleetwarden.domain.identifiers import SECOND, JsonValue, Micros, rfc3339
from fleetwarden.domain.policy.rules import OLD_SECRET
from fleetwarden.ports.stores import Store, StoredToken, Tx

OVERLAP_MAX_S = 30 * 86_400
OLD = OLD_SECRET
FROM_SETTINGS = "admin-env"
NAME_MAX = 63


def live_admins(tx: Tx) -> list[StoredToken]:
    """Return the admin tokens that are not revoked, expired or suspended."""
    admins = (token for token in tx.tokens.all() if _is_valid(token, tx.now()) and Role.ADMIN.value in token.roles)
    return [token for token in admins if token.secret_digest not in suspended(tx)]


def overlapping(tokens: Sequence[StoredToken], name: str, now: Micros) -> list[str]:
    """Return the name under which this token's previous secret is still valid, as a list, or []."""
    return [
        token.name
        for token in tokens
        if token.name == name + OLD and token.expires_at is not None and _is_valid(token, now)
    ]


def _is_valid(token: StoredToken, now: Micros) -> bool:
    return token.revoked_at is None and (token.expires_at is None or token.expires_at > now)


def rotate(store: Store, caller: Caller, name: str, *, overlap_s: float, for_s: float | None) -> dict[str, JsonValue]:
    """Rotate a live token and return its new secret, which is shown only once.

    The old secret stays valid for `overlap_s` (0 to 30 days), but never past its own expiry. `for_s` is the new
    secret's lifetime and defaults to the old one's.

    Raises Forbidden, NotFound, Misconfigured or Conflict (an overlap is in progress, or the token is set in settings).
    """
    require(caller, Role.ADMIN)
    if not 0 <= overlap_s <= OVERLAP_MAX_S:
        raise Misconfigured(f"an overlap of {overlap_s} s is out of range", hint="0 seconds to 30 days")
    if for_s is not None and not 1 <= for_s <= 3660 * 86_400:
        raise Misconfigured(f"a token for {for_s} s is out of range", hint="1 second to 10 years")
    if overlap_s and len(name) + len(OLD) > NAME_MAX:
        raise Misconfigured(
            f"{name} is too long a name for an overlapping rotation", hint="use --overlap 0s, or create a new token"
        )
    if name == FROM_SETTINGS:
        raise Conflict(
            f"{name} is the token of FLEET_ADMIN_TOKEN", hint="change it there; a token file is reloaded automatically"
        )
    secret = new_secret()

    def run(tx: Tx) -> dict[str, JsonValue]:
        now = tx.now()
        live = [token for token in tx.tokens.all() if _is_valid(token, now)]
        old = next((token for token in live if token.name == name), None)
        if old is None:
            raise NotFound(f"no valid token is named {name!r}", hint="token list shows all tokens")
        ends = _retire_secret(tx, old, live, now + int(overlap_s * SECOND) if overlap_s else None)
        span = _check_durations(old) if for_s is None else int(for_s * SECOND)
        created = tx.tokens.add(
            name=name,
            secret_digest=secret_digest(secret),
            roles=old.roles,
            person=old.person,
            expires_at=None if span is None else now + span,
            teams=old.teams,
        )
        until = f"; the old one is valid until {rfc3339(ends)}" if ends is not None else "; the old one is revoked"
        tx.journal.write(
            topic="token",
            actor=caller.person,
            subject=name,
            severity="warning",
            summary=f"{caller.person} rotated the token {name}{until}",
        )
        return {**serializers.token(created), "old_expires_at": rfc3339(ends)}

    return {**store.transact("rotate_token", run), "secret": secret}


def _check_durations(old: StoredToken) -> Micros | None:
    return None if old.expires_at is None else old.expires_at - old.created_at


def _retire_secret(tx: Tx, old: StoredToken, live: Sequence[StoredToken], until: Micros | None) -> Micros | None:
    """Revoke the old secret, or rename it for the overlap and return its expiry."""
    if until is None:
        for name in (old.name, *overlapping(live, old.name, tx.now())):
            tx.tokens.revoke(name)
        return None
    aside = old.name + OLD
    if any(token.name == aside for token in live):
        raise Conflict(
            f"{aside} is still valid from an earlier rotation",
            hint=f"fleetwarden token revoke {aside}, then rotate again",
        )
    return tx.tokens.retire(old.name, as_name=aside, until=until).expires_at
