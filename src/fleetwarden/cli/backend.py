"""Backends for lists, freezes, recovery and tokens: a running plane, or the store itself when none runs.

Both return the same JSON. Direct store access is authorised by access to the data folder instead of a token, and is
never used while a plane holds the store.
"""

import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from datetime import datetime
from typing import Any, NamedTuple, Protocol, cast

from fleetwarden.cli.client import PlaneClient, quoted
from fleetwarden.domain.errors import Retryable
from fleetwarden.domain.wall_time import from_wall, to_wall
from fleetwarden.wording.times import instant_of
lazy from fleetwarden.app.actions.suggestion_report import suggestion_report
lazy from fleetwarden.app.auth.identity import Unauthenticated, authenticate, local_admin
lazy from fleetwarden.app.offline import Offline
lazy from fleetwarden.domain.errors import Misconfigured
lazy from fleetwarden.domain.identifiers import instant
lazy from fleetwarden.ports.stores import Page

Item = dict[str, Any]
POLL_S = 0.25


class PolicyInForce(NamedTuple):
    """The text of a policy file, and the teams that own a service."""

    name: str
    text: str
    owners: set[str]


class Backend(Protocol):
    """Operations available on both backends. They raise domain errors."""

    def now(self) -> datetime | None:
        """Return the backend's time at its last response, or None."""

    def page(self, topic: str, filters: Mapping[str, object]) -> Item:
        """Return one page of a topic, as `{items, next}`.

        The filters are target, kind, state, since (RFC 3339), limit and cursor.
        """

    def show(self, topic: str, name: str) -> Item: ...

    def ledger_page(self, cursor: str | None) -> Item:
        """Return one page of the sealed ledger's export, as `{items, next}`. No cursor means the first page."""

    def ledger_text(self, digest: str) -> Item:
        """Return a configuration snapshot."""

    def policy_in_force(self) -> PolicyInForce:
        """Return the running plane's policy, or else the last one that a plane has used."""

    def suggestions(self, progress: Callable[[float], None]) -> Item:
        """Analyse the ledger for policy suggestions. `progress` gets 0 to 1."""

    def freeze_status(self) -> Item: ...

    def freeze(self, *, reason: str, for_s: float | None, scope: str, value: str) -> Item:
        """Freeze a scope: all, group, kind or service. `value` names which ("" for all)."""

    def thaw(self, *, reason: str, scope: str, value: str, freeze_id: str = "") -> Item:
        """Lift one freeze by its id, or the caller's own of a scope (`all` is the fleet), or else every freeze."""

    def unknown(self) -> Item:
        """Actions whose outcome is unknown, as a list."""

    def settle(self, action: str, *, outcome: str, reason: str) -> Item: ...

    def create_token(
        self, *, name: str, roles: tuple[str, ...], person: str, for_s: float | None, teams: tuple[str, ...]
    ) -> Item: ...

    def rotate_token(self, name: str, *, overlap_s: float, for_s: float | None) -> Item: ...

    def revoke_token(self, name: str) -> Item: ...

    def confirm_tokens(self, names: list[str] | None) -> Item: ...

    def tokens(self) -> Item: ...


class RemoteBackend:
    """A backend that calls a running plane over HTTP."""

    def __init__(self, client: PlaneClient) -> None:
        self._client = client
        self._now: datetime | None = None

    def now(self) -> datetime | None:
        return self._now

    def _get(self, path: str, query: Mapping[str, object] | None = None) -> Item:
        response = self._client.ask("GET", path, query=query)
        self._now = response.at
        return cast("Item", response.body)

    def _post(self, path: str, body: Mapping[str, object]) -> Item:
        response = self._client.ask("POST", path, body=body)
        self._now = response.at
        return cast("Item", response.body)

    def page(self, topic: str, filters: Mapping[str, object]) -> Item:
        return self._get(f"/{topic}", filters)

    def show(self, topic: str, name: str) -> Item:
        return self._get(f"/{topic}/{quoted(name)}")

    def ledger_page(self, cursor: str | None) -> Item:
        return self._get("/ledger/export", {"cursor": cursor})

    def ledger_text(self, digest: str) -> Item:
        return self._get(f"/ledger/texts/{quoted(digest)}")

    def policy_in_force(self) -> PolicyInForce:
        kept = self.ledger_text(self._get("/policy")["digest"])
        return PolicyInForce(
            kept["name"], kept["body"], {each["owner"] or "" for each in self._get("/services")["items"]}
        )

    def suggestions(self, progress: Callable[[float], None]) -> Item:
        state = self._post("/policy/suggestions", {})
        while state["running"] or not (state["report"] or state["error"]):
            progress(state["progress"])
            threading.Event().wait(POLL_S)
            state = self._get("/policy/suggestions")
        if state["error"]:
            raise Retryable(f"no suggestions: {state['error']}")
        progress(1.0)
        return cast("Item", state["report"])

    def freeze_status(self) -> Item:
        return self._get("/freeze")

    def freeze(self, *, reason: str, for_s: float | None, scope: str, value: str) -> Item:
        return self._post("/freeze", {"on": True, "reason": reason, "for_s": for_s, **_named(scope, value)})

    def thaw(self, *, reason: str, scope: str, value: str, freeze_id: str = "") -> Item:
        if freeze_id:
            return self._post("/freeze", {"on": False, "reason": reason, "id": freeze_id})
        which = _named(scope, value) if scope else {"all": True}
        return self._post("/freeze", {"on": False, "reason": reason, **which})

    def unknown(self) -> Item:
        return self._get("/recover")

    def settle(self, action: str, *, outcome: str, reason: str) -> Item:
        return self._post(f"/recover/{quoted(action)}", {"as": outcome, "reason": reason})

    def create_token(
        self, *, name: str, roles: tuple[str, ...], person: str, for_s: float | None, teams: tuple[str, ...]
    ) -> Item:
        wanted = {"name": name, "roles": list(roles), "person": person or None, "for_s": for_s, "teams": list(teams)}
        return self._post("/tokens", wanted)

    def rotate_token(self, name: str, *, overlap_s: float, for_s: float | None) -> Item:
        return self._post(f"/tokens/{quoted(name)}/rotate", {"overlap_s": overlap_s, "for_s": for_s})

    def revoke_token(self, name: str) -> Item:
        return cast("Item", self._client.delete(f"/tokens/{quoted(name)}"))

    def confirm_tokens(self, names: list[str] | None) -> Item:
        return self._post("/token-confirmations", {"names": names})

    def tokens(self) -> Item:
        return self._get("/tokens")


