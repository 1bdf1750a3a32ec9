"""The record of a release, and a service's history of them. Pure.

This is the only account of how far a release is, whether it has failed, and which revision is stable. `progression`
has the events that change it, and `controllers.state.releases` is its only writer.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from enum import StrEnum, auto
from itertools import takewhile

from fleetwarden.domain.actions import Revision
from fleetwarden.domain.fleet import ObservedService
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.images import digest_in, with_image_id
from fleetwarden.domain.lifecycles import Phase
from fleetwarden.domain.records import Record
from fleetwarden.domain.rollouts import versions

__all__ = [
    "AHEAD",
    "APPROVAL",
    "EXTERNAL",
    "REPLACES",
    "Failure",
    "FailureCause",
    "History",
    "Origin",
    "Release",
    "Rollback",
    "running_revisions",
]

EXTERNAL = "external"  # the source of the watch of a release by another tool
APPROVAL = "approval"  # in a request's evidence: why it requires approval, whatever its tier
AHEAD = "ahead"  # in the evidence of an update: the services that it moves with, and that run it already
REPLACES = "replaces"  # in the evidence of an update: the version that it is to replace


class Origin(StrEnum):
    """It decides whether a failure quarantines and a rollback needs approval, and never the rollback's target."""

    FOUND = auto()  # it was running when the plane first saw it, or came with a start
    DEPLOY = auto()
    EDIT = auto()  # a restart that applies an edited definition
    FOLLOW = auto()
    EXTERNAL = auto()
    ROLLBACK = auto()


class FailureCause(StrEnum):
    UNHEALTHY = auto()
    CHECK = auto()
    ABORTED = auto()  # by a person, so only a person can keep it
    DEPENDANT = auto()  # it serves, and an unchanged service that needs it keeps failing
    HALTED = auto()  # its rollout ended halfway
    NOT_PULLED = auto()  # by its platform
    ALREADY_DOWN = auto()  # it did not end an outage that had begun before it
    TOGETHER = auto()  # another member of its application was taken back


_NO_VERDICT = (FailureCause.HALTED, FailureCause.NOT_PULLED, FailureCause.ALREADY_DOWN, FailureCause.TOGETHER)


class Failure(Record):
    cause: FailureCause
    at: Micros
    text: str


class Rollback(Record, omit_defaults=True):
    """The automatic rollback of a failed release. `key` is the idempotency key of its current attempt."""

    key: str
    attempt: int = 0
    decided: bool = False
    approval_seq: int | None = None
    action_seq: int | None = None
    provisional: bool = False  # it needs that approval only for as long as the release does not fail again
    refusal: str = ""  # why none was proposed or allowed


