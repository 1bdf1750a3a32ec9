"""Find the conditions that people should know of, but that open no incident since the service does not look failed."""

from collections.abc import Iterator

from fleetwarden.domain.availability.crash_loops import crashes_often
from fleetwarden.domain.availability.judgement import Availability
from fleetwarden.domain.concerns import Concern, Found, Topic
from fleetwarden.domain.fleet import ObservedService
from fleetwarden.domain.next_steps import Verb
from fleetwarden.domain.reasons import Reason
from fleetwarden.domain.sentences import listed

TOPICS = (Topic.PRESUMED_JOB, Topic.LOST_DATA, Topic.LOST_SNAPSHOTS, Topic.CRASHES)


def found_in(name: str, seen: ObservedService, *, is_left_alone: bool) -> Iterator[Concern]:
    """Yield the concerns that an observation shows. Each topic has to be among `TOPICS`, so that it can end.

    A service `is_left_alone` if the plane does not act on it, or if it has a fault, which its incident tells.
    """
    if seen.lost_data_at is not None:
        reason = Found.STARTED_WITHOUT_DATA.of(warning=seen.warning)
        yield _concern(Topic.LOST_DATA, name, reason, str(seen.lost_data_at), Verb.EXPLAIN, severity="critical")
    if seen.lost_snapshots:
        reason = Found.COPIES_VANISHED.of(service=name, copies=seen.lost_snapshots)
        yield _concern(Topic.LOST_SNAPSHOTS, name, reason, listed(seen.lost_snapshots), Verb.LIST_SNAPSHOTS)
    if not is_left_alone and (crashes := _crash_concern(name, seen)) is not None:
        yield crashes


def presumed_job(name: str, seen: ObservedService) -> Concern:
    """Return the concern for a workload that has exited and is presumed to be a job.

    Such a workload is not restarted. A recreated workload has a new uid, and so is reported again.
    """
    reason = Found.TAKEN_FOR_JOB.of(service=name, state=Availability.PRESUMED_JOB.exemption)
    return _concern(Topic.PRESUMED_JOB, name, reason, seen.uid, Verb.RESTART)


def _crash_concern(name: str, seen: ObservedService) -> Concern | None:
    """Return a concern if a revision keeps crashing, but too rarely to have a fault."""
    if seen.recycling:  # this worker also exits by design, so short runs do not show that it crashes
        return None
    for each in seen.instances:
        if each.crashes and crashes_often(
            each.crashes, each.crashed_after_s, seen.observed_at - (each.started_at or 0)
        ):
            minutes = round((each.crashed_after_s or 0) / 60)
            reason = Found.CRASHES_OFTEN.of(service=name, version=each.version, crashes=each.crashes, minutes=minutes)
            return _concern(Topic.CRASHES, name, reason, each.definition or each.version, Verb.LOGS)
    return None


def _concern(
    topic: Topic, name: str, reason: Reason, occurrence: str, verb: Verb, severity: str = "warning"
) -> Concern:
    return Concern(
        topic=topic, name=name, subject=name, reason=reason, severity=severity, occurrence=occurrence, verb=verb
    )
