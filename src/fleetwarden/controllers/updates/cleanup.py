"""Move the tags of updates and remove old images, under the decision of each release and on record."""

from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import suppress

from fleetwarden.domain.actions import Kind, Revision, Source
from fleetwarden.domain.errors import Conflict, FleetError, NotFound
from fleetwarden.domain.fleet import Fleet, Mode, Service
from fleetwarden.domain.identifiers import SECOND, Micros, show_id
from fleetwarden.domain.lifecycles import OPEN_RECORDS
from fleetwarden.domain.policy.freezes import covers
from fleetwarden.domain.releases.versions import ROLLOUTS
from fleetwarden.domain.watches.watch import WatchStatus
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.pages import Page
from fleetwarden.ports.stores import Store, Tx
from fleetwarden.ports.updates import ImageChange

CADENCE = "image_cleanup"
TOPIC = "image"
ATTEMPTS_MAX = 3  # of a failing change, until the next watch ends
RETRY_AFTER: Micros = 3_600 * SECOND  # a removal that the engine has refused
EXPIRED_EVERY: Micros = 60 * SECOND
EXPIRY = "no rollback needs it"  # in place of a decision


class ImageCleanup:
    """Moves tags and removes old images after updates.

    `changes` lists the work for a service whose latest release is fully ready, and `expired` that for any live service.
    """

    def __init__(
        self,
        store: Store,
        configuration: ConfigurationSource,
        changes: Callable[[Service, Collection[Revision]], Iterator[ImageChange]],
        expired: Callable[[Service], Iterator[ImageChange]] = lambda _: iter(()),
    ) -> None:
        self._store, self._configuration, self._changes = store, configuration, changes
        self._expired = expired
        self._expired_at: Micros = 0
        self._mark: object = None
        self._attempts_left: dict[str, int] = {}  # by service, since the mark has changed

    def run(self) -> int:
        """Apply the changes that are due, and return how many services were handled. Raises StoreUnavailable."""
        fleet = self._configuration.current().fleet
        self._remove_expired(fleet)
        followers = [each for name in fleet.index.followers if (each := fleet.services[name]).mode is Mode.LIVE]
        if not followers or self._configuration.freeze_file():
            return 0
        due = self._store.read(lambda tx: self._due(tx, followers))
        for service, decision, verified in due:
            with suppress(FleetError):  # nothing is changed without the engine or the store, and the next pass retries
                planned = self._changes(service, self._released(service))
                changes = (each for each in planned if verified or not each.removes)
                results = [self._apply(service, decision, change) for change in changes]
                self._attempts_left[service.name] = 0 if all(results) else self._attempts_left[service.name] - 1
        return len(due)

    def _released(self, service: Service) -> list[Revision]:
        history = self._store.read(lambda tx: tx.releases.of(service.name))
        return [each.revision for each in history.effective]

    def _remove_expired(self, fleet: Fleet) -> None:
        """Remove the images that no rollback needs any longer, at most once in `EXPIRED_EVERY`."""
        live = [each for each in fleet.services.values() if each.capabilities.runs_images and each.mode is Mode.LIVE]
        if not live or (now := self._store.read(lambda tx: tx.now())) < self._expired_at + EXPIRED_EVERY:
            return
        self._expired_at = now
        for service in live:
            with suppress(FleetError):  # as in a freeze
                if not all(self._apply(service, EXPIRY, change) for change in self._expired(service)):
                    self._expired_at = now + RETRY_AFTER

    def _due(self, tx: Tx, followers: Sequence[Service]) -> list[tuple[Service, str, bool]]:
        """Return each service that may have changes to apply, with its decision, and whether it may remove images."""
        freezes, last = tx.freezes.active(), tx.watches.list(Page(limit=1))
        mark = (
            [each.seq for each in last],
            tx.watches.count(WatchStatus.RUNNING),
            [each.seq for each in freezes],
            [each.name for each in followers],
            sorted(rolling := _rolling_out(tx)),
            [name for name, history in tx.releases.open().items() if history.watched and history.watched.ready_at],
        )
        if mark != self._mark:
            self._attempts_left = {each.name: ATTEMPTS_MAX for each in followers if _decision(tx, each)}
            self._mark = mark
        waiting = [each for each in followers if self._attempts_left.get(each.name) and each.name not in rolling]
        if not waiting:
            return []
        latest = {name: history.latest for name, history in tx.releases.these([each.name for each in waiting]).items()}
        verified = {name for name, release in latest.items() if release is not None and release.verified}
        return [(each, _decision(tx, each), each.name in verified and not rolling) for each in waiting]

    def _apply(self, service: Service, decision: str, change: ImageChange) -> bool:
        """Apply a change, and return whether it succeeded. Raises Conflict if its decision no longer covers it.

        The change is recorded first, so that a crash cannot hide it.
        """
        frozen = self._configuration.freeze_file()

        def record(tx: Tx, state: str, detail: str = "") -> None:
            tx.journal.write(
                topic=TOPIC,
                actor=Source.FOLLOW,
                subject=service.name,
                severity="warning" if detail else "info",
                summary=f"{service.name}: {change.description} ({decision}): {state}{detail}",
                detail={"decision": decision, "state": state},
            )

        def begin(tx: Tx) -> None:
            tx.lock_admission(exclusive=False)
            covered = not _is_frozen(tx, service) if decision == EXPIRY else _decision(tx, service) == decision
            rolling = _rolling_out(tx)  # any image may then be between its pull and its container
            if frozen or not (decision and covered) or service.name in rolling or (rolling and change.removes):
                raise Conflict(f"{service.name} was frozen or changed")
            record(tx, "started")

        self._store.transact("image_change", begin)
        failure = ""
        try:
            change.apply()
        except FleetError as error:
            failure = f": {error}"
        self._store.transact("image_change", lambda tx: record(tx, "failed" if failure else "done", failure))
        return not failure


def _decision(tx: Tx, service: Service) -> str:
    """Return the decision that covers the service's cleanup, or "" in a freeze or until its latest release is ready."""
    release = tx.releases.of(service.name).latest
    if release is None or not (release.runs and release.ready_at) or release.action_seq is None:
        return ""
    if _is_frozen(tx, service):
        return ""
    with suppress(NotFound):  # retention has removed it
        return show_id("D", tx.outbox.get(release.action_seq).decision_seq)
    return ""


def _is_frozen(tx: Tx, service: Service) -> bool:
    scopes = ((each.scope, each.value) for each in tx.freezes.active())
    return any(covers(*scope, kind=Kind.DEPLOY, target=service.name, group=service.group) for scope in scopes)


def _rolling_out(tx: Tx) -> set[str]:
    return {each.request.target for each in tx.outbox.in_state(*OPEN_RECORDS) if each.request.kind in ROLLOUTS}
