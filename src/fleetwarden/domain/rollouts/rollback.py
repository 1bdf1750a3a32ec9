"""The stable revision, and the remedy for a failed release. Pure.

`stable` chooses for automatic and manual rollbacks, for new replicas and for incidents alike.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from enum import Enum, auto

from fleetwarden.domain.actions import Revision
from fleetwarden.domain.availability.judgement import is_healthy
from fleetwarden.domain.fleet import ObservedService, Presence, Service
from fleetwarden.domain.identifiers import JsonValue, show_id
from fleetwarden.domain.images import with_image_id
from fleetwarden.domain.lifecycles import Phase
from fleetwarden.domain.records import Record
from fleetwarden.domain.rollouts import progression, revisions, versions
from fleetwarden.domain.rollouts.releases import FailureCause, History, Origin, Release, running_revisions
from fleetwarden.domain.rollouts.restoring import cannot_restore

__all__ = [
    "NoRollback",
    "Outlook",
    "Restorable",
    "Target",
    "as_observed",
    "checked",
    "crashed_once",
    "obsolete",
    "remedy",
    "revision_named",
    "stable",
]


class Target(Record):
    """A rollback to the revision of `release`. `reason` cites the evidence that it worked."""

    release: Release
    params: Mapping[str, JsonValue]
    reason: str
    caveat: str = ""

    @property
    def name(self) -> str:
        definition = str(self.params.get(revisions.DEFINITION, ""))
        return with_image_id(self.release.revision.version, definition) or "its last definition"


class Outlook(Enum):
    ESCALATE = auto()  # only a person can help
    UNRESTORABLE = auto()  # the target cannot be restored, and the reason has the next step
    WAIT = auto()  # for a better observation
    DONE = auto()  # nothing is left to take back
    SUPERSEDED = auto()  # a later release answers for the service


class NoRollback(Record):
    reason: str
    outlook: Outlook = Outlook.ESCALATE


class Restorable(Record):
    """Facts about a service's revisions that their releases do not have."""

    stored: Collection[Revision] = ()  # the substrate can start these as they ran
    irreversible: Collection[str] = ()  # versions


def stable(history: History, leaving: Revision, service: Service, known: Restorable) -> Target | NoRollback:
    """The newest other revision that was fully ready, and whose latest release did not fail or was kept."""
    if leaving.version in known.irreversible:
        return NoRollback(reason=f"version {leaving.version}, which it would leave, is marked irreversible")
    skipped: list[str] = []
    left = history.of_revision(leaving)
    others = (each for each in history.candidates() if not each.revision.matches(leaving))
    for release in sorted(others, key=lambda each: each.failed_elsewhere):  # which splits its application
        if release.origin is Origin.ROLLBACK and release.has_failed and left and left.number < release.number:
            failed = f"its rollback to {release.revision.version or 'its last definition'} has failed"
            return NoRollback(reason=f"{failed}, and an older version is restored only if you name it")
        if not (reason := _unfit(release, service, known)):
            return _target(release, left, leaving)
        skipped.append(f"{release.revision.version or 'an earlier definition'} {reason}")
    detail = f" ({'; '.join(skipped[:5])})" if skipped else ""
    return NoRollback(reason=f"no other version of {service.name} was verified healthy here{detail}")


def _unfit(release: Release, service: Service, known: Restorable) -> str:
    revision = release.revision
    if release.has_failed:
        return "has failed"
    if service.quarantine_of(revision):
        return "is in quarantine"
    if revision.version in known.irreversible:
        return "is marked irreversible"
    if any(map(revision.matches, known.stored)):
        return ""
    if not versions.runnable(service, revision.version):
        return "is no longer in the registry"
    same = revision.matches(revisions.declared(service, revision.version))
    return "" if same else "has a different definition than when it passed"


