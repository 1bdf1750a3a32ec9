"""Choose the revision that a rollback returns to. Pure.

`stable` chooses for automatic and manual rollbacks, for new replicas and for incidents alike. `rollback_decision`
decides whether and when to go there.
"""

from collections.abc import Collection, Mapping

from fleetwarden.domain.actions import Revision
from fleetwarden.domain.fleet import ObservedService, Service
from fleetwarden.domain.identifiers import JsonValue, show_id
from fleetwarden.domain.images import with_image_id
from fleetwarden.domain.lifecycles import Phase
from fleetwarden.domain.records import Record
from fleetwarden.domain.releases import progression, revisions, versions
from fleetwarden.domain.releases.history import History, Origin, Release, running_revisions
from fleetwarden.domain.releases.ranking import rank
from fleetwarden.domain.releases.restoring import cannot_restore

SKIPPED_MAX = 5  # unfit revisions that a message names


class Target(Record):
    """The revision of `release`, as the target of a rollback. `reason` cites the evidence that the revision worked."""

    release: Release
    params: Mapping[str, JsonValue]
    reason: str
    caveat: str = ""

    @property
    def name(self) -> str:
        """Return the target's version as a message names it."""
        definition = str(self.params.get(revisions.DEFINITION, ""))
        return with_image_id(self.release.revision.version, definition) or "its last definition"


class Escalate(Record):
    """The result when no rollback is possible, so that a person has to step in."""

    reason: str
    unrestorable: bool = False  # a target exists and cannot be restored; `reason` ends with the next step


class Nothing(Record):
    """No rollback is proposed.

    `target` is set if a person has rejected the rollback, since a person can still request a rollback to that target.
    """

    reason: str
    target: Target | None = None


class Restorable(Record):
    """What the substrate and the registry say about a service's revisions."""

    stored: Collection[Revision] = ()  # the substrate can start these as they ran
    irreversible: Collection[str] = ()  # versions


def stable(
    history: History, leaving: Revision, service: Service, known: Restorable, *, unasked: bool = False
) -> Target | Escalate:
    """Return the newest revision of the best `rank`, other than `leaving`, that was ready and is fit to run again.

    Escalate if there is no such revision, if `leaving` is irreversible, or if a rollback from it has already failed.
    """
    if leaving.version in known.irreversible:
        return Escalate(reason=f"version {leaving.version}, which it would leave, is marked irreversible")
    skipped: list[str] = []
    left = history.of_revision(leaving)
    others = (each for each in history.candidates() if not each.revision.matches(leaving))
    unasked = unasked or (left is not None and left.has_failed)  # a person gets the target that the incident offers
    # A release that failed on another member comes last, since going there splits the application.
    ranked = sorted(others, key=lambda each: (each.failed_elsewhere, rank(history, each, leaving, unasked=unasked)))
    for release in ranked:
        is_failed_rollback = release.origin is Origin.ROLLBACK and release.has_failed
        if is_failed_rollback and left is not None and left.number < release.number:
            failed = f"its rollback to {release.revision.version or 'its last definition'} has failed"
            return Escalate(reason=f"{failed}, and an older version is restored only if you name it")
        reason = _unfit(release, service, known)
        if not reason:
            later = (each for each in ranked if each.number > release.number and not _unfit(each, service, known))
            return _target(release, left, leaving, passed_over=len(list(later)))
        skipped.append(f"{release.revision.version or 'an earlier definition'} {reason}")
    dormant = next((each for each in history.releases if each.dormant and not each.revision.matches(leaving)), None)
    if dormant is not None and not skipped and not _unfit(dormant, service, known):
        reason = f"version {dormant.revision.version} was set while {service.name} was scaled to zero"
        return Target(release=dormant, params=revisions.rollback_params(dormant.revision), reason=reason)
    detail = f" ({'; '.join(skipped[:SKIPPED_MAX])})" if skipped else ""
    return Escalate(reason=f"no other version of {service.name} is known to have worked here{detail}")


def _unfit(release: Release, service: Service, known: Restorable) -> str:
    """Return why the release's revision cannot be the target of a rollback, or "" if it can be."""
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