class LocalBackend:
    """A backend that opens the store directly. `offline` is an `app.offline.Offline`."""

    def __init__(self, offline: Any) -> None:
        self._lists, self._administration = offline.lists, offline.administration
        self._incidents, self._updates = offline.incidents, offline.updates
        self._store, self._configuration = offline.store, offline.configuration
        self._ledger, self._last_policy = offline.ledger, offline.last_policy
        self._caller = local_admin()

    def knows(self, secret: str | None) -> bool:
        """Whether a token is valid."""
        try:
            return secret is not None and bool(authenticate(self._store, secret))
        except Unauthenticated:
            return False

    def now(self) -> datetime | None:
        return instant_of(to_wall(self._store.read(lambda tx: tx.now())))

    def page(self, topic: str, filters: Mapping[str, object]) -> Item:
        given: dict[str, Any] = {name: value for name, value in filters.items() if value is not None}
        if "since" in given:
            given["since"] = from_wall(instant(datetime.fromisoformat(str(given["since"]))))
        if "cursor" in given:
            given["before"] = int(given.pop("cursor"))
        if topic == "updates":
            return dict(self._updates.list(self._caller))
        if topic == "incidents":
            return dict(self._incidents.page(self._caller, Page(**given)))
        return dict(self._lists.page(self._caller, topic, Page(**given)))

    def show(self, topic: str, name: str) -> Item:
        if topic == "incidents":
            return dict(self._incidents.show(self._caller, name))
        return dict(self._lists.show(self._caller, topic, name))

    def policy_in_force(self) -> PolicyInForce:
        owners = {service.owner for service in self._configuration.current().last_good_fleet.services.values()}
        name, text = self._last_policy()
        return PolicyInForce(name, text, owners)

    def suggestions(self, progress: Callable[[float], None]) -> Item:
        configuration = self._configuration.current()
        if problems := configuration.policy_problems or configuration.last_good_fleet.error:
            raise Misconfigured(
                f"no suggestions: {problems if isinstance(problems, str) else problems[0]}", hint="fleetwarden validate"
            )
        return dict(suggestion_report(self._store, configuration, progress))

    def ledger_page(self, cursor: str | None) -> Item:
        return dict(self._ledger.page(self._caller, cursor))

    def ledger_text(self, digest: str) -> Item:
        return dict(self._ledger.text(self._caller, digest))

    def freeze_status(self) -> Item:
        return dict(self._administration.freeze_status(self._caller))

    def freeze(self, *, reason: str, for_s: float | None, scope: str, value: str) -> Item:
        frozen = self._administration.freeze(self._caller, reason=reason, for_s=for_s, scope=scope, value=value)
        return dict(frozen)

    def thaw(self, *, reason: str, scope: str, value: str, freeze_id: str = "") -> Item:
        return dict(
            self._administration.thaw(self._caller, reason=reason, scope=scope, value=value, freeze_id=freeze_id)
        )

    def unknown(self) -> Item:
        return dict(self._administration.unknown(self._caller))

    def settle(self, action: str, *, outcome: str, reason: str) -> Item:
        return dict(self._administration.settle(self._caller, action, outcome=outcome, reason=reason))

    def create_token(
        self, *, name: str, roles: tuple[str, ...], person: str, for_s: float | None, teams: tuple[str, ...]
    ) -> Item:
        token = self._administration.create_token(
            self._caller, name=name, roles=roles, person=person, for_s=for_s, teams=teams
        )
        return dict(token)

    def rotate_token(self, name: str, *, overlap_s: float, for_s: float | None) -> Item:
        token = self._administration.rotate_token(self._caller, name, overlap_s=overlap_s, for_s=for_s)
        return dict(token)

    def revoke_token(self, name: str) -> Item:
        return dict(self._administration.revoke_token(self._caller, name))

    def confirm_tokens(self, names: list[str] | None) -> Item:
        return dict(self._administration.confirm_tokens(self._caller, names))

    def tokens(self) -> Item:
        return dict(self._administration.tokens(self._caller))


def _named(scope: str, value: str) -> Item:
    return {scope: value} if value else {}


@contextmanager
def opened(settings: Any) -> Iterator[LocalBackend]:
    """Open a stopped plane's store for the duration of the block. Raises Misconfigured if a plane holds it."""
    offline = Offline(settings)
    try:
        yield LocalBackend(offline)
    finally:
        offline.close()
