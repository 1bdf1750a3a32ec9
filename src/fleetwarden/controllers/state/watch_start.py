"""Start a watch in the transaction that settles its action.

If the observation behind a repair shows the watched replicas down, the running watch fails; otherwise the new watch
takes over a version under evaluation.
"""

from collections.abc import Mapping, Sequence

import msgspec

from fleetwarden.controllers.state import releases
from fleetwarden.controllers.state.watch_finish import end_watch
from fleetwarden.domain.actions import ActionRequest, Kind, OutboxRecord, Outcome, Source, stands_for_intent
from fleetwarden.domain.failures import Halted
from fleetwarden.domain.identifiers import SECOND, JsonValue, Micros, describe_replicas
from fleetwarden.domain.lifecycles import OutboxState
from fleetwarden.domain.releases.history import EXTERNAL, FailureCause, Origin, Release
from fleetwarden.domain.releases.revisions import DEFINITION, releases_edit, to_watch
from fleetwarden.domain.releases.versions import (
    ABORTED,
    CHECK_FAILED,
    JOB_FAILED,
    MEMBER_FAILED,
    NOT_UP,
    ROLLOUTS,
    SHARED_OUTAGE,
    SUPERSEDED,
    failed_by,
)
from fleetwarden.domain.rollout_state import CheckState, Rollout
from fleetwarden.domain.rollouts.report import failure_cause
from fleetwarden.domain.watches.watch import (
    CRASHES_MAX,
    RECOVERY,
    DeployWatch,
    Findings,
    OnFail,
    Probe,
    ProbeResult,
    WatchStatus,
    WatchVerdict,
    down_verdict,
    with_probe,
)
from fleetwarden.ports.stores import Page, Tx, WorkDraft
from fleetwarden.ports.watches import WatchDraft

WORK_KIND = "deploy_watch"
GRACE_S = 15.0
CHAIN_MAX = 50  # replaced watches to search
_CAUSES: Mapping[str, FailureCause | None] = {  # any other halt says nothing about its revision
    ABORTED: FailureCause.ABORTED,
    CHECK_FAILED: FailureCause.CHECK,
    JOB_FAILED: None,
    NOT_UP: None,
    MEMBER_FAILED: FailureCause.TOGETHER,
}
WATCHED = frozenset({Kind.RESTART, Kind.START, Kind.DEPLOY, Kind.ROLLBACK})


def is_watched(request: ActionRequest, *, down_too: bool) -> bool:
    """Whether the action gets a watch. Autoscaler scale-ups do; scale-downs only with `down_too`."""
    if stands_for_intent(request):
        return request.source == Source.AUTOSCALER and (request.direction == "up" or down_too)
    return request.kind in WATCHED


def on_trial(request: ActionRequest, to: OutboxState, outcome: Outcome) -> bool:
    """Whether a failed deploy was partly applied. It is then watched like a complete one instead of retried."""
    dry = request.dry_run or outcome.dry_run
    partial = (
        to is OutboxState.FAILED and outcome.code == "partial" and not failed_by(outcome, SUPERSEDED, SHARED_OUTAGE)
    )
    return request.kind == Kind.DEPLOY and partial and not dry


def begin_watch(
    tx: Tx, record: OutboxRecord, outcome: Outcome, window_s: float, release: Release | None
) -> DeployWatch:
    """Start the watch for a successful or partly applied action, as part of commit 2 or a settlement."""
    request = record.request
    before = tx.watches.running(request.target)
    if before is not None and (shown := _shown_down(tx, before, request)) is not None:
        _fail(tx, before, shown)
        before = None
    return open_watch(tx, _of_release(_draft(tx.now(), record, outcome, before, window_s), release), before)


def fail_rollout(
    tx: Tx, record: OutboxRecord, outcome: Outcome, window_s: float, release: Release | None
) -> DeployWatch:
    """Record an already failed watch for a rollout whose version did not come up, as part of commit 2.

    Quarantine and rollback follow as for any failed watch.
    """
    before = tx.watches.running(record.request.target)
    watch = open_watch(tx, _of_release(_draft(tx.now(), record, outcome, before, window_s), release), before)
    cause = next((cause for code, cause in _CAUSES.items() if failed_by(outcome, code)), FailureCause.HALTED)
    failure = failure_cause(record.rollout, outcome)
    halt = None if record.rollout is None else record.rollout.halt
    if release is not None and halt is not None and halt.reason.code == Halted.FAILED_IN_OUTAGE:
        releases.not_judged(tx, watch.service, release)
    return end_watch(tx, watch, WatchVerdict(status=WatchStatus.FAILED, failure=failure, cause=cause))


