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
    """Warn once of each workload that has exited and is not restarted, because it looks like a job.

    `workloads` are pairs of name and uid. A recreated workload has a new uid, and so is reported again.
    """
    for name in _unreported(tx, "presumed_jobs", workloads):
        summary = (
            f"{name} {Availability.PRESUMED_JOB.exemption}, so it is not restarted. Label it "
            "fleetwarden.job=true if it is meant to end, and else give it a restart policy"
        )
        _warn(tx, name, "warning", summary, "restart")


def warn_of_lost_data(tx: Tx, services: Iterable[ObservedService]) -> None:
    """Warn once each time that a service seems to have started without its data."""
    by_name = {each.name: each for each in services}
    starts = [(name, str(each.lost_data_at)) for name, each in by_name.items()]
    for name in _unreported(tx, "lost_data", starts):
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
    """Yield the services that need a warning, and then store their occurrences as reported under the key `fact`.

    `occurrences` pairs each service with a value that identifies the event, such as a uid or a start time. A service
    needs a warning if that value differs from the stored one. Only the newest KEPT_MAX entries are kept.
    """
    tx.lock_admission(exclusive=True)
    reported = dict(tx.facts.get(fact) or {})
    for name, occurrence in occurrences:
        last_reported = reported.pop(name, None)  # removed and added again, so that the newest entries are last
        if last_reported != occurrence:
            yield name
        reported[name] = occurrence
    newest = list(reported.items())[-KEPT_MAX:]
    tx.facts.put(fact, dict(newest))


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