def _target(release: Release, left: Release | None, leaving: Revision) -> Target:
    """A version is enough unless it names both revisions, or another tool may have changed more than the image."""
    revision, external = release.revision, left is not None and left.origin is Origin.EXTERNAL
    edit = revision.version == leaving.version
    exact = revision.definition and (external or edit)
    params = revisions.rollback_params(revision) if exact else {"version": release.pinned or revision.version}
    name = "its earlier revision" if edit else f"version {revision.version}"
    watched = release.verified and release.watch_seq and release.failure is None and not external
    evidence = f"passed watch {show_id('V', release.watch_seq or 0)}" if watched else "was the last to be fully ready"
    moved = "its tag still names the failed image, which applying the manifest again would bring back"
    caveat = moved if release.pinned and not exact else ""
    return Target(
        release=release, params=params, reason="; ".join(filter(None, (f"{name} {evidence}", caveat))), caveat=caveat
    )


def revision_named(history: History, version: str, service: Service) -> Revision | None:
    """The revision that a rollback to this version restores: its last good one, other than the one that runs."""
    current = history.current
    good = (each for each in history.candidates() if not (each.has_failed or service.quarantine_of(each.revision)))
    return next((each.revision for each in good if each.revision.version == version and each is not current), None)


def as_observed(history: History, service: Service, seen: ObservedService) -> History:
    """The history as the next pass will record it."""
    if history.rolling is not None or seen.observed_at <= history.at:
        return history
    running = progression.Running.of(seen)
    external = service.capabilities.adopts and not seen.released_with_other
    return progression.observed(history, running, seen.observed_at, external=external)


def obsolete(history: History, number: int, service: Service, seen: ObservedService | None) -> NoRollback | None:
    """Why a failed release no longer needs its rollback, or None."""
    history = history if seen is None else as_observed(history, service, seen)
    if (release := history.numbered(number)) is None:
        return NoRollback(reason="its release is no longer on record", outlook=Outlook.SUPERSEDED)
    version = release.revision.version
    if release.phase is Phase.KEPT:
        return NoRollback(reason=f"version {version} has recovered and passed a watch", outlook=Outlook.SUPERSEDED)
    if (later := history.successor(release)) is not None:
        by = "another tool has released" if later.origin is Origin.EXTERNAL else "there is a later release of"
        return NoRollback(reason=f"{by} {service.name} since", outlook=Outlook.SUPERSEDED)
    running = [] if seen is None or history.rolling is None else running_revisions(seen)
    gone = len(running) == 1 and not release.revision.matches(running[0])
    if release.phase is not Phase.FAILED or gone:
        return NoRollback(reason=f"version {version} is no longer running", outlook=Outlook.DONE)
    return None


def crashed_once(release: Release, seen: ObservedService) -> bool:
    """Whether its only failure is that the platform has restarted replicas of it once, or that a repair has."""
    if release.failure is None or release.failure.cause is not FailureCause.UNHEALTHY or release.relapsed:
        return False
    own = [each for each in seen.instances if not each.outdated and each.version == release.revision.version]
    restarts = max((each.restarts for each in own), default=0)
    repaired = bool(own) and is_healthy(seen) and all((each.started_at or 0) > release.at for each in own)
    return bool(release.ready_at or release.partial) and (restarts or repaired) == 1


def remedy(
    history: History, release: Release, service: Service, seen: ObservedService, known: Restorable
) -> Target | NoRollback:
    """The rollback that ends a failed release on one revision, or why there is none."""
    if seen.presence is not Presence.STARTED:
        return NoRollback(reason=f"{service.name} is no longer running")
    if versions.unclear(seen):
        return NoRollback(reason=f"a replica of {service.name} has not reported its version yet", outlook=Outlook.WAIT)
    return obsolete(history, release.number, service, seen) or checked(
        stable(history, release.revision, service, known), service, seen
    )


def checked(target: Target | NoRollback, service: Service, seen: ObservedService) -> Target | NoRollback:
    """The target, unless there is evidence that it cannot be restored."""
    obstacle = isinstance(target, Target) and cannot_restore(target.release.revision, service, seen)
    return NoRollback(reason=obstacle, outlook=Outlook.UNRESTORABLE) if obstacle else target
