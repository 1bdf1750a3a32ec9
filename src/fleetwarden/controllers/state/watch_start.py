"""Start a watch in the transaction that settles its action, and retry rollbacks that had no effect.

If the observation behind a repair shows the watched replicas down, the running watch fails; otherwise the new watch
takes over a version under evaluation.  A rollback without effect is requeued under a new key a few times, then
notified.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

import msgspec

from fleetwarden.controllers.state.watch_finish import end_watch
from fleetwarden.domain.actions import ActionRequest, Kind, OutboxRecord, Outcome, Source, stands_for_intent
from fleetwarden.domain.identifiers import SECOND, JsonValue, Micros, digest
from fleetwarden.domain.lifecycles import ApprovalState, OutboxState
from fleetwarden.domain.rollouts.versions import ROLLOUTS
from fleetwarden.domain.rollouts.watch import DeployWatch, OnFail, Probe, Sight, WatchStatus, WatchVerdict, with_probe
from fleetwarden.ports.stores import Page, Tx, WorkDraft
from fleetwarden.ports.watches import WatchDraft

__all__ = [
    "ATTEMPTS_MAX",
    "GRACE_S",
    "WORK_KIND",
    "begin_watch",
    "fail_rollout",
    "had_no_effect",
    "is_watched",
    "key_of_attempt",
    "on_trial",
    "open_watch",
    "requeue_rollback",
    "retry_follow_up",
    "step_of",
    "work_key",
]

WORK_KIND = "deploy_watch"
GRACE_S = 15.0
CHAIN_MAX = 50  # watches that took each other's place, looked back over
WATCHED = frozenset({Kind.RESTART, Kind.START, Kind.DEPLOY, Kind.ROLLBACK})


def is_watched(request: ActionRequest, *, down_too: bool) -> bool:
    """Whether a watch follows: a growing count that follows load is watched, a shrinking one where policy says so."""
    if stands_for_intent(request):
        return request.source == Source.AUTOSCALER and (request.direction == "up" or down_too)
    return request.kind in WATCHED


def on_trial(request: ActionRequest, to: OutboxState, outcome: Outcome) -> bool:
    """Whether a deploy that failed has brought its version in all the same: a part that fails is judged as a whole is,
    and not tried again and again."""
    dry = request.dry_run or outcome.dry_run
    return request.kind == Kind.DEPLOY and to is OutboxState.FAILED and outcome.code == "partial" and not dry


def begin_watch(tx: Tx, record: OutboxRecord, outcome: Outcome, window_s: float) -> DeployWatch:
    """The watch of an action that has just succeeded, or failed in part.  Part of commit 2, or of a settlement."""
    request = record.request
    before = tx.watches.running(request.target)
    if before is not None and (shown := _shown_down(tx, before, request)) is not None:
        _fail(tx, before, shown)
        before = None
    return open_watch(tx, _draft(tx.now(), record, outcome, before, window_s), before)


def fail_rollout(tx: Tx, record: OutboxRecord, outcome: Outcome, window_s: float) -> DeployWatch:
    """The watch of a roll-out that stopped because the version did not come up: it has failed before it began.

    Quarantine and rollback follow as from a look.  Part of commit 2.
    """
    before = tx.watches.running(record.request.target)
    watch = open_watch(tx, _draft(tx.now(), record, outcome, before, window_s), before)
    return end_watch(tx, watch, WatchVerdict(status=WatchStatus.FAILED, reason=f"not up: {outcome.detail[:300]}"))


def open_watch(tx: Tx, draft: WatchDraft, before: DeployWatch | None) -> DeployWatch:
    """Begin a watch, visibly in the place of the one that runs, with its first step."""
    if before is not None:  # the running one has to end first: there is one for each service
        end_watch(tx, before, WatchVerdict(status=WatchStatus.REPLACED, reason="a later watch took its place"))
    watch = tx.watches.begin(draft)
    if before is not None:
        tx.watches.replaced(before.seq, watch.seq)
    tx.work.enqueue(step_of(watch, tx.now()))
    return watch


def step_of(watch: DeployWatch, now: Micros) -> WorkDraft:
    """The next step of a watch, due at once."""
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
    """The key of the work that carries a watch on."""
    return f"{WORK_KIND}:{watch.id if watch.action_seq is None else f'X-{watch.action_seq}'}"


def _draft(
    now: Micros, record: OutboxRecord, outcome: Outcome, before: DeployWatch | None, window_s: float
) -> WatchDraft:
    request = record.request
    facts = request.evidence.facts
    ran = str(facts.get("version", ""))
    rollout = request.kind in ROLLOUTS
    chosen = request.params.get("version", "") if rollout else outcome.evidence.get("version", "")
    from_replicas = _count_before(facts, request)
    grace = min(GRACE_S, window_s / 2)
    draft = WatchDraft(
        service=request.target,
        action_seq=record.seq,
        kind=request.kind,
        source=request.source,
        version=str(chosen or ("" if rollout else ran)),
        from_version=ran if rollout else "",
        from_replicas=from_replicas,
        replica=str(request.params["replica"]) if request.kind == Kind.RESTART and "replica" in request.params else "",
        changes_version=rollout,
        on_fail=_on_fail(request, from_replicas),
        grace_until=now + int(grace * SECOND),
        deadline=now + int(window_s * SECOND),
    )
    if before is None or not before.changes_version or rollout:
        return draft
    return msgspec.structs.replace(
        draft,
        version=before.version,
        from_version=before.from_version,
        replica="",  # the version as a whole stays on trial
        changes_version=True,
        on_fail=before.on_fail,
        grace_until=max(now, before.grace_until),
        deadline=max(draft.deadline, before.deadline),
    )


def _on_fail(request: ActionRequest, from_replicas: int | None) -> OnFail:
    if request.kind == Kind.DEPLOY:
        return OnFail.ROLLBACK
    if request.source == Source.AUTOSCALER and from_replicas is not None:
        return OnFail.SCALE_BACK
    return OnFail.ESCALATE


def _count_before(facts: Mapping[str, JsonValue], request: ActionRequest) -> int | None:
    """From how many replicas a change that follows load came."""
    if request.kind != Kind.SCALE:
        return None
    scaling = facts.get("scaling")
    told = scaling.get("from_replicas") if isinstance(scaling, Mapping) else None
    count = told if told is not None else facts.get("total")
    return count if type(count) is int else None


def _shown_down(tx: Tx, watch: DeployWatch, request: ActionRequest) -> Probe | None:
    """The look behind a repair, if it shows what this watch watches down after its grace period."""
    seen, facts = request.evidence.observed_at, request.evidence.facts
    if request.kind != Kind.RESTART or seen is None or seen <= watch.settled:
        return None
    repaired = watch.kind == Kind.RESTART  # what was repaired needs it again: no grace, or a crash loop eats the budget
    if seen < watch.grace_until and not repaired:
        return None
    instances = [one for one in facts.get("instances", ()) if isinstance(one, Mapping)]
    down = [one for one in instances if one.get("status") == "down"]
    if watch.replica:
        found = any(str(one.get("id")) == watch.replica for one in down)
    elif watch.changes_version and watch.version and any(one.get("version") for one in instances):
        ours = [one for one in instances if one.get("version") == watch.version]
        found = bool(ours) and all(one.get("status") == "down" for one in ours)
    else:
        found = facts.get("status") == "down"
    if not found and not _fell_again(tx, watch, request, down):
        return None
    why = "; ".join(f"#{one.get('id')} {one.get('detail')}" for one in down if one.get("detail"))
    return Probe(
        at=seen,
        sight=Sight.DOWN,
        ready=int(facts.get("ready", 0)),
        total=int(facts.get("total", 0)),
        version=str(facts.get("version", "")),
        detail=(why or str(facts.get("detail", "")) or "down, and repaired meanwhile")[:300],
    )


def _fell_again(tx: Tx, watch: DeployWatch, request: ActionRequest, down: Sequence[Mapping[str, JsonValue]]) -> bool:
    """Whether this very replica was repaired under the watches that this one took over from: replicas that fall in
    turns replace each other's watches, and would hide each other's falls for ever."""
    replica, seen = str(request.params.get("replica", "")), request.evidence.observed_at
    mine = next((one for one in down if str(one.get("id")) == replica), None)
    if mine is None or seen is None or (watch.changes_version and mine.get("version", "") != watch.version):
        return False
    for one in tx.watches.list(Page(target=watch.service, limit=CHAIN_MAX)):
        if one.seq != watch.seq and one.status is not WatchStatus.REPLACED:
            break
        if one.kind != Kind.RESTART or one.action_seq is None:
            break
        if one.deadline > seen and str(tx.outbox.get(one.action_seq).request.params.get("replica", "")) == replica:
            return True
    return False


def _fail(tx: Tx, watch: DeployWatch, probe: Probe) -> None:
    seen = msgspec.structs.replace(
        watch,
        probes=with_probe(watch.probes, probe),
        made=watch.made + 1,
        usable=watch.usable + 1,
        last_at=probe.at,
    )
    end_watch(tx, seen, WatchVerdict(status=WatchStatus.FAILED, reason=f"down: {probe.detail}"))


ATTEMPTS_MAX = 3  # of one watch's rollback that came to nothing
WATCHES_READ = 200


def had_no_effect(record: OutboxRecord) -> bool:
    """Whether it was never begun, or evidence or a person said afterwards that it had not been done as a whole."""
    if record.state is OutboxState.ABANDONED:
        return record.approval_seq is None  # a grant is carried out all the same, until it ends
    return record.state is OutboxState.FAILED and record.settled_by != ""


def key_of_attempt(tx: Tx, watch: DeployWatch) -> str | None:
    """The idempotency key of what a watch proposes now: the same however often its step is done; None after the last.

    The next one is due once nothing came of the one before.
    """
    return next((key for key in _keys(watch) if not _lost(tx, key)), None)


def retry_follow_up(tx: Tx, record: OutboxRecord) -> None:
    """Put the follow-up back whose rollback this was, if nothing came of it.  Part of what ended the record."""
    if had_no_effect(record):
        requeue_rollback(tx, record.request)


def requeue_rollback(tx: Tx, request: ActionRequest) -> None:
    """Put the follow-up back that asked for this, if it is a watch's rollback: no pass would ask for it again."""
    if request.kind != Kind.ROLLBACK or request.source != Source.DEPLOY_WATCH:
        return
    first = request.key.partition(".")[0]  # a grant's request has the key of the one that was asked about in front
    for watch in tx.watches.of_versions(request.target, WATCHES_READ):
        failed = watch.status is WatchStatus.FAILED and watch.on_fail is OnFail.ROLLBACK
        if failed and first in _keys(watch):
            tx.watches.follow_again(watch.seq)
            tx.work.enqueue(step_of(watch, tx.now()))
            return


def _keys(watch: DeployWatch) -> Iterator[str]:
    for attempt in range(ATTEMPTS_MAX):
        named = ["deploy_watch", watch.service, watch.seq, watch.started]
        yield digest(named if attempt == 0 else [*named, attempt]).removeprefix("sha256:")


def _lost(tx: Tx, key: str) -> bool:
    decision = tx.decisions.by_key(key)
    if decision is None:
        return False
    asked = decision.approval_seq
    record = tx.outbox.by_key(key) if asked is None else tx.outbox.by_approval(asked)
    if record is None:
        return asked is not None and tx.approvals.get(asked).status is ApprovalState.EXPIRED
    return had_no_effect(record)
