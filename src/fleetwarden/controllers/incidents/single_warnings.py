"""Warn once of a condition that opens no incident, since the service does not look failed."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping

from fleetwarden.domain.availability.judgement import Availability
from fleetwarden.domain.fleet import ObservedInstance, ObservedService
from fleetwarden.domain.images import abbreviated
from fleetwarden.domain.notifications.kinds import NoticeKind
from fleetwarden.ports.stores import Tx

__all__ = ["warn_of_crashes", "warn_of_lost_data", "warn_of_presumed_jobs"]

KEPT_MAX = 2000


def warn_of_presumed_jobs(tx: Tx, workloads: Iterable[tuple[str, str]]) -> None:
    """Warn of each workload, given by name and uid, that is taken for a job. A recreated one is reported again."""
    for name in _unreported(tx, "presumed_jobs", workloads):
        summary = (
            f"{name} {Availability.PRESUMED_JOB.exemption}, so it is not restarted. Label it "
            "fleetwarden.job=true if it is meant to end, and else give it a restart policy"
        )
        _warn(tx, name, "warning", summary, "restart")


def warn_of_lost_data(tx: Tx, services: Iterable[ObservedService]) -> None:
    """Warn once of each start that seems to have been without the service's data."""
    by_name = {each.name: each for each in services}
    for name in _unreported(tx, "lost_data", ((name, str(each.lost_data_at)) for name, each in by_name.items())):
        _warn(tx, name, "error", f"{name}: {by_name[name].warning}", "explain")


def warn_of_crashes(tx: Tx, replicas: Mapping[str, ObservedInstance]) -> None:
    """Warn once for each revision of a service that keeps crashing. `replicas` has one replica for each service."""
    revisions = [(name, each.definition or each.version) for name, each in replicas.items()]
    for name in _unreported(tx, "crashes", revisions):
        replica = replicas[name]
        summary = (
            f"{name} {abbreviated(replica.version)} has crashed {replica.crashes} times, lately after about "
            f"{(replica.crashed_after_s or 0) / 60:.0f} min each, and Docker keeps restarting it. Read its logs"
        )
        _warn(tx, name, "warning", summary, "logs")


def _unreported(tx: Tx, fact: str, occurrences: Iterable[tuple[str, str]]) -> Iterator[str]:
    """Yield the services whose occurrence differs from the last reported one, which is stored under `fact`."""
    tx.lock_admission(exclusive=True)
    reported = dict(tx.facts.get(fact) or {})
    for name, occurrence in occurrences:
        if reported.pop(name, None) != occurrence:
            yield name
        reported[name] = occurrence
    tx.facts.put(fact, dict(list(reported.items())[-KEPT_MAX:]))


def _warn(tx: Tx, name: str, severity: str, summary: str, command: str) -> None:
    """Write a notice that offers `fleetwarden COMMAND NAME`."""
    tx.journal.write(
        topic="notice",
        actor="reconciler",
        subject=name,
        severity=severity,
        summary=summary,
        detail={**NoticeKind.INCIDENT.detail(), "command": f"fleetwarden {command} {name}"},
    )