class Release(Record, omit_defaults=True):
    """One attempt to run a revision. A repair is not a release."""

    number: int  # within its service
    revision: Revision
    origin: Origin
    phase: Phase
    at: Micros  # when its action ended, or else when it began or was found
    pinned: str = ""  # its tag with the digest that ran, where the tag has moved since
    label: str = ""  # the version label of its image, if the plane has not deployed that
    digests: tuple[str, ...] = ()  # of a followed image that a person or another tool has released
    action_seq: int | None = None
    undoes: int | None = None  # the number of the release that it rolls back automatically
    unrestored: str = ""  # what this rollback, or the revert of this deploy, has left to a person
    runs: bool = False  # on some replica, when that was last known
    partial: bool = False  # its rollout ended before every replica ran it
    ready_at: Micros | None = None  # when it was first fully ready, or first again after its failure
    watch_seq: int | None = None  # the watch that judges it, or that gave its verdict
    due: bool = False  # it is unverified, and gets another watch once it can be judged
    resumed: int = 0  # how many such watches it has had
    failure: Failure | None = None
    rollback: Rollback | None = None
    relapsed: bool = False  # its service has failed another watch since
    rejected: bool = False  # by a person: its rollback
    cleared: bool = False  # by a person: its quarantine
    recheck_at: Micros = 0  # no watch of its recovery begins earlier
    application: str = ""  # the id of the release of several services that it is a part of, or takes back
    members: tuple[str, ...] = ()  # of that one
    follows: tuple[str, ...] = ()  # those of them that it has waited for
    catches_up: tuple[str, ...] = ()  # with these services, which took its image while it was left out
    failed_elsewhere: bool = False  # on another member, by the time that the next release began
    migrated: bool = False  # a job has run before it
    stopped_at: Micros = 0  # for a snapshot of its application
    snapshot: str = ""  # the id of that, if it has the data
    snapshot_removed: bool = False  # since, as by a prune
    uncovered: bool = False  # it may also keep data that no snapshot has
    recalled: bool = False  # a rollback has begun before its verdict
    undone: bool = False  # its own rollout has taken back all that it had changed
    rollback_due: bool = False  # a deploy has displaced its pending rollback, and was then undone
    in_outage: bool = False  # it is an update of a service that was down for another cause than a release
    verified: bool = False  # it has passed a whole watch with its checks
    left_alone: bool = False  # it had failed by itself when another member of its application went back
    reprieved: bool = False  # it was to go back with members that have since been kept
    split_accepted: bool = False  # by a person: that it and another member have gone back to different releases

    @property
    def name(self) -> str:
        """Its version, for a text."""
        return with_image_id(self.revision.version, self.revision.definition * (self.origin is Origin.EXTERNAL))

    @property
    def cause(self) -> FailureCause | None:
        return None if self.failure is None else self.failure.cause

    @property
    def halted(self) -> bool:
        """Whether it has ended for a cause that says nothing about its revision."""
        return self.cause in _NO_VERDICT

    @property
    def ending(self) -> str:
        """The words that follow its version, if it has a failure."""
        return "was halted" if self.halted else "was aborted" if self.cause is FailureCause.ABORTED else "failed"

    @property
    def has_failed(self) -> bool:
        """Whether a failure counts against its revision."""
        failure = self.failure
        if failure is None or self.halted or self.phase is Phase.KEPT:
            return False
        return self.origin is not Origin.ROLLBACK or (self.ready_at or 0) <= failure.at  # it worked before

    @property
    def is_copied(self) -> bool:
        """Whether the restore of a snapshot takes back all that it may have done to data."""
        return bool(self.stopped_at) and not self.uncovered

    @property
    def is_good(self) -> bool:
        failed = self.has_failed or self.failed_elsewhere
        return not failed and (self.ready_at is not None or self.origin is Origin.FOUND)

    @property
    def is_open(self) -> bool:
        """Whether an observation may have to move it on."""
        unjudged = self.phase is Phase.WATCHING or self.due
        return self.phase in (Phase.ROLLING, Phase.FAILED) or (self.runs and unjudged)

    @property
    def is_rollback(self) -> bool:
        """A return to a release that had no verdict yet has the origin of that one."""
        return self.origin is Origin.ROLLBACK or self.undoes is not None

    @property
    def is_deploy(self) -> bool:
        return self.origin in (Origin.DEPLOY, Origin.FOLLOW) and not self.is_rollback

    @property
    def quarantines(self) -> bool:
        """Another tool's release is for its owner to withdraw."""
        return self.has_failed and self.origin in (Origin.DEPLOY, Origin.EDIT, Origin.FOLLOW)

    @property
    def undecided(self) -> bool:
        """Whether its rollback has yet to be proposed."""
        return self.phase is Phase.FAILED and self.rollback is not None and not self.rollback.decided

    @property
    def accepted(self) -> bool:
        return self.rejected or self.cleared

    @property
    def may_be_kept(self) -> bool:
        on_request = self.left_alone or self.cause in (FailureCause.ABORTED, FailureCause.TOGETHER)
        return self.phase is Phase.FAILED and (self.accepted or self.reprieved or not on_request)


