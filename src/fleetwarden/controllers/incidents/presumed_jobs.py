"""Warn once of a workload that has ended and is only presumed to be a job."""

from __future__ import annotations

from collections.abc import Iterable

from fleetwarden.domain.availability.judgement import Availability
from fleetwarden.domain.notifications.kinds import NoticeKind
from fleetwarden.ports.stores import Tx

__all__ = ["warn_of_presumed_jobs"]

FACT = "presumed_jobs"  # by service: the workload that was reported
KEPT_MAX = 2000


def warn_of_presumed_jobs(tx: Tx, workloads: Iterable[tuple[str, str]]) -> None:
    """`workloads` has the name and uid of each. One that is created again is reported again."""
    tx.lock_admission(exclusive=True)
    warned = dict(tx.facts.get(FACT) or {})
    for name, uid in workloads:
        if warned.pop(name, None) != uid:
            tx.journal.write(
                topic="notice",
                actor="reconciler",
                subject=name,
                severity="warning",
                summary=f"{name} {Availability.PRESUMED_JOB.exemption}, so it is not restarted. Label it "
                "fleetwarden.job=true if it is meant to end, and else give it a restart policy",
                detail={**NoticeKind.INCIDENT.detail(), "command": f"fleetwarden restart {name}"},
            )
        warned[name] = uid
    tx.facts.put(FACT, dict(list(warned.items())[-KEPT_MAX:]))
