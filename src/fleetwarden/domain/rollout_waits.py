"""Why a rollout waits. One table gives each reason its text, and says what a person can do if it does not end."""

from collections.abc import Mapping
from enum import StrEnum, auto

from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.records import Record


class WaitReason(StrEnum):
    """What a rollout waits for. `_RULES` has the meaning of each reason in words."""

    # At any time
    UNOBSERVED = auto()
    HELD = auto()
    HELD_AFTER_JOB = auto()
    MEMBER = auto()
    STEP_RETRY = auto()
    STEP_STALLED = auto()
    WORK = auto()
    WORK_OVERDUE = auto()
    # Before the first replica
    PULL = auto()
    RISKS = auto()
    OLD_COPY_RECOVERS = auto()
    BACKUP = auto()
    JOB = auto()
    JOB_OVERDUE = auto()
    # For a snapshot
    STOP = auto()
    STOP_FAILED = auto()
    TASK = auto()
    DATABASE = auto()
    RESTORE_OVERDUE = auto()
    RESTORE_FAILED = auto()
    RESTORE_GIVEN_UP = auto()
    WRITER = auto()
    WRITER_BEFORE_ROLLBACK = auto()
    # During a replacement
    REPLICA = auto()
    REPLICA_OVERDUE = auto()
    IMAGE = auto()
    IMAGE_OVERDUE = auto()
    FORBIDDEN = auto()
    OTHER_TOOL = auto()
    # Between two replicas
    APPROVAL = auto()
    PAUSED = auto()
    STEP_PAUSE = auto()
    OUTAGE = auto()
    FAILS_IN_OUTAGE = auto()
    RESTARTED_IN_OUTAGE = auto()
    REPAIR = auto()
    RECOVERY = auto()
    PROBE = auto()
    CHECK = auto()
    NO_SIGNAL = auto()


class WayOut(StrEnum):
    """What a person can do about a wait that may never end by itself."""

    APPROVE = auto()
    PROMOTE = auto()
    ABORT = auto()
    EXPLAIN = auto()  # find out what holds the rollout
    REMOVE_CAUSE = auto()
    ACCEPT = auto()  # remove the cause, or accept the data as it is


class _Rule(Record):
    """The text of one reason to wait. With a `way_out`, the wait is a stall, which needs a person."""

    text: str  # `{0}` and `{1}` stand for the parts of the wait's detail, and `{all}` for all of them
    way_out: WayOut | None = None


_R = WaitReason
_RULES: Mapping[WaitReason, _Rule] = {
    _R.UNOBSERVED: _Rule(text="it cannot be observed: {0}"),
    _R.HELD: _Rule(text="{0}"),
    _R.HELD_AFTER_JOB: _Rule(
        text="{0}, although its job has run: its old replicas may fail on the migrated data", way_out=WayOut.EXPLAIN
    ),
    _R.MEMBER: _Rule(text="waiting for {0} to {1}"),
    _R.STEP_RETRY: _Rule(text="a step has failed, and is retried: {0}"),
    _R.STEP_STALLED: _Rule(text="a step has failed, and is retried: {0}", way_out=WayOut.REMOVE_CAUSE),
    _R.WORK: _Rule(text="waiting for the work of {0}, with a limit at {1}"),
    _R.WORK_OVERDUE: _Rule(text="still waiting for the work of {0}", way_out=WayOut.PROMOTE),
    _R.PULL: _Rule(text="{0}"),
    _R.RISKS: _Rule(text="{all}", way_out=WayOut.APPROVE),
    _R.OLD_COPY_RECOVERS: _Rule(text="waiting for {0}, which may be recovering its data"),
    _R.BACKUP: _Rule(text="waiting for its backup"),
    _R.JOB: _Rule(text="waiting for its job {0}"),
    _R.JOB_OVERDUE: _Rule(text="its job {0} has run for more than {1} s", way_out=WayOut.ABORT),
    _R.STOP: _Rule(text="waiting for its replicas to exit"),
    _R.STOP_FAILED: _Rule(text="the stop before its restore has failed, and is retried; {0}", way_out=WayOut.ACCEPT),
    _R.DATABASE: _Rule(text="waiting for its database to {0}"),
    _R.TASK: _Rule(text="waiting for the {0} of its data"),
    _R.RESTORE_OVERDUE: _Rule(text="waiting for the restore of its data", way_out=WayOut.ACCEPT),
    _R.RESTORE_FAILED: _Rule(text="its restore has failed, and is retried; {0}", way_out=WayOut.ACCEPT),
    _R.RESTORE_GIVEN_UP: _Rule(
        text="its restore is no longer repeated, since its data keeps changing; {0}", way_out=WayOut.ACCEPT
    ),
    _R.WRITER: _Rule(text="{0} can write to its data: stop that", way_out=WayOut.ACCEPT),
    _R.WRITER_BEFORE_ROLLBACK: _Rule(text="{0} can write to its data: stop that", way_out=WayOut.ABORT),
    _R.REPLICA: _Rule(text="replacing {0}: waiting for {1}"),
    _R.REPLICA_OVERDUE: _Rule(text="replacing {0}: waiting for {1}", way_out=WayOut.ABORT),
    _R.IMAGE: _Rule(text="replacing {0}: waiting for its image{1}"),
    _R.IMAGE_OVERDUE: _Rule(text="replacing {0}: waiting for its image{1}", way_out=WayOut.ABORT),
    _R.FORBIDDEN: _Rule(
        text="replacing {0}: waiting for the policy to allow it, since its old copy no longer fits its data",
        way_out=WayOut.REMOVE_CAUSE,
    ),
    _R.OTHER_TOOL: _Rule(text="replacing {0}: waiting for the tool that has stopped it"),
    _R.APPROVAL: _Rule(text="it now requires approval ({0})", way_out=WayOut.APPROVE),
    _R.PAUSED: _Rule(text="paused by {0}"),
    _R.STEP_PAUSE: _Rule(text="pausing with {0} of {1} updated"),
    _R.OUTAGE: _Rule(text="a new replica could not be judged, because {0}"),
    _R.FAILS_IN_OUTAGE: _Rule(text="{0} fails, but {1}"),
    _R.RESTARTED_IN_OUTAGE: _Rule(text="{0} was restarted, but {1}"),
    _R.REPAIR: _Rule(text="{0} awaits its repair"),
    _R.RECOVERY: _Rule(text="{0} may recover from an outage"),
    _R.PROBE: _Rule(text="the latest probe of {0} has failed"),
    _R.CHECK: _Rule(text="a check fails: {0}"),
    _R.NO_SIGNAL: _Rule(text="the new replicas cannot be judged: {0}", way_out=WayOut.PROMOTE),
}


class Wait(Record):
    """What a rollout waits for. `detail` has the names and causes that its text mentions."""

    reason: WaitReason
    detail: tuple[str, ...] = ()
    until: Micros | None = None  # the end of a timed pause

    @property
    def text(self) -> str:
        return _RULES[self.reason].text.format(*self.detail, all="; and ".join(self.detail))

    @property
    def way_out(self) -> WayOut | None:
        """What a person can do, or None if the wait ends by itself."""
        return _RULES[self.reason].way_out


def wait_for(reason: WaitReason, *detail: str) -> Wait:
    """Return a wait. `detail` fills the placeholders in the reason's text."""
    return Wait(reason=reason, detail=detail)