class History(Record, omit_defaults=True):
    """A service's releases, newest first. Observations up to `at` are out of date; 0 before the first."""

    service: str
    releases: tuple[Release, ...] = ()
    at: Micros = 0
    withheld: tuple[str, ...] = ()  # the versions that rollbacks have left since the last deploy
    unconfirmed: int | None = None  # the number of an own release that no observation has shown yet
    unrecovered: bool = False  # the service has not been fully ready since a release failed or was taken back

    @property
    def is_open(self) -> bool:
        return self.unconfirmed is not None or self.unrecovered or any(each.is_open for each in self.releases)

    @property
    def effective(self) -> list[Release]:
        """Without those that changed nothing."""
        return [each for each in self.releases if each.phase is not Phase.CANCELLED]

    @property
    def latest(self) -> Release | None:
        """The last one that somebody made, and whose rollout has ended."""
        made = (each for each in self.effective if each.origin is not Origin.FOUND)
        return next((each for each in made if each.phase is not Phase.ROLLING), None)

    @property
    def current(self) -> Release | None:
        """The newest that runs."""
        return next((each for each in self.releases if each.runs), None)

    @property
    def released(self) -> Release | None:
        """The newest that runs, without one that is still rolling out."""
        return next((each for each in self.releases if each.runs and each.phase is not Phase.ROLLING), None)

    @property
    def rolling(self) -> Release | None:
        return next((each for each in self.releases if each.phase is Phase.ROLLING), None)

    @property
    def watched(self) -> Release | None:
        """The newest that runs and awaits its verdict."""
        return next((each for each in self.releases if each.runs and each.phase is Phase.WATCHING), None)

    @property
    def ready(self) -> list[Revision]:
        """The revisions that have been fully ready."""
        return list(dict.fromkeys(each.revision for each in self.releases if each.ready_at is not None))

    def numbered(self, number: int | None) -> Release | None:
        return next((each for each in self.releases if each.number == number), None)

    def of_watch(self, seq: int) -> Release | None:
        return next((each for each in self.releases if each.watch_seq == seq), None)

    def of_rollback(self, key: str) -> Release | None:
        """The release whose current rollback attempt has this key. A grant's key is prefixed with it."""
        key = key.partition(".")[0]
        return next((each for each in self.releases if each.rollback and each.rollback.key == key), None)

    def of_revision(self, revision: Revision) -> Release | None:
        matching = (each for each in self.effective if each.revision.matches(revision))
        return next((each for each in matching if each.phase is not Phase.ROLLING), None)

    def of_image(self, name: str) -> Revision | None:
        """The revision that a `with_image_id` names, a good one if there is any."""
        known = (each.revision for each in sorted(self.candidates(), key=lambda each: each.has_failed))
        return next(
            (each for each in known if each.version != name == with_image_id(each.version, each.definition)), None
        )

    def before(self, release: Release) -> list[Release]:
        return [each for each in self.effective if each.number < release.number]

    def successor(self, release: Release) -> Release | None:
        """A later release that has taken its place, and answers for the service now."""
        later = (each for each in self.releases if each.number > release.number and each.runs)
        judged = (each for each in later if each.watch_seq or each.origin is Origin.EXTERNAL)
        return next((each for each in judged if not (each.origin is Origin.ROLLBACK and each.partial)), None)

    def copied_before(self, release: Release) -> Release:
        """The release whose snapshot a rollback of this one restores, or else itself.

        That is the first since the last good one, since a fix copies data that may already be migrated.
        """
        lasting = (each for each in self.before(release) if not each.undone)
        bad = takewhile(lambda each: not each.is_good, lasting)
        return [release, *(each for each in bad if each.stopped_at and each.is_deploy)][-1]

    def migration_since(self, revision: Revision) -> Release | None:
        """The first release since that revision last ran that brought a later one, deployed with a job or snapshot."""
        lasting = [each for each in reversed(self.effective) if not each.undone]
        own = (each for each in lasting if each.revision.matches(revision) or each.pinned == revision.version != "")
        runs = [each.number for each in own if not each.partial] or [0]
        deploys = (each for each in lasting if each.is_deploy and each.number > runs[0])
        later = [each.revision for each in deploys if each.migrated or each.stopped_at]
        return next(
            (each for each in lasting if each.number > runs[-1] and any(map(each.revision.matches, later))), None
        )

    def candidates(self) -> Iterator[Release]:
        """For each revision, the latest release that failed or was fully ready."""
        seen: list[Revision] = []
        for release in self.effective:
            decisive = release.has_failed or (release.ready_at is not None and release.phase is not Phase.ROLLING)
            if decisive and not any(map(release.revision.matches, seen)):
                seen.append(release.revision)
                yield release

    def pinned(self, version: str) -> str:
        """A tag with the digest that it named when it ran, where the platform would resolve it again."""
        return next((each.pinned for each in self.effective if each.revision.version == version), "") or version

    def has_run(self, revision: Revision) -> bool:
        ran = (each for each in self.effective if each.phase is not Phase.ROLLING)
        return any(each.revision.matches(revision) or each.pinned == (revision.version or None) for each in ran)

    def is_candidate(self, revision: Revision) -> bool:
        """Whether only a deploy that has not completed has brought it, so that going there is no return."""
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


def running_revisions(observed: ObservedService) -> list[Revision]:
    """The platform's template, or else those of the replicas, or else only their versions."""
    if observed.template:
        return [Revision(version=observed.version, definition=observed.template)]
    known = (Revision(version=each.version, definition=each.definition) for each in observed.instances)
    defined = list(dict.fromkeys(each for each in known if each.definition))
    return defined or [Revision(version=version) for version in versions.running(observed)]
