"""Bootstraps the first admin token, from the settings or by generating one.

A configured token is always made valid; when its file changes, it replaces the previous one. A token is generated only
if there is no valid admin token, or for a host that joins a fleet.
"""

from fleetwarden.app.auth.identity import Role, secret_digest
from fleetwarden.app.auth.rotation import FROM_SETTINGS, live_admins
from fleetwarden.app.auth.suspension import confirm, suspended
from fleetwarden.app.settings import Settings
from fleetwarden.app.settings.rotating_secrets import AdminTokenFile
from fleetwarden.app.settings.validators import long_enough
from fleetwarden.ports.stores import Store, Tx


def first_admin_token(store: Store, settings: Settings, secret: str, *, host: str = "") -> str | None:
    """Create the first admin token, and return its secret if one was created now, else None.

    A configured secret is always made valid.  Otherwise `secret` is used only if there is no valid admin token, or
    if `host` has never had a token of its own, so that the CLI works on each host.
    """
    configured = settings.fleet_admin_token
    if configured is not None:
        return _make(store, configured.get_secret_value(), given=True)
    return _make(store, secret, given=False, host=host)


def _make(store: Store, wanted: str, *, given: bool, host: str = "") -> str | None:
    """Create the token. If `given` by the settings, do so unconditionally and revoke its predecessor."""

    def run(tx: Tx) -> str | None:
        tx.lock_admission(exclusive=True)  # planes may start together
        known = tx.tokens.by_digest(secret_digest(wanted))
        if known is not None:
            confirm(tx, [known.secret_digest] if given else [])
            return None
        name, tokens = FROM_SETTINGS if given else "admin", tx.tokens.all()
        live = [token for token in tokens if token.revoked_at is None]
        if not given and live_admins(tx):
            name = f"admin.{host}"
            if not host or any(token.name == name for token in tokens):
                return None
        elif not given and any(token.name == name and token.secret_digest in suspended(tx) for token in live):
            name = "admin-local"  # the suspended one may yet be confirmed
        if any(token.name == name for token in live):
            tx.tokens.revoke(name)
        tx.tokens.add(name=name, secret_digest=secret_digest(wanted), roles=(Role.ADMIN.value,), person="admin")
        tx.journal.write(
            topic="token", actor="plane", subject=name, severity="warning", summary=f"created the token {name}"
        )
        return wanted

    return store.transact("first_admin_token", run)


def watched(store: Store, settings: Settings) -> AdminTokenFile | None:
    """Return a watcher for the admin token file, if one is configured."""
    file, first = settings.fleet_admin_token_file, settings.fleet_admin_token
    if file is None or first is None:
        return None
    return AdminTokenFile(file, first.get_secret_value(), lambda secret: _make(store, long_enough(secret), given=True))
