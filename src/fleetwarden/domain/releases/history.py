"""The record of a release, and a service's history of them. Pure.

This is the only account of how far a release is, whether it has failed, and which revision is stable. `progression`
has the events that change it, and `controllers.state.releases` is its only writer.
"""

from collections.abc import Collection, Iterator
from enum import StrEnum, auto
from itertools import takewhile

from fleetwarden.domain.actions import Revision
from fleetwarden.domain.fleet import ObservedService
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.images import digest_in, with_image_id
from fleetwarden.domain.lifecycles import DataState, Phase
from fleetwarden.domain.protection.record import Place, Protection
from fleetwarden.domain.reasons import Reason
from fleetwarden.domain.records import Record
from fleetwarden.domain.releases import versions

EXTERNAL = "external"  # the source of the watch of a release by another tool
APPROVAL = "approval"  # in a request's evidence: why it requires approval, whatever its tier
AHEAD = "ahead"  # in the evidence of an update: the services that it moves with, and that run it already
REPLACES = "replaces"  # in the evidence of an update: the version that it is to replace


class Origin(StrEnum):
    """Who made a release.

    The origin decides whether a failure quarantines the revision, and whether its rollback requires approval. It never
    decides which revision a rollback returns to.
    """

    FOUND = auto()  # it was running when the plane first saw it, or came with a start
    DEPLOY = auto()
    EDIT = auto()  # a restart that applies an edited definition
    FOLLOW = auto()
    EXTERNAL = auto()
    ROLLBACK = auto()


class FailureCause(StrEnum):
    """Why a release has failed, or was ended without a verdict on its revision."""

    UNHEALTHY = auto()
    CHECK = auto()
    PORT = auto()  # it runs, and has not answered on a published port
    ABORTED = auto()  # by a person, so only a person can keep it
    DEPENDANT = auto()  # it serves, and an unchanged service that needs it keeps failing
    HALTED = auto()  # its rollout ended halfway
    NOT_PULLED = auto()  # by its platform
    ALREADY_DOWN = auto()  # it did not end an outage that had begun before it
    TOGETHER = auto()  # another member of its application was taken back


_NO_VERDICT = (FailureCause.HALTED, FailureCause.NOT_PULLED, FailureCause.ALREADY_DOWN, FailureCause.TOGETHER)


class Failure(Record):
    """The cause and time of a release's failure. `reason` is the one that its watch gave."""

    cause: FailureCause
    at: Micros
    reason: Reason


class Rollback(Record, omit_defaults=True):
    """The automatic rollback of a failed release. `key` is the idempotency key of its current attempt."""

    key: str
    attempt: int = 0
    decided: bool = False
    approval_seq: int | None = None
    action_seq: int | None = None
    provisional: bool = False  # the approval is required only for as long as the release does not fail again
    displaced: bool = False  # a deploy took its place and was then undone, so the rollback is proposed again
    refusal: str = ""  # why no rollback was proposed or allowed


