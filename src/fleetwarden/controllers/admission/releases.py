"""Notice a release that another tool has made, such as Helm or `docker compose up`, and start its watch."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from functools import partial

from msgspec.structs import replace

from fleetwarden.controllers.admission.drift import BATCH_MAX, is_settled
from fleetwarden.controllers.admission.gate import withdraw
from fleetwarden.controllers.state.watch_start import GRACE_S, open_watch
from fleetwarden.domain.actions import Kind, LeaseFence, OutboxRecord, Outcome, Source
from fleetwarden.domain.fleet import Fleet, ObservedService
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.domain.lifecycles import ApprovalState
from fleetwarden.domain.notifications.kinds import NoticeKind
from fleetwarden.domain.rollouts.releases import EXTERNAL, Releases, observed_in
from fleetwarden.domain.rollouts.versions import ROLLOUTS
from fleetwarden.domain.rollouts.watch import OnFail
from fleetwarden.ports.stores import Store, Tx
from fleetwarden.ports.watches import WatchDraft

__all__ = ["ReleaseDetector", "expect_release"]


class ReleaseDetector:
    """`window_s` is the default duration of a watch."""

    def __init__(self, store: Store, *, window_s: float) -> None:
        self._store = store
        self._window_s = window_s

    def run(self, fleet: Fleet, seen: Mapping[str, ObservedService], fence: LeaseFence) -> None:
        """Raises Fenced or StoreUnavailable."""
        adopted = [
            each for name, each in seen.items() if name in fleet.services and fleet.services[name].capabilities.adopts
        ]
        due = self._store.read(lambda tx: [observed for observed, _, _ in _changes(tx, adopted)]) if adopted else []
        for first in range(0, len(due), BATCH_MAX):
            self._store.transact("releases", partial(self._record, due[first : first + BATCH_MAX], fence))

    def _record(self, due: Sequence[ObservedService], fence: LeaseFence, tx: Tx) -> None:
        tx.lock_admission(exclusive=True)
        tx.leases.check(fence)
        for observed, before, after in _changes(tx, due):
            tx.releases.put(after)
            if after.external and after.current != before.current:
                self._watch(tx, observed, before, after)

    def _watch(self, tx: Tx, observed: ObservedService, before: Releases, after: Releases) -> None:
        assert before.current is not None
        assert after.current is not None
        name, old, new = observed.name, before.current.version, after.current.version
        draft = WatchDraft(
            service=name,
            action_seq=None,
            kind=Kind.DEPLOY,
            source=EXTERNAL,
            version=new,
            definition=after.current.definition,
            from_version=old,
            changes_version=True,
            on_fail=OnFail.ROLLBACK,
            grace_until=tx.now() + int(min(GRACE_S, self._window_s / 2) * SECOND),
            deadline=tx.now() + int(self._window_s * SECOND),
        )
        watch = open_watch(tx, draft, tx.watches.running(name))
        for approval in tx.approvals.open_of(name, Kind.ROLLBACK):
            if approval.status is ApprovalState.PENDING and approval.request.source == Source.DEPLOY_WATCH:
                withdraw(tx, approval, f"another tool has released {name} since ({watch.id})", None)
        change = "a changed image or configuration" if old == new else f"{new} in place of {old}"
        undoes = before.own and (after.fails_again or after.current in before.ready)
        consequence = "; that undoes the plane's last change, so update the file that it came from" if undoes else ""
        tx.journal.write(
            topic="notice",
            actor=observed.version_writer or "another tool",
            subject=name,
            severity="warning" if undoes else "info",
            summary=f"{name} was released outside fleetwarden with {change}, and is watched{consequence} ({watch.id})",
            detail={**NoticeKind.ROLLOUT.detail(), "watch": watch.id},
        )


def _changes(tx: Tx, seen: Sequence[ObservedService]) -> Iterator[tuple[ObservedService, Releases, Releases]]:
    stored = tx.releases.all(None if len(seen) > BATCH_MAX else [observed.name for observed in seen])
    for observed in seen:
        before = stored.get(observed.name) or Releases(service=observed.name)
        if (after := observed_in(before, observed)) is not before and is_settled(tx, observed.name):
            yield observed, before, after


def expect_release(tx: Tx, record: OutboxRecord, outcome: Outcome) -> None:
    """Note that the next revision is the plane's own, in the transaction that ends its action."""
    request = record.request
    if request.kind in ROLLOUTS and not request.dry_run and (outcome.ok or outcome.code == "partial"):
        version = str(request.params.get("version") or request.params.get("image") or "")
        tx.releases.put(replace(tx.releases.of(request.target), expected=version, at=tx.now()))
