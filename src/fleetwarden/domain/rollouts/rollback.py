"""Selects a rollback target: the last version verified healthy for this service.

Used after a failed watch and for manual rollbacks without a version. It skips versions whose latest watch failed, that
are quarantined or irreversible, whose rollout was aborted, or whose definition has changed. There is no target if the
failed version is irreversible.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

from fleetwarden.domain.actions import Kind
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.identifiers import show_id
from fleetwarden.domain.records import Record
from fleetwarden.domain.rollouts import versions
from fleetwarden.domain.rollouts.watch import DeployWatch, WatchStatus

__all__ = ["Target", "rollback_target", "verified_before", "way_back"]


class Target(Record):
    """A rollback target. `reason` cites the watch that verified it, or explains an empty `version`."""

    version: str
    reason: str


def rollback_target(
    watch: DeployWatch,
    service: Service,
    *,
    running: Collection[str],
    verdicts: Sequence[DeployWatch],
    quarantined: Collection[str],
    complete: Mapping[str, bool],
    found_healthy: str = "",
) -> Target:
    """Select the rollback target for a failed watch.

    `verdicts` are the service's watches that proved or failed a version, newest first. `complete` maps each version to
    whether its latest rollout finished. `found_healthy` is the version that was fully up before a deploy. It is the
    last resort for an adopted workload, whose first version no watch has seen.
    """
    if watch.kind == Kind.ROLLBACK:
        return Target(version="", reason="the failed action was a rollback, and a rollback is not rolled back")
    return verified_before(
        service,
        leaving={watch.version},
        running=running,
        verdicts=verdicts,
        quarantined=quarantined,
        complete=complete,
        found_healthy=found_healthy,
    )


def verified_before(
    service: Service,
    *,
    leaving: Collection[str],
    running: Collection[str],
    verdicts: Sequence[DeployWatch],
    quarantined: Collection[str],
    complete: Mapping[str, bool],
    found_healthy: str = "",
) -> Target:
    """Return the latest verified version not in `leaving`. Other arguments are as in `rollback_target`."""
    for version in leaving:
        if _irreversible(service, version):
            return Target(version="", reason=f"version {version}, which it would leave, is marked irreversible")
    judged: set[str] = set(leaving)
    passed: list[str] = []
    for watch in verdicts:
        if watch.version in judged:
            continue
        judged.add(watch.version)
        reason = _unfit(watch, service, running, quarantined, complete)
        if not reason:
            return Target(
                version=watch.version, reason=f"version {watch.version} passed watch {show_id('V', watch.seq)}"
            )
        passed.append(reason)
    if (
        service.capabilities.adopts
        and found_healthy not in {"", *judged, *quarantined}
        and set(running) != {found_healthy}
    ):
        return Target(version=found_healthy, reason=f"version {found_healthy} was healthy before the deploy")
    detail = f" ({'; '.join(passed[:5])})" if passed else ""
    return Target(version="", reason=f"no other version of {service.name} was verified healthy here{detail}")


def way_back(
    service: Service,
    *,
    last: str,
    rolled_back: bool,
    running: Collection[str],
    verdicts: Sequence[DeployWatch],
    quarantined: Collection[str],
    complete: Mapping[str, bool],
    found_healthy: str = "",
) -> Target:
    """Select the default target of a manual rollback.

    `last` is the latest rollout's version, or "", and `rolled_back` says whether that was a rollback. It is the version
    to leave, unless it no longer runs. After a partial rollout, the other running version can be the target.
    """
    if rolled_back:
        return Target(version="", reason=f"{service.name} was rolled back, and a rollback is not rolled back")
    return verified_before(
        service,
        leaving={last} if last and (last in running or not running) else running,
        running=running,
        verdicts=verdicts,
        quarantined=quarantined,
        complete=complete,
        found_healthy=found_healthy,
    )


def _unfit(
    watch: DeployWatch,
    service: Service,
    running: Collection[str],
    quarantined: Collection[str],
    complete: Mapping[str, bool],
) -> str:
    """Return why this version is not a valid rollback target, or ""."""
    version = watch.version
    if watch.status is WatchStatus.FAILED:
        return f"{version} failed watch {watch.id}"
    if version in quarantined:
        return f"{version} is in quarantine"
    if set(running) == {version}:
        return f"{version} is already running"
    if not complete.get(version, True):
        return f"the last roll-out of {version} was aborted"
    if not versions.runnable(service, version):
        return f"{version} is no longer in the registry"
    if _irreversible(service, version):
        return f"{version} is marked irreversible"
    now = versions.definition(service, version)
    if watch.definition and now and watch.definition != now:
        return f"{version} has a different definition than when it passed"
    return ""


def _irreversible(service: Service, version: str) -> bool:
    spec = service.versions.get(version)
    return spec is not None and spec.irreversible