class Release(Record, omit_defaults=True):
    """One attempt to run a revision. A repair is not a release.

    `phase`, `failure` and `data` are its states. Each boolean is a fact that varies independently of them.
    """

    # What was released
    number: int  # within its service
    revision: Revision
    origin: Origin
    at: Micros  # when its action ended, or else when it began or was found
    pinned: str = ""  # its tag with the digest that ran, where the tag has moved since
    label: str = ""  # the version label of its image, unless the plane has deployed that image by its tag
    digests: tuple[str, ...] = ()  # of a followed image that a person or another tool has released
    tool: str = ""  # the other tool that has made it, where known
    action_seq: int | None = None
    undoes: int | None = None  # the number of the release that it rolls back automatically
    in_outage: bool = False  # its service was down before it began, for another cause than a release

    # How far it has come
    phase: Phase
    runs: bool = False  # on some replica, when last observed; a stop or rollback can end that in any phase
    dormant: bool = False  # it was found scaled to zero, and no replica of it has been seen
    partial: bool = False  # its rollout ended halfway; the release is still watched and judged afterwards
    recalled: bool = False  # a rollback began before its verdict, so the release has not failed
    ready_at: Micros | None = None  # when it was first fully ready, or first again after its failure
    watch_seq: int | None = None  # the watch that judges it, or that gave its verdict
    due: bool = False  # it gets another watch once it can be judged; until then, the API shows it as `unverified`
    resumed: int = 0  # how many such watches it has had
    alert: str = ""  # the name of the alert that has failed it, or kept it from passing its watch

    # After a failure
    failure: Failure | None = None
    rollback: Rollback | None = None
    unjudged: bool = False  # something outside its image explains its failure, so it is tried once more
    relapsed: bool = False  # its service has failed another watch since; `failure` keeps the first cause
    recheck_at: Micros = 0  # no watch of its recovery begins earlier
    # A person can do both of these, in either order, so they are no enum.
    rejected: bool = False  # a person has rejected its rollback
    cleared: bool = False  # a person has cleared its quarantine

    # Its application
    application: str = ""  # the id of the `ApplicationRelease` that it is a part of, or takes back
    failed_elsewhere: bool = False  # it had failed on another member by the time that the next release began
    split_accepted: bool = False  # a person accepts that another member runs a different release

    # Its data
    data: DataState = DataState.IN_USE  # CHANGED or RESTORED if its rollout was undone before a new replica served
    migrated: bool = False  # a job of the release has run, which still matters once the data is IN_USE
    stopped_at: Micros = 0  # when it stopped its application for a snapshot
    snapshot: str = ""  # the id of that snapshot, if this member has the data
    snapshot_removed: bool = False  # the snapshot has been deleted since, as by a prune
    protection: Protection | None = None  # where it is known; a rollback has that of the release that it takes back
    # The places that this rollback, or the revert of this deploy, has not proved to be as before. None if unknown.
    left: tuple[str, ...] | None = None
    unrestored: str = ""  # what this rollback, or the revert of this deploy, has left to a person

    @property
    def name(self) -> str:
        """Return the release's version as a message names it.

        Another tool may reuse a tag for a new image, so the name of its release includes the image's id.
        """
        definition = self.revision.definition if self.origin is Origin.EXTERNAL else ""
        return with_image_id(self.revision.version, definition)

    @property
    def cause(self) -> FailureCause | None:
        """Return the cause of its failure, or None without a failure."""
        return None if self.failure is None else self.failure.cause

    @property
    def halted(self) -> bool:
        """Whether the release has ended for a cause that says nothing about its revision."""
        return self.cause in _NO_VERDICT

    @property
    def ending(self) -> str:
        """Return the words that follow its version in a message about its failure."""
        if self.halted:
            return "was halted"
        return "was aborted" if self.cause is FailureCause.ABORTED else "failed"

    @property
    def has_failed(self) -> bool:
        """Whether a failure counts against its revision."""
        if self.failure is None or self.halted or self.phase is Phase.KEPT:
            return False
        # The target of a rollback worked before, so being ready again is enough to clear it.
        recovered = self.origin is Origin.ROLLBACK and (self.ready_at or 0) > self.failure.at
        return not recovered

    @property
    def verified(self) -> bool:
        """Whether the release has passed a whole watch with its checks."""
        if self.phase is Phase.KEPT:
            return not self.checks_waived
        return self.phase is Phase.PASSED

    @property
    def checks_waived(self) -> bool:
        """Whether a person has accepted the release although it failed a check, or the port check."""
        return self.accepted and self.cause in (FailureCause.CHECK, FailureCause.PORT)

    @property
    def undone(self) -> bool:
        """Whether its own rollout has put the old replicas back before a new one served."""
        return self.data is not DataState.IN_USE

    @property
    def is_failed_rollback(self) -> bool:
        """Whether this rollback has halted, and has left the release that it was to take back in place."""
        return self.is_rollback and self.partial and not self.runs

    @property
    def is_copied(self) -> bool:
        """Whether a snapshot has all the data that the release may have changed."""
        return bool(self.stopped_at) and not self.gaps

    @property
    def gaps(self) -> tuple[Place, ...]:
        """Return the places that the release can change, and that have no copy."""
        return () if self.protection is None else self.protection.gaps

    @property
    def awaits_restore(self) -> bool:
        """Whether its snapshot has the data from before a failure or an interruption, and nobody has decided."""
        if not (self.is_deploy and self.snapshot) or self.snapshot_removed:
            return False
        if self.data is DataState.CHANGED:
            return bool(self.unrestored)
        return self.runs and self.has_failed and not self.accepted

    @property
    def is_good(self) -> bool:
        """Whether its revision has worked: it was ready or found running, and has failed on no member."""
        if self.has_failed or self.failed_elsewhere:
            return False
        return self.ready_at is not None or self.origin is Origin.FOUND

    @property
    def is_open(self) -> bool:
        """Whether an observation may still change the release's phase."""
        if self.phase in (Phase.ROLLING, Phase.FAILED):
            return True
        return self.runs and (self.phase is Phase.WATCHING or self.due)

    @property
    def is_rollback(self) -> bool:
        """Whether the release returns to an earlier revision.

        The origin alone does not show that: an automatic rollback to a release without a verdict takes the origin of
        that release.
        """
        return self.origin is Origin.ROLLBACK or self.undoes is not None

    @property
    def is_deploy(self) -> bool:
        """Whether the plane has made the release to bring a new version."""
        return self.origin in (Origin.DEPLOY, Origin.FOLLOW) and not self.is_rollback

    @property
    def quarantines(self) -> bool:
        """Whether the release has failed, and that failure puts its revision in quarantine.

        Only the plane's own deploys and edits are quarantined. Another tool has to withdraw its own release.
        """
        return self.has_failed and not self.unjudged and self.origin in (Origin.DEPLOY, Origin.EDIT, Origin.FOLLOW)

    @property
    def undecided(self) -> bool:
        """Whether its rollback has yet to be proposed."""
        return self.phase is Phase.FAILED and self.rollback is not None and not self.rollback.decided

    @property
    def accepted(self) -> bool:
        """Whether a person has chosen to keep the release despite its failure."""
        return self.rejected or self.cleared


