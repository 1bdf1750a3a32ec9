"""The three ways in which a failed change's follow-up ends a step: a retry, an escalation or a report."""

from fleetwarden.controllers.runtime.worker import Step
from fleetwarden.controllers.state.watch_finish import FollowUpResult, describe_ending, describe_failure
from fleetwarden.domain.identifiers import SECOND, Micros, seconds
from fleetwarden.domain.notices import NoticeCode
from fleetwarden.domain.reasons import Reason
from fleetwarden.domain.records import Record
from fleetwarden.domain.releases.history import Release
from fleetwarden.domain.watches.watch import DeployWatch, OnFail
from fleetwarden.ports.stores import Tx, WorkItem

AGAIN_S = 5.0  # retry delay when a proposal is not yet possible
BUSY_S = 1.0  # shorter for a busy target, which may be under continual repair
HELD_S = 10.0  # retry delay during a freeze
TIMEOUT: Micros = 3_600 * SECOND  # from the verdict until the follow-up is left to operators
HELD_TIMEOUT: Micros = 86_400 * SECOND  # the same while a freeze, an allowance or an approval holds the follow-up
COOLDOWN_MAX: Micros = 86_400 * SECOND  # the longest that a scaling block may declare


class FailedChange(Record):
    """A change to follow up at the time `now`: a failed release, or a failed watch that has judged none.

    `watch` has given the verdict. A release that goes back with its application has no such watch.
    """

    service: str
    watch: DeployWatch | None
    release: Release | None
    now: Micros

    @classmethod
    def of(cls, tx: Tx, item: WorkItem) -> FailedChange:
        """Read the release or the watch that the work item names."""
        release = tx.releases.of(item.target).numbered(number_in(item, "release"))
        seq = number_in(item, "watch") if release is None else release.watch_seq
        watch = None if seq is None else tx.watches.these([seq]).get(seq)
        return cls(service=item.target, watch=watch, release=release, now=tx.now())

    @property
    def failed_at(self) -> Micros:
        if self.release is not None and self.release.failure is not None:
            return self.release.failure.at
        return (self.watch and self.watch.ended_at) or self.now

    @property
    def description(self) -> Reason:
        """The beginning of a notice, which says what has failed."""
        if self.watch is not None:
            return describe_failure(self.watch, self.release)
        assert self.release is not None
        return describe_ending(self.service, self.release.name, self.release)

    def retry(self, wait_s: float, why: str, *, held: bool = False) -> Step:
        """Return a retry after `wait_s`, or an escalation once the failure is too old to act on.

        `held` means that a freeze, a start allowance or an approval blocks the follow-up, which may then wait longer.
        """
        if self.watch is not None and self.watch.on_fail is OnFail.SCALE_BACK:
            timeout = TIMEOUT + COOLDOWN_MAX
        else:
            timeout = HELD_TIMEOUT if held else TIMEOUT
        waited = self.now - self.failed_at
        if waited + int(wait_s * SECOND) > timeout:
            return self.escalate(f"abandoned after {seconds(waited) / 60:.0f} minutes: {why}")
        return Step.later(wait_s, why)

    def escalate(self, why: str, *, severity: str = "critical") -> FollowUpResult:
        """Return the end of a follow-up that takes no action, for the reason `why`.

        A person may read the notification by itself, so the notification also describes the failure.
        """
        note = f"no action is taken: {why}"
        notice = NoticeCode.WATCH_NOT_FOLLOWED_UP.of(service=self.service, failure=self.description, why=why)
        return FollowUpResult(after_s=None, note=note, severity=severity, notice=notice, refusal=why)

    def report(self, what: str) -> FollowUpResult:
        """Return the end of a follow-up that has made its proposal."""
        return FollowUpResult(
            after_s=None, note=what, severity="warning", notice=NoticeCode.WATCH_FOLLOWED_UP.of(step=what)
        )


def number_in(item: WorkItem, name: str) -> int | None:
    """Return the number of the "watch" or the "release" that the work item names, or None."""
    number = item.payload.get(name)
    return number if type(number) is int else None