def _of_release(draft: WatchDraft, release: Release | None) -> WatchDraft:
    """Return the draft of a rollback's watch with the follow-up that its release's origin calls for.

    A rollback to a release that has no verdict yet is followed up like that release.
    """
    if release is None or draft.kind != Kind.ROLLBACK:
        return draft
    return msgspec.structs.replace(
        draft,
        on_fail=OnFail.ESCALATE if release.origin is Origin.ROLLBACK else OnFail.ROLLBACK,
        source=EXTERNAL if release.origin is Origin.EXTERNAL else draft.source,
        findings=msgspec.structs.replace(draft.findings, restored=True),
    )


def open_watch(tx: Tx, draft: WatchDraft, before: DeployWatch | None) -> DeployWatch:
    """Start a watch and enqueue its first step, marking any running watch as replaced."""
    if before is not None:  # only one watch may run per service
        end_watch(tx, before, WatchVerdict(status=WatchStatus.REPLACED, reason="replaced by a later watch"))
    watch = tx.watches.begin(draft)
    if before is not None:
        tx.watches.replaced(before.seq, watch.seq)
    releases.watch_began(tx, watch, before)
    tx.work.enqueue(step_of(watch, tx.now()))
    return watch


def step_of(watch: DeployWatch, now: Micros) -> WorkDraft:
    """Return the work item for the next step of a watch, due at `now`."""
    return WorkDraft(
        kind=WORK_KIND,
        key=work_key(watch),
        payload={
            "action": watch.action_seq or 0,
            "service": watch.service,
            "kind": watch.kind,
            "watch": watch.seq,
            "rollout": watch.changes_version,
            "version": watch.version,
        },
        not_before=now,
        deadline=watch.deadline,
        target=watch.service,
    )


def work_key(watch: DeployWatch) -> str:
    """Return the key of the watch's work item."""
    return f"{WORK_KIND}:{watch.id if watch.action_seq is None else f'X-{watch.action_seq}'}"


def _draft(
    now: Micros, record: OutboxRecord, outcome: Outcome, before: DeployWatch | None, window_s: float
) -> WatchDraft:
    """Return the watch for an action. A repair's watch takes over the release that the watch `before` judges."""
    request = record.request
    facts = request.evidence.facts
    edit = request.revision if releases_edit(request) else None
    ran = str(facts.get("version", "")) if edit is None else edit.version
    rollout = request.kind in ROLLOUTS or edit is not None
    chosen = request.params.get("version", "") if rollout else outcome.evidence.get("version", "")
    chosen = chosen if edit is None else ran
    named = "" if (watched := to_watch(request)) is None else watched.definition
    from_replicas = _count_before(facts, request)
    grace = min(GRACE_S, window_s / 2)
    draft = WatchDraft(
        service=request.target,
        action_seq=record.seq,
        kind=request.kind,
        source=request.source,
        version=str(chosen or ("" if rollout else ran)),
        definition=str(outcome.evidence.get(DEFINITION, named)),  # an actuator may know more of it than the request
        from_version=ran if rollout else "",
        from_replicas=from_replicas,
        replica=str(request.params["replica"]) if request.kind == Kind.RESTART and "replica" in request.params else "",
        changes_version=rollout,
        on_fail=_on_fail(request, from_replicas),
        grace_until=now + int(grace * SECOND),
        deadline=now + int(window_s * SECOND),
        findings=_carried_over(record.rollout),
    )
    if before is None or not before.changes_version or rollout:
        return draft
    return msgspec.structs.replace(
        draft,
        version=before.version,
        definition=before.definition,
        from_version=before.from_version,
        replica="",  # keep evaluating the whole version
        changes_version=True,
        on_fail=before.on_fail,
        grace_until=max(now, before.grace_until),
        deadline=max(draft.deadline, before.deadline),
        source=before.source if before.source == EXTERNAL else draft.source,
        findings=msgspec.structs.replace(before.findings, crashes=before.findings.crashes + _crashed(before, request)),
    )


def _carried_over(rollout: Rollout | None) -> Findings:
    """Return the findings that a watch takes from its rollout: the checks that passed beside stable replicas."""
    states = {} if rollout is None or not rollout.paused else rollout.checks
    checks = {name: CheckState(compared=True) for name, state in states.items() if state.compared}
    return Findings(checks=checks)


def _crashed(watch: DeployWatch, request: ActionRequest) -> bool:
    """Whether the request repairs a replica of the watched version that failed after the grace period."""
    facts, replica = request.evidence.facts, str(request.params.get("replica"))
    late = (request.evidence.observed_at or 0) >= watch.grace_until and not facts.get("follows_dependency")
    named = [each for each in facts.get("instances", ()) if str(each.get("id")) == replica]
    down = any(each.get("status") == "down" and each.get("version") == watch.version for each in named)
    shared = watch.findings.partial and not facts.get("ready")
    return request.kind == Kind.RESTART and watch.changes_version and late and down and not shared