def _target(release: Release, left: Release | None, leaving: Revision, *, passed_over: int) -> Target:
    """Return `release` as the target of a rollback from the revision `leaving`, whose release is `left`.

    `passed_over` counts the later releases that were ready too, and rank below `release`.
    The rollback's parameters usually name only the version. They name the definition too if both revisions have the
    same version, or if another tool made `left`, and so may have changed more than the image.
    """
    revision = release.revision
    leaves_external = left is not None and left.origin is Origin.EXTERNAL
    same_version = revision.version == leaving.version
    name = "its earlier revision" if same_version else f"version {revision.version}"
    if release.phase is Phase.PASSED and release.watch_seq and not leaves_external:
        reason = f"{name} passed watch {show_id('V', release.watch_seq)}"
    else:
        reason = f"{name} was fully ready" if passed_over else f"{name} was the last to be fully ready"
    if passed_over:
        later = f"{passed_over} later, unverified releases" if passed_over > 1 else "a later, unverified release"
        reason = f"{reason} (the rollback passes over {later})"
    if release.alert:
        reason = f"{reason}, although the alert {release.alert} fired while it ran"
    if revision.definition and (leaves_external or same_version):
        return Target(release=release, params=revisions.rollback_params(revision), reason=reason)
    if release.pinned:
        caveat = "its tag still names the failed image, which applying the manifest again would bring back"
        return Target(release=release, params={"version": release.pinned}, reason=f"{reason}; {caveat}", caveat=caveat)
    return Target(release=release, params={"version": revision.version}, reason=reason)


def revision_named(history: History, version: str, service: Service) -> Revision | None:
    """Return the revision that a rollback to `version` restores: the last good one, other than the one that runs."""
    current = history.current
    good = (each for each in history.candidates() if not (each.has_failed or service.quarantine_of(each.revision)))
    return next((each.revision for each in good if each.revision.version == version and each is not current), None)


def as_observed(history: History, service: Service, seen: ObservedService) -> History:
    """Return the history with this observation applied, as the next pass will record it."""
    # The history takes no observation during a rollout, and none that is out of date.
    if history.rolling is not None or seen.observed_at <= history.at:
        return history
    history, running = progression.found_dormant(history, seen), progression.Running.of(seen)
    external = service.capabilities.adopts and not seen.released_with_other
    return progression.observed(history, running, seen.observed_at, external=external)


def obsolete(history: History, number: int, service: Service, seen: ObservedService | None) -> Nothing | None:
    """Return why the release with this number no longer needs a rollback, or None if it still needs one."""
    if seen is not None:
        history = as_observed(history, service, seen)
    release = history.numbered(number)
    if release is None:
        return Nothing(reason="its release is no longer on record")
    version = release.revision.version
    if release.phase is Phase.KEPT:
        return Nothing(reason=f"version {version} has recovered and passed a watch")
    if (later := history.successor(release)) is not None:
        by = "another tool has released" if later.origin is Origin.EXTERNAL else "there is a later release of"
        return Nothing(reason=f"{by} {service.name} since")
    if _is_gone(history, release, seen):
        return Nothing(reason=f"version {version} is no longer running")
    return None


def _is_gone(history: History, release: Release, seen: ObservedService | None) -> bool:
    """Whether every replica has left the release's revision."""
    if history.rolling is not None and seen is not None:  # the history takes no observation during a rollout
        running = running_revisions(seen)
        if len(running) == 1 and not release.revision.matches(running[0]):
            return True
    if release.failure is None:
        return not release.runs
    # A failed release stays FAILED until its replicas are replaced, and `progression` then moves it to ROLLED_BACK or
    # SUPERSEDED. The caller has already handled KEPT, the only other way out of FAILED.
    return release.phase is not Phase.FAILED


def checked(target: Target | Escalate, service: Service, seen: ObservedService) -> Target | Escalate:
    """Return the target, or an escalation if the observation shows that the target cannot be restored."""
    if isinstance(target, Escalate):
        return target
    obstacle = cannot_restore(target.release.revision, service, seen)
    return Escalate(reason=obstacle, unrestorable=True) if obstacle else target
