"""The words of concerns, and of their ends. A text that does not name `{service}` is written after the subject."""

from collections.abc import Mapping

from fleetwarden.domain.concerns import Found
from fleetwarden.domain.next_steps import Verb
from fleetwarden.wording.entries import Entry
from fleetwarden.wording.notices import KEEP_OR_REVERT, run

_STAYS = "this is the second external change, so it stays until an operator decides; repairs go on"
_NO_SIGNAL = "{service} has lacked a scaling signal for {minutes} minutes"

ENTRIES: Mapping[str, Entry] = {
    Found.TAKEN_FOR_JOB: Entry(
        "{service} {state}, so it is not restarted",
        "Label it fleetwarden.job=true if it is meant to end, and else give it a restart policy",
        joint=". ",
    ),
    Found.STARTED_WITHOUT_DATA: Entry("check its data", "{warning}", help="missing-data-folder"),
    Found.DATA_WARNING_ENDED: Entry("the warning about the data of {service} has ended"),
    Found.COPIES_VANISHED: Entry(
        "{service} has lost copies of its data, which something else has removed", "{copies:list}"
    ),
    Found.CRASHES_OFTEN: Entry(
        "{service} {version:version} has crashed {crashes} times",
        "lately after about {minutes} min each, and Docker keeps restarting it. Read its logs",
        joint=", ",
    ),
    Found.ROLLOUT_WAITS: Entry("the rollout waits with {updated} of {total} updated", "{why}", joint=". "),
    Found.RESTART_WAITS: Entry("the restart waits with {updated} of {total} updated", "{why}", joint=". "),
    Found.OUTCOME_UNKNOWN: Entry(
        "{action} has an unknown outcome",
        "[{report}. ]It is not retried. Unless an observation settles it, check the service and record the outcome",
    ),
    Found.OUTCOME_SETTLED: Entry("{action}, whose outcome was unknown, has {outcome}"),
    Found.DRIFT_REPEATED: Entry("{service} was {change}", f"{_STAYS} ({{drift}}). {KEEP_OR_REVERT}"),
    Found.DRIFT_REPEATED_WHILE_AUTOSCALED: Entry(
        "{service} was {change}", f"{_STAYS}, and so does scaling up ({{drift}}). {KEEP_OR_REVERT}"
    ),
    Found.DRIFT_REPEATED_OF_AUTOSCALED_COUNT: Entry(
        "{service} was {change}",
        "this is the second external change of an autoscaled count, so the service only scales up for now ({drift}). "
        f"To end that, remove replicas from its manifest or Compose file, and run: {run(Verb.REASSERT)}",
    ),
    Found.DRIFT_DECIDED: Entry("the external change is {status}, and needs no decision now ({drift})"),
    Found.WAITS_FOR_WORK: Entry("{service} is still busy, so {change} keeps waiting", "to go ahead now: {command}"),
    Found.WAITS_FOR_READING: Entry(
        "{change} keeps waiting for the work of {service}, which cannot be read",
        "{problem}. To go ahead now: {command}",
    ),
    Found.WORK_CUT_FOR_MAX: Entry(
        "{service} has more replicas than its max, so the scale-down does not wait",
        "it cuts off the work of {replicas}",
    ),
    Found.WORK_CUT_OFF: Entry(
        "{service} was still busy after {minutes} minutes, so {change} goes ahead", "it cuts off the work of {replicas}"
    ),
    # Scaling
    Found.KEPT_FROM_SCALING: Entry("{service} has not scaled up for {minutes} minutes", "{why}"),
    Found.TOO_FEW_REPLICAS: Entry(
        "{service} has had too few replicas for {minutes} minutes", "the load needs {needed}, and {limit}"
    ),
    Found.LIMIT_MAX: Entry("max limits it to {count}; raise max"),
    Found.LIMIT_COST: Entry("its cost ceiling limits it to {count}; raise cost.ceiling_per_hour"),
    Found.LIMIT_COOLDOWN: Entry("its cooldown limits it to {count}; lower cooldown_up_s"),
    Found.LIMIT_BEHAVIOR: Entry("behavior.scaleUp limits it to {count}; relax its policies"),
    Found.LIMIT_OVERRIDE: Entry(f"an override limits it to {{count}}; run {run(Verb.CLEAR_OVERRIDE)}"),
    Found.LIMIT_STEP: Entry("its step limits it to {count}; raise scale_up_step, or relax behavior.scaleUp"),
    Found.SHORTFALL_ENDED: Entry("{service} is no longer kept from scaling up"),
    Found.SIGNAL_SOURCE_FAILS: Entry(
        "{service} has failed for {minutes} minutes, and {count} services lack a scaling signal ({services})",
        "{why}",
    ),
    Found.ALL_SIGNALS_LOST: Entry(f"{_NO_SIGNAL}, and is not autoscaled", "{why}"),
    Found.SOME_SIGNALS_LOST: Entry(f"{_NO_SIGNAL}, and only scales up, on its other signals", "{why}"),
    Found.SIGNALS_LOST_WITH_FALLBACK: Entry(
        f"{_NO_SIGNAL}, and has its fallback of {{fallback}} replicas as its minimum", "{why}"
    ),
    Found.SIGNALS_RETURNED: Entry("{service} no longer lacks a scaling signal"),
    Found.REPLICAS_MISSING: Entry(
        "{ready} of the {wanted} requested replicas are ready, for {minutes} minutes (since {since:time})",
        "check the substrate's capacity and their logs",
        joint="; ",
    ),
    Found.REPLICAS_PLACED: Entry("{service} is no longer waiting for requested replicas"),
    # Updates
    Found.UPDATE_AVAILABLE: Entry(
        "{image:version} is available", "{why}[. To deploy it: {deploy}][. To retry once that is fixed: {retry}]"
    ),
    Found.UPDATE_HELD: Entry("{image:version} is available, but held", "{why}[. To retry once that is fixed: {retry}]"),
    Found.NOT_UPDATED: Entry("{service} is not updated", "{why}"),
    Found.UPDATES_WOULD_ASK: Entry("The updates of {service} wait for you", "{why}", help="data-without-a-copy"),
    Found.ALL_PROTECTED: Entry(
        "{protected} protected",
        "Each update first examines and copies the data that it can change, and asks if it cannot"
        "[, except as you have chosen for {accepted:list}]",
        joint=". ",
    ),
    Found.SOME_UNPROTECTED: Entry(
        "{protected} protected. {asking} a word from you",
        "{questions:sentences} Until you answer, such an update waits for approval",
        help="data-without-a-copy",
        joint=". ",
    ),
    Found.CANNOT_POLL: Entry("{repository} cannot be checked for updates", "{why}"),
    # The plane
    Found.FILE_INVALID: Entry("{service} is invalid", "{problem}; {fallback}"),
    Found.POLICY_INVALID: Entry("using the last good policy", "{problem}"),
    Found.REGISTRY_UNUSABLE: Entry("repairs and scaling are suspended", "{problem}"),
    Found.REGISTRY_INVALID: Entry("using the last good registry", "{problem}"),
    Found.REGISTRY_ENTRY_INVALID: Entry(
        "invalid entry",
        "at {problem}[. The last valid version stays in force for: {kept}]"
        "[. Not repaired or scaled until corrected: {services}]"
        "[. Not autoscaled, for an invalid scaling block: {unscaled}]",
        joint=" ",
    ),
    Found.SCALING_BLOCK_INVALID: Entry(
        "invalid scaling block, so no autoscaling (see status)", "{services}[ ({problem})]"
    ),
    Found.FILE_VALID: Entry("{service} is valid again"),
    Found.HOSTS_DISAGREE: Entry("The hosts disagree", "{difference}, so {consequence}"),
    Found.HOSTS_AGREE: Entry("The hosts agree again"),
    Found.STORE_RESTORED: Entry(
        "the {service} was restored from the backup of {taken}", "it is frozen until an admin releases it", joint="; "
    ),
    Found.STORE_RELEASED: Entry("{by} released it after its restore, and actions resume", "{why}"),
}