class History(Record, omit_defaults=True):
    """A service's releases, newest first.

    `at` is when an observation or the end of an action last changed the history, or 0. Older observations are ignored.
    """

    service: str
    releases: tuple[Release, ...] = ()
    at: Micros = 0
    withheld: tuple[str, ...] = ()  # the versions that rollbacks have left since the last deploy
    unconfirmed: int | None = None  # the number of an own release that no observation has shown yet
    unrecovered: bool = False  # the service has not been fully ready since a release failed or was taken back

    @property
    def is_open(self) -> bool:
        """Whether an observation may still change this history."""
        return self.unconfirmed is not None or self.unrecovered or any(each.is_open for each in self.releases)

    @property
    def effective(self) -> list[Release]:
        """Return the releases without the cancelled ones, which changed no replica."""
        return [each for each in self.releases if each.phase is not Phase.CANCELLED]

    @property
    def latest(self) -> Release | None:
        """Return the newest release whose rollout has ended, other than one that was merely found running."""
        made = (each for each in self.effective if each.origin is not Origin.FOUND)
        return next((each for each in made if each.phase is not Phase.ROLLING), None)

    @property
    def last_tried(self) -> Release | None:
        """Return the newest deploy, other than one that was cancelled before it had changed anything."""
        tried = (each for each in self.releases if each.phase is not Phase.CANCELLED or each.recalled)
        return next((each for each in tried if each.is_deploy), None)

    @property
    def current(self) -> Release | None:
        """Return the newest release that runs."""
        return next((each for each in self.releases if each.runs), None)

    @property
    def released(self) -> Release | None:
        """Return the newest release that runs and whose rollout has ended."""
        return next((each for each in self.releases if each.runs and each.phase is not Phase.ROLLING), None)

    @property
    def rolling(self) -> Release | None:
        """Return the release whose rollout is in progress."""
        return next((each for each in self.releases if each.phase is Phase.ROLLING), None)

    @property
    def watched(self) -> Release | None:
        """Return the newest release that runs and awaits its verdict."""
        return next((each for each in self.releases if each.runs and each.phase is Phase.WATCHING), None)

    @property
    def ready(self) -> list[Revision]:
        """Return the revisions that have been fully ready."""
        return list(dict.fromkeys(each.revision for each in self.releases if each.ready_at is not None))

    def numbered(self, number: int | None) -> Release | None:
        """Return the release with this number, if it is still on record."""
        return next((each for each in self.releases if each.number == number), None)

    def of_watch(self, seq: int) -> Release | None:
        """Return the release that this watch judges or has judged."""
        return next((each for each in self.releases if each.watch_seq == seq), None)

    def of_rollback(self, key: str) -> Release | None:
        """Return the release whose current rollback attempt has this idempotency key.

        The key of an approved rollback has a suffix after a dot, which is ignored.
        """
        key = key.partition(".")[0]
        return next((each for each in self.releases if each.rollback and each.rollback.key == key), None)

    def of_revision(self, revision: Revision) -> Release | None:
        """Return the newest release of this revision whose rollout has ended."""
        matching = (each for each in self.effective if each.revision.matches(revision))
        return next((each for each in matching if each.phase is not Phase.ROLLING), None)

    def of_image(self, name: str) -> Revision | None:
        """Return the revision that a name of the form "tag@image-id" means, preferring one that has not failed."""
        for release in sorted(self.candidates(), key=lambda each: each.has_failed):
            revision = release.revision
            if name != revision.version and name == with_image_id(revision.version, revision.definition):
                return revision
        return None

    def before(self, release: Release) -> list[Release]:
        """Return the effective releases that are older than this one, newest first."""
        return [each for each in self.effective if each.number < release.number]

    def unverified_run(self, release: Release) -> list[Release]:
        """Return this release and those before it, newest first, back to one that was verified or found running."""
        releases = (release, *self.before(release))
        return list(takewhile(lambda each: not (each.verified or each.origin is Origin.FOUND), releases))

    def successor(self, release: Release) -> Release | None:
        """Return a later running release that gets its own verdict, so that `release` no longer needs a rollback.

        The later release must have a watch or a failure, or come from another tool. A rollback that ended halfway
        does not count.
        """
        later = (each for each in self.releases if each.number > release.number and each.runs)
        judged = (each for each in later if each.watch_seq or each.failure or each.origin is Origin.EXTERNAL)
        return next((each for each in judged if not (each.origin is Origin.ROLLBACK and each.partial)), None)

    def was_overtaken(self, release: Release) -> bool:
        """Whether a later deploy has replaced a release that ran, so that no rollback has taken it back."""
        later = (each for each in reversed(self.effective) if each.number > release.number and not each.undone)
        successor = next(later, None)
        return not release.undone and successor is not None and successor.is_deploy

    def is_undone(self, release: Release) -> bool:
        """Whether the release has gone back with proof: each place was restored, or was compared and is unchanged."""
        later = (each for each in reversed(self.effective) if each.number > release.number and not each.undone)
        way_back = release if release.undone else next(later, None)
        return way_back is not None and way_back.left == ()

    def copied_before(self, release: Release) -> Release:
        """Return the release whose snapshot a rollback of `release` restores.

        If earlier releases since the last good one took snapshots, that is the oldest of them, because a later snapshot
        may contain data that is already migrated. Otherwise it is `release` itself, which may have no snapshot.
        """
        lasting = (each for each in self.before(release) if not each.undone)
        since_last_good = takewhile(lambda each: not each.is_good, lasting)
        with_snapshot = [each for each in since_last_good if each.stopped_at and each.is_deploy]  # newest first
        return with_snapshot[-1] if with_snapshot else release

    def migration_since(self, revision: Revision) -> Release | None:
        """Return the first release that may have migrated the data since `revision` last ran, or None.

        A release may have migrated the data if its own revision was deployed with a job or a snapshot, at any time
        after `revision` first ran.
        """
        lasting = [each for each in reversed(self.effective) if not each.undone]  # oldest first
        own = [each.number for each in lasting if _is_of(each, revision) and not each.partial]
        first_run, last_run = (own[0], own[-1]) if own else (0, 0)
        deploys = (each for each in lasting if each.is_deploy and each.number > first_run)
        migrating = [each.revision for each in deploys if each.migrated or each.stopped_at]
        since = (each for each in lasting if each.number > last_run)
        return next((each for each in since if any(map(each.revision.matches, migrating))), None)

    def is_back_on_changed_data(self, revision: Revision) -> bool:
        """Whether this revision was put back on data that a later release has changed, and has yet to recover."""
        if not self.unrecovered:
            return False
        ended = [each for each in self.effective if each.phase is not Phase.ROLLING]
        last_ready = next((each for each in ended if _is_of(each, revision) and each.ready_at), None)
        if last_ready is None:
            return False
        since_last_ready = takewhile(lambda each: each is not last_ready, ended)  # newest first
        for release in since_last_ready:
            if release.is_rollback and release.is_copied and not release.unrestored:
                return False  # it has restored the snapshot
            is_restored = release.data is DataState.RESTORED and not release.gaps
            left_no_change = is_restored or release.cause is FailureCause.NOT_PULLED
            if not (left_no_change or _is_of(release, revision)):
                return True
        return False

    def candidates(self) -> Iterator[Release]:
        """Yield, newest first, the latest release of each revision that has failed or was fully ready."""
        seen: list[Revision] = []
        for release in self.effective:
            decisive = release.has_failed or (release.ready_at is not None and release.phase is not Phase.ROLLING)
            if decisive and not any(map(release.revision.matches, seen)):
                seen.append(release.revision)
                yield release

    def pinned(self, version: str) -> str:
        """Return the version with the digest that it named when it ran, if its tag has moved. Else the version."""
        return next((each.pinned for each in self.effective if each.revision.version == version), "") or version

    def has_run(self, revision: Revision) -> bool:
        """Whether a release of this revision has ended its rollout here."""
        return any(_is_of(each, revision) for each in self.effective if each.phase is not Phase.ROLLING)

    def is_candidate(self, revision: Revision) -> bool:
        """Whether every deploy of this revision was left unfinished, and the revision has never been fully ready.

        A rollback to such a revision returns to nothing that has worked, so it is judged like a deploy.
        """
        own = [
            each
            for each in self.releases
            if each.action_seq and not each.is_rollback and each.revision.matches(revision)
        ]
        unfinished = (each.partial or each.phase in (Phase.ROLLING, Phase.CANCELLED) for each in own)
        return bool(own) and all(unfinished) and not any(map(revision.matches, self.ready))

    def has_passed(self, names: Collection[str]) -> bool:
        """Whether the latest verdict on one of these digests or versions is a success."""
        judged = (each for each in self.releases if each.verified or each.has_failed)
        named = (each for each in judged if (digest_in(each.revision.version) or each.revision.version) in names)
        return next((each.verified for each in named), False)


def _is_of(release: Release, revision: Revision) -> bool:
    """Whether the release brought this revision, which may be spelled with the digest of a tag that has moved."""
    return release.revision.matches(revision) or (bool(release.pinned) and release.pinned == revision.version)


def running_revisions(observed: ObservedService) -> list[Revision]:
    """Return the distinct revisions that run.

    Where the platform has a template, that is the template's revision. Otherwise they are the replicas' revisions, with
    only a version if no replica reports its definition.
    """
    if observed.template:
        return [Revision(version=observed.version, definition=observed.template)]
    known = (Revision(version=each.version, definition=each.definition) for each in observed.instances)
    defined = list(dict.fromkeys(each for each in known if each.definition))
    return defined or [Revision(version=version) for version in versions.running(observed)]