def _on_fail(request: ActionRequest, from_replicas: int | None) -> OnFail:
    """Return what follows if the watch of this request fails."""
    if request.kind == Kind.DEPLOY or releases_edit(request):
        return OnFail.ROLLBACK
    if request.source == Source.AUTOSCALER and from_replicas is not None:
        return OnFail.SCALE_BACK
    return OnFail.ESCALATE


def _count_before(facts: Mapping[str, JsonValue], request: ActionRequest) -> int | None:
    """Return the replica count before an autoscaling change."""
    if request.kind != Kind.SCALE:
        return None
    scaling = facts.get("scaling")
    from_replicas = scaling.get("from_replicas") if isinstance(scaling, Mapping) else None
    count = from_replicas if from_replicas is not None else facts.get("total")
    return count if type(count) is int else None


def _shown_down(tx: Tx, watch: DeployWatch, request: ActionRequest) -> Probe | None:
    """Return the repair's observation as a probe, if it shows the watched replicas down after the grace period."""
    seen, facts = request.evidence.observed_at, request.evidence.facts
    if request.kind != Kind.RESTART or seen is None or seen <= watch.settled or facts.get("follows_dependency"):
        return None
    if watch.findings.partial and not facts.get("ready"):  # the other replicas share the outage
        return None
    repaired = watch.kind in (Kind.RESTART, RECOVERY)  # no grace after a repair, or a crash loop exhausts the budget
    if seen < watch.grace_until and not repaired:
        return None
    instances = [instance for instance in facts.get("instances", ()) if isinstance(instance, Mapping)]
    down = [instance for instance in instances if instance.get("status") == "down"]
    if watch.replica:
        found = any(str(instance.get("id")) == watch.replica for instance in down)
    elif watch.changes_version and watch.version and any(instance.get("version") for instance in instances):
        ours = [instance for instance in instances if instance.get("version") == watch.version]
        found = bool(ours) and all(instance.get("status") == "down" for instance in ours)
    else:
        found = facts.get("status") == "down"
    found = found or (_crashed(watch, request) and watch.findings.crashes + 1 >= CRASHES_MAX)
    if not found and not _fell_again(tx, watch, request, down):
        return None
    detail = describe_replicas((str(each.get("id")), str(each.get("detail") or "is down")) for each in down)
    return Probe(
        at=seen,
        sight=ProbeResult.DOWN,
        ready=int(facts.get("ready", 0)),
        total=int(facts.get("total", 0)),
        version=str(facts.get("version", "")),
        detail=(detail or str(facts.get("detail", "")) or "it is down")[:300],
        output=str(down[0]["output"]) if down and all("output" in each for each in down) else "",
    )


def _fell_again(tx: Tx, watch: DeployWatch, request: ActionRequest, down: Sequence[Mapping[str, JsonValue]]) -> bool:
    """Whether this replica was already repaired under a watch that this one replaced.

    Replicas that crash alternately replace each other's watches, which would otherwise hide the crash loop.
    """
    replica, seen = str(request.params.get("replica", "")), request.evidence.observed_at
    target = next((instance for instance in down if str(instance.get("id")) == replica), None)
    if target is None or seen is None or (watch.changes_version and target.get("version", "") != watch.version):
        return False
    for earlier in tx.watches.list(Page(target=watch.service, limit=CHAIN_MAX)):
        if earlier.seq != watch.seq and earlier.status is not WatchStatus.REPLACED:
            break
        if earlier.kind != Kind.RESTART or earlier.action_seq is None:
            break
        if (
            earlier.deadline > seen
            and str(tx.outbox.get(earlier.action_seq).request.params.get("replica", "")) == replica
        ):
            return True
    return False


def _fail(tx: Tx, watch: DeployWatch, probe: Probe) -> None:
    """End a running watch as failed, with the probe that shows its replicas down."""
    seen = msgspec.structs.replace(
        watch,
        probes=with_probe(watch.probes, probe),
        made=watch.made + 1,
        usable=watch.usable + 1,
        last_at=probe.at,
    )
    end_watch(tx, seen, down_verdict(probe))


def watch_of_release(tx: Tx, service: str, release: Release, source: Source) -> DeployWatch:
    """Return the running watch that judges the release. If there is none, withdraw its verdict and open one."""
    watch = tx.watches.running(service)
    if watch is not None and watch.seq == release.watch_seq:
        return watch
    releases.reopened(tx, service, release)
    draft = WatchDraft(
        service=service,
        action_seq=None,
        kind=Kind.DEPLOY,
        source=source,
        version=release.revision.version,
        definition=release.revision.definition,
        changes_version=True,
        on_fail=OnFail.ROLLBACK,
        grace_until=tx.now(),
        deadline=tx.now(),
    )
    return open_watch(tx, draft, watch)
