"""List updates and ask for a check. Needs only a store."""

from collections import defaultdict
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import NamedTuple

from fleetwarden.app.auth.identity import Caller, Role, require, require_somewhere
from fleetwarden.app.responses import updates as responses
from fleetwarden.controllers.state.names import updates_of, version_names
from fleetwarden.controllers.state.update_holds import hold_of_quarantine, holds_by_service
from fleetwarden.controllers.updates.controller import REQUESTED_AT
from fleetwarden.domain.identifiers import rfc3339, show_id
from fleetwarden.domain.releases.names import Names
from fleetwarden.domain.updates.changes import available_change, recent_deploys, version_change
from fleetwarden.domain.updates.holds import Hold, HoldCause, applying
from fleetwarden.domain.updates.model import Repository, Update, UpdateState
from fleetwarden.ports.stores import Store, Tx

PROBLEMS_SHOWN = 5
RECENT_SHOWN = 20
_ORDER = {state: place for place, state in enumerate(UpdateState)}


class UpdateStates(NamedTuple):
    """The update state of all services that follow a registry.

    `updates` lists first the services that need attention, and `checked_at` is the time of the latest poll.
    """

    updates: Sequence[Update]
    paused: Collection[str]
    checked_at: str | None
    checking: bool


class UpdateOperations:
    """Lists updates and requests checks. Each method may raise Forbidden or StoreUnavailable. `wake` starts a pass."""

    def __init__(self, store: Store, wake: Callable[[], None] = lambda: None) -> None:
        self._store, self._wake = store, wake

    def list(self, caller: Caller) -> responses.Updates:
        """List the services that follow a registry, and the recent updates. Services that need attention come first."""
        require(caller, Role.VIEWER)
        return self._store.read(_updates_response)

    def of(self, caller: Caller, services: Collection[str]) -> Mapping[str, responses.Update]:
        """Return the update status of each of these services that follows a registry.

        The cost does not grow with the fleet.
        """
        require(caller, Role.VIEWER)

        def read(tx: Tx) -> Mapping[str, responses.Update]:
            stored = updates_of(tx, services)
            return {
                each["service"]: each
                for each in _update_views(tx, [stored[name] for name in services if name in stored])
            }

        return self._store.read(read) if services else {}

    def states(self, caller: Caller) -> UpdateStates:
        """The stored state of every follower, without the names and holds that cost further reads."""
        require(caller, Role.VIEWER)

        def read(tx: Tx) -> UpdateStates:
            updates = _sorted(tx)
            repositories = _followed_repositories(tx, updates)
            paused = {hold.service for hold in tx.updates.holds() if hold.cause is HoldCause.PAUSED}
            checked_at = max((each.checked_at for each in repositories if each is not None), default=None)
            return UpdateStates(updates, paused, rfc3339(checked_at), _is_checking(tx, repositories))

        return self._store.read(read)

    def check(self, caller: Caller) -> responses.Updates:
        """Poll every repository now, except where a registry has asked to wait."""
        require_somewhere(caller, Role.OPERATOR)

        def write(tx: Tx) -> responses.Updates:
            tx.facts.put(REQUESTED_AT, tx.now())
            tx.after_commit(self._wake)
            return _updates_response(tx)

        return self._store.transact("updates_check", write)

    def problems(self) -> Sequence[str]:
        """Return the warning lines about updates for `status`."""
        return self._store.read(update_problems)


def update_problems(tx: Tx) -> Sequence[str]:
    """One line for each reason why services get no updates."""
    services: dict[str, list[str]] = defaultdict(list)
    for name, update in sorted(tx.updates.all().items()):
        if update.state is UpdateState.ERROR and not update.mislabelled:  # which the registry warns of
            services[update.reason].append(name)
    lines = [
        f"no updates for {names[0]}{f' and {len(names) - 1} more' if names[1:] else ''}: {reason}"
        for reason, names in services.items()
    ]
    more = len(lines) - PROBLEMS_SHOWN
    return lines[:PROBLEMS_SHOWN] + ([f"and {more} more problems with updates: fleetwarden updates"] * (more > 0))


def _updates_response(tx: Tx) -> responses.Updates:
    updates = _sorted(tx)
    return {
        "items": _update_views(tx, updates),
        "recent": _recent_updates(tx, {each.service: each for each in updates}) if updates else [],
        "checking": _is_checking(tx, _followed_repositories(tx, updates)),
    }


def _sorted(tx: Tx) -> list[Update]:
    return sorted(tx.updates.all().values(), key=lambda each: (_ORDER[each.state], each.service))


def _followed_repositories(tx: Tx, updates: Sequence[Update]) -> list[Repository | None]:
    """Return the repositories that these services follow, with None for each that is not polled yet."""
    repositories = tx.updates.repositories()
    return [repositories.get(name) for name in {each.repository for each in updates} - {""}]


def _is_checking(tx: Tx, followed: Sequence[Repository | None]) -> bool:
    requested_at = int(tx.facts.get(REQUESTED_AT) or 0)
    return any(each is None or (each.checked_at < requested_at and not each.throttled) for each in followed)


def _update_views(tx: Tx, updates: Sequence[Update]) -> list[responses.Update]:
    if not updates:
        return []
    repositories, requested_at = tx.updates.repositories(), int(tx.facts.get(REQUESTED_AT) or 0)
    names = version_names(tx, [each.service for each in updates], present=True)
    stored, now = holds_by_service(tx), tx.now()
    for row in tx.quarantines.active():
        stored.setdefault(row.service, []).append(hold_of_quarantine(row))
    holds = {each.service: applying(stored.get(each.service, ()), each, now, requested_at) for each in updates}
    return [
        _update_view(each, repositories.get(each.repository), names.get(each.service, {}), holds[each.service])
        for each in updates
    ]


def _recent_updates(tx: Tx, updates: Mapping[str, Update]) -> list[responses.RecentUpdate]:
    recent: list[responses.RecentUpdate] = []
    for history, release, result in recent_deploys(tx.releases.these(list(updates)).values(), RECENT_SHOWN):
        change = version_change(history, release, updates[history.service])
        recent.append(
            {
                "service": history.service,
                "at": rfc3339(release.at),
                "before": change.before,
                "after": change.after,
                "outcome": result,
                "notes": change.notes,
                "action_id": None if release.action_seq is None else show_id("X", release.action_seq),
            }
        )
    return recent


def _update_view(
    update: Update, repository: Repository | None, names: Names, holds: Sequence[Hold]
) -> responses.Update:
    return {
        "service": update.service,
        "group": update.group,
        "track": update.track,
        "state": update.state,
        "running": update.running,
        "available": update.available,
        "version_label": update.version_label,
        "source_label": update.source_label,
        "first_seen_at": rfc3339(update.seen_at),
        "checked_at": None if repository is None else rfc3339(repository.checked_at),
        "reason": update.reason,
        "until": rfc3339(update.until),
        "approval": update.approval or None,
        "command": update.command,
        "verb": update.verb,
        "version_names": {each: names[each] for each in (update.running, update.available) if each in names},
        "notes": available_change(update, names or update.labels).notes,
        "choice": update.choice,
        "paused_by": next((each.author for each in holds if each.cause is HoldCause.PAUSED), None),
        "holds": list(map(_hold_view, holds)),
    }


def _hold_view(hold: Hold) -> responses.UpdateHold:
    return {
        "cause": hold.cause,
        "version": hold.version,
        "digest": hold.digest,
        "author": hold.author or None,
        "reason": hold.reason,
        "since": rfc3339(hold.at),
        "until": rfc3339(hold.until),
    }
