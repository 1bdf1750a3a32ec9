"""The three ways in which a step of a failed watch's follow-up ends: a retry, an escalation or a report."""

from fleetwarden.controllers.runtime.worker import Step
from fleetwarden.controllers.state.watch_finish import FollowUpResult, describe_failure
from fleetwarden.domain.identifiers import SECOND, Micros, seconds
from fleetwarden.domain.notices import Told
from fleetwarden.domain.records import Record
from fleetwarden.domain.releases.history import Release
from fleetwarden.domain.watches.watch import DeployWatch, OnFail

AGAIN_S = 5.0  # retry delay when a proposal is not yet possible
BUSY_S = 1.0  # shorter for a busy target, which may be under continual repair
HELD_S = 10.0  # retry delay during a freeze
PATIENCE: Micros = 3_600 * SECOND  # from the verdict until the follow-up is left to operators
HELD_PATIENCE: Micros = 86_400 * SECOND  # the same while a freeze, an allowance or an approval holds the follow-up
COOLDOWN_MAX: Micros = 86_400 * SECOND  # the longest that a scaling block may declare


class FailedWatch(Record):
    """A failed watch at the time `now`, with the release that it has judged, if any."""

    watch: DeployWatch
    release: Release | None
    now: Micros

    def retry(self, wait_s: float, why: str, *, held: bool = False) -> Step:
        """Return a retry after `wait_s`, or an escalation once the watch's verdict is too old to act on.

        `held` means that a freeze, a start allowance or an approval blocks the follow-up, which may then wait longer.
        """
        if self.watch.on_fail is OnFail.SCALE_BACK:
            patience = PATIENCE + COOLDOWN_MAX
        else:
            patience = HELD_PATIENCE if held else PATIENCE
        waited = self.now - (self.watch.ended_at or self.now)
        if waited + int(wait_s * SECOND) > patience:
            return self.escalate(f"abandoned after {seconds(waited) / 60:.0f} minutes: {why}")
        return Step.later(wait_s, why)

    def escalate(self, why: str, *, severity: str = "critical") -> FollowUpResult:
        """Return the end of a follow-up that takes no action, for the reason `why`.

        A person may read the notification by itself, so the notification also describes the failure.
        """
        note = f"no action is taken: {why}"
        failure = describe_failure(self.watch, self.release)
        notice = Told.WATCH_NOT_FOLLOWED_UP.of(service=self.watch.service, failure=failure, why=why)
        return FollowUpResult(after_s=None, note=note, severity=severity, notice=notice, refusal=why)

    def report(self, what: str) -> FollowUpResult:
        """Return the end of a follow-up that has made its proposal."""
        return FollowUpResult(after_s=None, note=what, severity="warning", notice=Told.WATCH_FOLLOWED_UP.of(step=what))
