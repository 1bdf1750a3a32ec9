"""List updates and ask for a check. Needs only a store."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence

from fleetwarden.app.auth.identity import Caller, Role, require, require_somewhere
from fleetwarden.app.responses import updates as responses
from fleetwarden.controllers.state.names import version_names
from fleetwarden.controllers.state.update_choices import all_choices
from fleetwarden.controllers.updates.controller import REQUESTED_AT
from fleetwarden.domain.identifiers import rfc3339, show_id
from fleetwarden.domain.rollouts.names import Names
from fleetwarden.domain.updates.changes import available_change, recent_deploys, version_change
from fleetwarden.domain.updates.model import Repository, Update, UpdateState
from fleetwarden.ports.stores import Store, Tx

__all__ = ["UpdateOperations", "update_problems"]

PROBLEMS_SHOWN = 5
RECENT_SHOWN = 20
_ORDER = {state: place for place, state in enumerate(UpdateState)}


class UpdateOperations:
    """Each raises Forbidden or StoreUnavailable. `wake` starts a pass."""

    def __init__(self, store: Store, wake: Callable[[], None] = lambda: None) -> None:
        self._store, self._wake = store, wake

    def list(self, caller: Caller, *, named: bool = True) -> responses.Updates:
        """Every service that follows a registry, those that need attention first.

        With `named`, it has short names and the recent updates, which cost a read of each history.
        """
        require(caller, Role.VIEWER)
        return self._store.read(lambda tx: _listed(tx, named=named))

    def check(self, caller: Caller) -> responses.Updates:
        """Poll every repository now, except where a registry has asked to wait."""
        require_somewhere(caller, Role.OPERATOR)

        def write(tx: Tx) -> responses.Updates:
            tx.facts.put(REQUESTED_AT, tx.now())
            tx.after_commit(self._wake)
            return _listed(tx)

        return self._store.transact("updates_check", write)

    def problems(self) -> Sequence[str]:
        """The lines of `status`."""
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


def _listed(tx: Tx, *, named: bool = True) -> responses.Updates:
    repositories, requested_at = tx.updates.repositories(), int(tx.facts.get(REQUESTED_AT) or 0)
    updates = sorted(tx.updates.all().values(), key=lambda each: (_ORDER[each.state], each.service))
    followed = [repositories.get(name) for name in {each.repository for each in updates} - {""}]
    names = version_names(tx, [each.service for each in updates if named], present=True)
    paused = {name: each.paused_by for name, each in all_choices(tx).items()}
    return {
        "items": [
            _item(each, repositories.get(each.repository), names.get(each.service, {}), paused.get(each.service, ""))
            for each in updates
        ],
        "recent": _recent(tx, {each.service: each for each in updates}) if named and updates else [],
        "checking": any(each is None or (each.checked_at < requested_at and not each.throttled) for each in followed),
    }


def _recent(tx: Tx, updates: Mapping[str, Update]) -> list[responses.RecentUpdate]:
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


def _item(update: Update, repository: Repository | None, names: Names, paused_by: str) -> responses.Update:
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
        "version_names": {each: names[each] for each in (update.running, update.available) if each in names},
        "notes": available_change(update, names or update.labels).notes,
        "choice": update.choice,
        "paused_by": paused_by or None,
    }
