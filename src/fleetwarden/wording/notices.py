"""The words of notices. A text that does not name `{service}` is written after the notice's subject."""

from collections.abc import Mapping

from fleetwarden.domain.next_steps import Verb, command_of
from fleetwarden.domain.notices import Act, NoticeCode
from fleetwarden.wording.entries import Entry


def run(verb: Verb) -> str:
    """Return the template of a step's command."""
    return command_of(verb, "{service}")


KEEP_OR_REVERT = f"To keep it: {run(Verb.ADOPT)}; to revert it: {run(Verb.REASSERT)}"
_OUTSIDE = "{service} was released outside fleetwarden with {change}, and is watched"
_ALERT = Entry("[{other}: ]{alert}", "{note} ({source}, {event})[. Runbook: {runbook}]")
_AFTER_CLOCK_STEP = "delays and budgets keep their length, and windows follow the new time"
_STOPPED = "[{all}. ]A stopped service is not repaired or updated until you start it."

ENTRIES: Mapping[str, Entry] = {
    Act.THE_RESTART: Entry("the restart[ of replica {replica}]"),
    Act.THE_SCALING: Entry("scaling[ to {replicas}]"),
    Act.THE_STOP: Entry("the stop"),
    Act.THE_START: Entry("the start"),
    Act.THE_DEPLOY: Entry("the deploy[ of {version:version}][ with {others}]"),
    Act.THE_ROLLBACK: Entry("the rollback[ to {version:version}]"),
    Act.THE_OTHER_ACTION: Entry("{kind}"),
    # Actions
    NoticeCode.ACTION_BEGUN: Entry("{action} goes ahead[, executed by {executor}]", "{purpose}"),
    NoticeCode.ACTION_WOULD_BEGIN: Entry("{action} would go ahead", "{purpose}"),
    NoticeCode.ACTION_NOT_BEGUN: Entry("{action} did not start and will be tried again", "{why}"),
    NoticeCode.ACTION_DONE: Entry("{action} is done[: {detail}][, after {precautions:list}]", "{notes}", joint=". "),
    NoticeCode.ACTION_DONE_IN_PART: Entry(
        "{action} is done in part[: {detail}][, after {precautions:list}]", "{notes}", joint=". "
    ),
    NoticeCode.ACTION_SIMULATED: Entry("{action} was simulated, and nothing was changed", "{report}"),
    NoticeCode.ACTION_FAILED: Entry("{action} failed", "{report}"),
    NoticeCode.ACTION_CANCELLED: Entry("{action} was cancelled", "{report}"),
    NoticeCode.ACTION_POSTPONED: Entry("{action} was postponed", "{report}"),
    NoticeCode.ACTION_LEFT_REMOVED: Entry("{service} is down", "{state}. Cause: {cause}"),
    NoticeCode.ACTION_SIDE_EFFECT: Entry("{action} has had a side effect", "{harm}"),
    NoticeCode.ACTION_KEEPS_FAILING: Entry(
        "its {kind} failed {count} times in a row",
        "it is retried with backoff, at most {pause_min} minutes apart if its rate limit allows"
        "[. The last failure: {cause}]",
        joint=", and ",
    ),
    NoticeCode.SCALING_KEEPS_FAILING: Entry(
        "its scale failed {count} times in a row",
        "it is retried while it is needed, if its rate limit allows[. The last failure: {cause}]",
        joint=", and ",
    ),
    NoticeCode.ACTION_NEEDS_OPERATOR: Entry(
        "{action} needs an operator", "{why}; approval cannot be requested: {ruling}"
    ),
    NoticeCode.BREAK_GLASS_USED: Entry(
        "{action} was requested with break-glass by {by} ({verdict}[, past its {passed} limit])", "{purpose}"
    ),
    # Approvals
    NoticeCode.APPROVAL_REQUESTED: Entry(
        "{action} waits for approval", "{why}[; {lasting}][. {approvers:capitalised}]"
    ),
    NoticeCode.APPROVAL_EXPIRES: Entry(
        "{action} still waits for approval, which expires at {expires_at:time}", "{granted} have granted it"
    ),
    NoticeCode.APPROVAL_EXPIRED: Entry(
        "{action} will not run, because its approval expired", "{why}; request it again if it is still needed"
    ),
    NoticeCode.APPROVAL_WITHDRAWN: Entry("{action} is withdrawn", "{why}"),
    NoticeCode.APPROVAL_VOIDED: Entry("{action} was approved, but not executed", "{why}"),
    # Releases and their watches
    NoticeCode.RELEASED_OUTSIDE: Entry(_OUTSIDE),
    NoticeCode.RELEASED_OUTSIDE_UNDOING: Entry(
        _OUTSIDE, "that undoes the plane's last change, so update the file that it came from", joint=". "
    ),
    NoticeCode.DOWNGRADED_OUTSIDE: Entry(
        _OUTSIDE,
        "that undoes its update, so it may fail on migrated data although it looks healthy. "
        "Unless that was meant, put {image} into its file, and apply that again",
        joint=". ",
    ),
    NoticeCode.FAILED_RELEASE_RETURNED: Entry(
        _OUTSIDE,
        "that revision has failed here before, and {tool} has applied it again. "
        "Revert it in the source that this tool applies",
        joint=". ",
    ),
    NoticeCode.RELEASE_KEPT: Entry(
        "{service} {version:version} had failed, and is kept",
        "it has recovered and passed watch {watch}"
        f"[ without its checks, so {{quarantine}} stays: {run(Verb.CLEAR_QUARANTINE)}]",
    ),
    NoticeCode.ROLLOUT_COMMANDED: Entry("the rollout {result} ({by})"),
    NoticeCode.QUARANTINE_CLEARED: Entry("{by} cleared the quarantine of version {versions}", "{why}"),
    NoticeCode.WATCH_OVERDUE: Entry(
        "{service} has no ready replica of version {version:version} after {window_s} s",
        "({ready} of {total} ready in all); it is watched until the platform gives up, or go back now: "
        "fleetwarden rollback {service}",
        joint=" ",
    ),
    NoticeCode.FAILED_AFTER: Entry("{service}[ {version:version}] failed after {occasion}"),
    NoticeCode.RELEASE_ENDED: Entry("{service}[ {version:version}] {ending}"),
    NoticeCode.WATCH_FAILED: Entry("{failure}[, and is in quarantine ({quarantine})]", "{cause}"),
    NoticeCode.WATCH_OF_ROLLBACK_FAILED: Entry(
        "{failure}[, and is in quarantine ({quarantine})]",
        "{cause}. It worked before, so check what was not restored, such as its data or a dependency",
    ),
    NoticeCode.WATCH_NOT_VERIFIED: Entry("{service} is not verified after {occasion}", "{why}"),
    NoticeCode.WATCH_NOT_JUDGED: Entry("{service} could not be judged after {occasion}", "{why}"),
    NoticeCode.CALLED_BACK: Entry("{service}[ {version:version}] is to go back", "{why}"),
    NoticeCode.WATCH_FOLLOWED_UP: Entry("{step}"),
    NoticeCode.WATCH_NOT_FOLLOWED_UP: Entry("{failure}, and no action is taken", "{why}"),
    # Incidents and alerts
    NoticeCode.INCIDENT_GOES_ON: Entry("{state}"),
    NoticeCode.INCIDENT_MERGED: Entry("{service} is now part of a wider incident", "{title}"),
    NoticeCode.INCIDENT_RESOLVED: Entry("Resolved: {title}"),
    NoticeCode.ALERT_ON_FAILING_SERVICE: _ALERT,
    NoticeCode.ALERT_ON_HEALTHY_SERVICE: _ALERT,
    NoticeCode.STORM_BEGUN: Entry(
        "storm",
        "{breakers}. Automatic actions are denied until the fleet has been stable for 5 minutes, "
        f"or: {run(Verb.CLEAR_BREAKER)}",
    ),
    NoticeCode.STORM_ENDED: Entry("the storm is over ({scopes})", "automatic repairs resume"),
    NoticeCode.STORM_CLEARED: Entry("{by} closed the circuit breaker ({scopes})", "{why}"),
    # Scaling and drift
    NoticeCode.SCALING_NOT_CONVERGED: Entry(
        "{service} was scaled to {wanted} and did not reach that count",
        "{wanted} ready replicas were not verified by {deadline:time}; "
        "check the substrate's capacity and the replicas' logs",
    ),
    NoticeCode.SCALING_INCONSISTENT: Entry("scaling to {wanted} was rejected", "{why}"),
    NoticeCode.DRIFT_AGREED: Entry("{service} was {change}", "that matches the desired state ({drift})"),
    NoticeCode.DRIFT_KEPT: Entry(
        "{service} was {change}", f"the change is kept for review[ until {{until:time}}] ({{drift}}). {KEEP_OR_REVERT}"
    ),
    NoticeCode.DRIFT_OF_AUTOSCALED_COUNT: Entry(
        "{service} was {change}", f"autoscaling continues from that count ({{drift}}). {KEEP_OR_REVERT}"
    ),
    NoticeCode.DRIFT_HOLD_ENDED: Entry(
        "{service} was {change}", "the hold period has ended, and the desired state is being restored"
    ),
    NoticeCode.OVERRIDE_EXPIRED: Entry("the override by {by} ({setting}) has expired"),
    NoticeCode.FREEZE_EXPIRED: Entry("the freeze of {scope} by {by} expired at {at:time}", "actions resume"),
    # The plane
    NoticeCode.CLOCK_SET_FORWARD: Entry(
        "the clock was set forward by {size_s:duration} at {at}", _AFTER_CLOCK_STEP, joint="; "
    ),
    NoticeCode.CLOCK_SET_BACK: Entry(
        "the clock was set back by {size_s:duration} at {at}", _AFTER_CLOCK_STEP, joint="; "
    ),
    NoticeCode.SHARDS_MOVED: Entry("the plane on {hosts} stopped renewing its leases", "moved {moves}"),
    NoticeCode.WORK_ABANDONED: Entry("the {job} job failed {attempts} times and was abandoned", "{error}"),
    # What the notifier concludes from several notices
    NoticeCode.REPAIRS_REPEATED: Entry("{service} has needed {count} restarts within a day", "{cause}"),
    NoticeCode.SEVERAL_UNDONE_OUTSIDE: Entry(
        "Another tool has undone the updates of {services:list}", "{each:sentences}"
    ),
    NoticeCode.ONE_STILL_STOPPED: Entry("{services:list} is still stopped by hand. No action needed", _STOPPED),
    NoticeCode.SEVERAL_STILL_STOPPED: Entry("{services:list} are still stopped by hand. No action needed", _STOPPED),
}
