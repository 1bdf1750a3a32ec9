"""Selects a rollback target: the stable version, which is the last one that was fully ready and has not failed.

It is known from a passed watch, or from the observation before the deploy that replaced it. Used after a failed watch,
for manual rollbacks without a version, and for new replicas of a service whose revision has failed. Irreversible
versions are skipped, and there is no target if the failed version is irreversible.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import TypedDict, Unpack

from fleetwarden.domain.actions import Kind
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.records import Record
from fleetwarden.domain.rollouts import versions
from fleetwarden.domain.rollouts.watch import DeployWatch, WatchStatus

__all__ = ["UNRESTORED", "KnownVersions", "Target", "rollback_target", "verified_before", "way_back"]

UNRESTORED = "unrestored"  # in a rollback's evidence: a part of the release that a person has to take back


class Target(Record):
    """A rollback target. `reason` cites the evidence that it worked, or explains an empty `version`."""

    version: str
    reason: str


class KnownVersions(TypedDict, total=False):
    """What is known about a service's versions."""

    verdicts: Sequence[DeployWatch]  # the watches that proved or failed one, newest first
    quarantined: Collection[str]
    complete: Mapping[str, bool]  # whether its latest rollout finished
    ready_at: Mapping[str, Micros]  # when a deploy last found it fully ready
    stored: Collection[str]  # the substrate can start it as it ran
    irreversible: Collection[str]  # besides those that the registry marks now


def rollback_target(
    watch: DeployWatch, service: Service, *, running: Collection[str], **known: Unpack[KnownVersions]
) -> Target:
    """Select the rollback target for a failed watch."""
    if watch.kind == Kind.ROLLBACK:
        return Target(version="", reason="the failed action was a rollback, and a rollback is not rolled back")
    return verified_before(service, leaving={watch.version}, running=running, **known)


def way_back(
    service: Service, *, last: str, rolled_back: bool, running: Collection[str], **known: Unpack[KnownVersions]
) -> Target:
    """Select the default target of a manual rollback.

    `last` is the latest rollout's version, or "", and `rolled_back` says whether that was a rollback. It is the version
    to leave, unless it no longer runs. After a partial rollout, the other running version can be the target.
    """
    if rolled_back:
        return Target(version="", reason=f"{service.name} was rolled back, and a rollback is not rolled back")
    leaving = {last} if last and (last in running or not running) else running
    return verified_before(service, leaving=leaving, running=running, **known)


def verified_before(
    service: Service, *, leaving: Collection[str], running: Collection[str], **known: Unpack[KnownVersions]
) -> Target:
    """Return the stable version among those not in `leaving`."""
    for version in leaving:
        if _irreversible(service, version, known):
            return Target(version="", reason=f"version {version}, which it would leave, is marked irreversible")
    latest: dict[str, DeployWatch] = {}
    ready_at = known.get("ready_at", {})
    for watch in known.get("verdicts", ()):
        recovered = watch.status is WatchStatus.FAILED and ready_at.get(watch.version, 0) > (watch.ended_at or 0)
        if not (watch.follows_rollback and recovered):
            latest.setdefault(watch.version, watch)
    seen_at = {version: watch.ended_at or 0 for version, watch in latest.items()}
    seen_at |= {version: max(at, seen_at.get(version, 0)) for version, at in ready_at.items()}
    skipped: list[str] = []
    for version in sorted((each for each in seen_at if each not in leaving), key=lambda each: -seen_at[each]):
        verdict = latest.get(version)
        if not (reason := _unfit(version, verdict, service, running, known)):
            evidence = "was healthy before the deploy" if verdict is None else f"passed watch {verdict.id}"
            return Target(version=version, reason=f"version {version} {evidence}")
        skipped.append(reason)
    detail = f" ({'; '.join(skipped[:5])})" if skipped else ""
    return Target(version="", reason=f"no other version of {service.name} was verified healthy here{detail}")


def _unfit(
    version: str, watch: DeployWatch | None, service: Service, running: Collection[str], known: KnownVersions
) -> str:
    """Return why this version is not a valid rollback target, or ""."""
    if watch is not None and watch.status is WatchStatus.FAILED:
        return f"{version} failed watch {watch.id}"
    if version in known.get("quarantined", ()):
        return f"{version} is in quarantine"
    if set(running) == {version}:
        return f"{version} is already running"
    if not known.get("complete", {}).get(version, True):
        return f"the last roll-out of {version} was aborted"
    if _irreversible(service, version, known):
        return f"{version} is marked irreversible"
    if version in known.get("stored", ()):
        return ""
    if not versions.runnable(service, version):
        return f"{version} is no longer in the registry"
    now = versions.definition(service, version)
    if watch is not None and watch.definition and now and watch.definition != now:
        return f"{version} has a different definition than when it passed"
    return ""


def _irreversible(service: Service, version: str, known: KnownVersions) -> bool:
    spec = service.versions.get(version)
    return version in known.get("irreversible", ()) or (spec is not None and spec.irreversible)
