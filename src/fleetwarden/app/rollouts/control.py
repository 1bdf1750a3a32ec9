"""An operator's commands for a running rollout. Each only changes its record; the controller acts on that."""

from collections.abc import Callable

from msgspec.structs import replace

from fleetwarden.app.auth.commands import CommandGate
from fleetwarden.app.auth.identity import Caller, Role, require
from fleetwarden.controllers.admission.context import PolicyContext, PolicyInputs
from fleetwarden.controllers.execution.executor import CADENCE as EXECUTOR
from fleetwarden.controllers.execution.rollout_policy import approvers_of, ruling_on
from fleetwarden.controllers.runtime.wakeups import Wakeups
from fleetwarden.controllers.state import releases
from fleetwarden.controllers.state.application_reports import may_be_aborted, members_of, split_of
from fleetwarden.controllers.state.authors import record_rollback_author
from fleetwarden.controllers.state.watch_finish import end_watch
from fleetwarden.controllers.state.watch_start import step_of
from fleetwarden.domain.actions import Kind, Needed, OutboxRecord
from fleetwarden.domain.errors import Conflict, Misconfigured, NotFound, Refused
from fleetwarden.domain.fleet import Fleet, Service
from fleetwarden.domain.identifiers import JsonValue
from fleetwarden.domain.notices import Notice, NoticeCode, NoticeKind
from fleetwarden.domain.policy.approvers import progress, vote_problem
from fleetwarden.domain.policy.authors import Author
from fleetwarden.domain.policy.commands import (
    Command,
)
from fleetwarden.domain.releases.applications import application_of
from fleetwarden.domain.releases.history import FailureCause
from fleetwarden.domain.rollout_state import Rollout
from fleetwarden.domain.rollout_waits import WaitReason, wait_for
from fleetwarden.domain.rollouts import steps
from fleetwarden.domain.rollouts.stalls import describe_data, stall_accepted
from fleetwarden.domain.rollouts.work import WITHOUT_WAITING, waits_for_work
from fleetwarden.domain.watches.watch import OnFail, WatchStatus, WatchVerdict
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.stores import Store, Tx

COMMANDS = ("pause", "resume", "promote", "abort", "accept")
_EVERY_REPLICA = 1_000_000


class RolloutControl:
    """Executes operators' commands for rollouts.

    `fleet` returns the current registry. The policy of `configuration` names the approvers of a promotion.
    """

    def __init__(
        self,
        store: Store,
        fleet: Callable[[], Fleet],
        wakes: Wakeups,
        rules: CommandGate | None = None,
        configuration: ConfigurationSource | None = None,
    ) -> None:
        self._store = store
        self._commands = rules or CommandGate(store)
        self._fleet = fleet
        self._wakes = wakes
        self._configuration = configuration

    def command(
        self, caller: Caller, name: str, command: str, *, reason: str = "", full: bool = False
    ) -> dict[str, JsonValue]:
        """Apply one of `COMMANDS` to the service's rollout, and return `{service, message}`.

        Raises Forbidden, NotFound, Misconfigured, or Conflict if the command does not apply.
        """
        service = self._fleet().services.get(name)
        group = "" if service is None else service.group
        if not (command == "promote" and caller.may(Role.APPROVER, group)):
            require(caller, Role.OPERATOR, group)
        if service is None:
            raise NotFound(f"no service {name!r} in the registry")
        if command not in COMMANDS or (full and command != "promote"):
            raise Misconfigured(
                f"invalid rollout command; expected one of {', '.join(COMMANDS)}, and full only to promote"
            )
        effect = Command(kind=Kind.ROLLBACK if command in ("abort", "accept") else Kind.DEPLOY, target=name)
        why = f"{caller.person}: {reason}" if reason else caller.person

        inputs = None if self._configuration is None else PolicyInputs(self._configuration)

        def run(tx: Tx) -> str:
            if command == "accept" and (stuck := _stalled_on_data(tx, name)) and stuck.rollout:
                tx.outbox.roll(replace(stuck, rollout=stall_accepted(stuck.rollout, why)))
                tx.after_commit(self._wakes.waker(EXECUTOR))
                message = f"goes on with the data as it is: {describe_data(stuck.rollout)}"
            elif command == "accept":
                message = _accept_rollback(tx, name)
            elif (running := tx.outbox.rollout_of(name)) is None:
                require(caller, Role.OPERATOR, group)
                message = _abort_watch(tx, service, command, why, caller.author)
            else:
                record = tx.outbox.get((_to_abort(tx, running) if command == "abort" else running).seq)
                if record.rollout is None or record.rollout.halt is not None or record.finished_at is not None:
                    raise Conflict(f"the rollout of {name} is already ending", code="no_rollout")
                if command == "abort" and not may_be_aborted(tx, record):
                    message = f"the rollback of {name} cannot be aborted, since it has begun to restore the data"
                    raise Conflict(message, code="no_rollout", hint=f"fleetwarden rollout status {name}")
                rollout, message = _commanded(name, record.rollout, command, why, caller.person, full=full)
                if command == "promote" and inputs is not None:
                    rollout, message = _approved(inputs.open(tx, [name]), record, service, caller, rollout, message)
                if command == "abort" and (release := tx.releases.of(name).rolling) is not None:
                    record_rollback_author(tx, name, release, caller.author)
                tx.outbox.roll(replace(record, rollout=rollout))
                tx.after_commit(self._wakes.waker(EXECUTOR))
            notice = Notice(
                kind=NoticeKind.ROLLOUT,
                reason=NoticeCode.ROLLOUT_COMMANDED.of(result=message, by=why),
                actor=caller.person,
                subject=name,
                facts={"subcommand": command},
            )
            tx.journal.notify(notice)
            return f"The rollout of {name} {message}"

        return {"service": name, "message": self._commands.run("rollout_command", caller, lambda _: [effect], run)}


def _commanded(name: str, rollout: Rollout, command: str, why: str, person: str, *, full: bool) -> tuple[Rollout, str]:
    """Apply a command to a running rollout. Also return the words that say what the rollout now does."""
    if command == "pause":  # it outlasts a step's pause, which the controller works out again after a resume
        wait = rollout.wait if rollout.is_at_work else wait_for(WaitReason.PAUSED, person)
        paused = replace(rollout, paused_by=person, wait=wait)
        return paused, "is paused after the current replica" if rollout.replica else "is paused"
    if command == "abort":
        aborted = steps.aborted(rollout, why)
        return aborted, f"is aborted{_after_abort(name, aborted)}"
    if command == "resume":
        if not rollout.paused_by:
            raise Conflict("no operator has paused this rollout", code="not_paused", hint="promote ends a step's pause")
        return replace(rollout, paused_by="", wait=rollout.wait if rollout.is_at_work else None), "goes on"
    if rollout.paused_by and not full:
        message = f"the rollout was paused by {rollout.paused_by}, not by a step"
        raise Conflict(message, code="not_paused", hint=f"fleetwarden rollout resume {name}")
    if not (full or rollout.until or waits_for_work(rollout) or (rollout.needs_person and not rollout.replica)):
        raise Conflict("the rollout is not in a step's pause", code="not_paused", hint="--full skips all later pauses")
    count = _EVERY_REPLICA if full else rollout.updated
    confirmed, wait = (*rollout.confirmed, *rollout.unconfirmed), rollout.wait if rollout.is_at_work else None
    if waits_for_work(rollout) and rollout.wait is not None:
        cutting = replace(rollout, promoted=count, paused_by="", confirmed=(*confirmed, WITHOUT_WAITING), wait=None)
        return cutting, f"goes on, and no longer waits for the work of {rollout.wait.detail[0]} or of later replicas"
    promoted = replace(rollout, promoted=count, paused_by="", confirmed=confirmed, wait=wait)
    return promoted, "goes on without further pauses" if full else "goes on to its next step"


def _after_abort(name: str, rollout: Rollout) -> str:
    """Say what an aborted rollout still does."""
    unfit = ", but its stopped replicas no longer fit its data, so they are still replaced"
    if rollout.is_stuck_one_way:
        return f"{unfit}; to start them as they are: fleetwarden rollout accept {name}"
    left = set(rollout.stopped) - {rollout.replica, *rollout.replaced}
    words = unfit if rollout.is_one_way and left else ""
    if rollout.release and (rollout.replaced or rollout.stopped_old):
        words += "; its rollback is proposed"
    return words


def _approved(
    context: PolicyContext, record: OutboxRecord, service: Service, caller: Caller, promoted: Rollout, message: str
) -> tuple[Rollout, str]:
    """Count a promotion as a vote if the policy names the rollout's approvers, or has begun to require one."""
    before, needed = record.rollout, approvers_of(context, record, service)
    assert before is not None
    if needed is None or (needed == Needed() and not before.awaits_approval):
        require(caller, Role.OPERATOR, service.group)
        return promoted, message
    require(caller, Role.APPROVER, service.group)
    if problem := vote_problem(needed, caller.teams):
        raise Refused(f"{caller.person} cannot promote the rollout: {problem}", code="not_an_approver")
    if caller.person == record.request.requested_by and not context.configuration.policy.options.allow_self_approval:
        message = f"{caller.person} requested the rollout and cannot approve its promotion"
        raise Refused(message, code="self_approval", hint="ask another approver")
    approvers = {**before.approvers, caller.person: caller.teams}
    full = promoted.promoted == _EVERY_REPLICA
    skippers = tuple(sorted({*before.skippers, caller.person} if full else set(before.skippers) - {caller.person}))
    if not (votes := progress(needed, [approvers[each] for each in (skippers if full else approvers)])).met:
        return replace(before, approvers=approvers, skippers=skippers), f"waits to be promoted, with {votes}"
    waives = {*before.waives, *ruling_on(context, record).queued_by}
    return replace(promoted, approvers={}, skippers=(), waives=tuple(sorted(waives))), message


def _to_abort(tx: Tx, record: OutboxRecord) -> OutboxRecord:
    """Return the rollout that an abort has to halt.

    For a member that only waits in a stopped application, that is the member whose replica is being replaced.
    """
    application, rollout = application_of(record.request), record.rollout
    if application is None or rollout is None or not rollout.stopped or rollout.replacing:
        return record
    running = filter(None, map(tx.outbox.rollout_of, application.names))
    return next((each for each in running if each.rollout and each.rollout.replica), record)


def _stalled_on_data(tx: Tx, name: str) -> OutboxRecord | None:
    """Return the service's running action if `rollout accept` can end its stall."""
    if (running := tx.outbox.rollout_of(name)) is None:
        return None
    record = tx.outbox.get(running.seq)
    rollout = record.rollout
    return record if rollout and (rollout.restore_stalled or rollout.is_stuck_one_way) else None


def _accept_rollback(tx: Tx, name: str) -> str:
    """Record that a person accepts a partial rollback, or an application whose members run different releases."""
    history = tx.releases.of(name)
    if (latest := history.latest) is None or not (latest.unrestored or split_of(tx, history)):
        message = f"{name} has no rollback that was done in part"
        raise Conflict(message, code="no_rollout", hint=f"fleetwarden rollout status {name}")
    for member in members_of(tx, latest) or (name,):
        releases.rollback_accepted(tx, member)
    return "is accepted as rolled back"


def _abort_watch(tx: Tx, service: Service, command: str, why: str, author: Author) -> str:
    """Abort a release whose action has ended, by failing its watch. No other command applies to such a release."""
    watch = tx.watches.running(service.name)
    if watch is None or watch.on_fail is not OnFail.ROLLBACK:
        raise Conflict(
            f"no rollout of {service.name} is running",
            code="no_rollout",
            hint=f"fleetwarden rollout status {service.name}",
        )
    if command != "abort":
        cause = "every replica is replaced" if service.capabilities.stepped else "its platform replaces the replicas"
        raise Conflict(f"the rollout of {service.name} can only be aborted: {cause}", code="no_steps")
    if (release := tx.releases.of(service.name).of_watch(watch.seq)) is not None:
        record_rollback_author(tx, service.name, release, author)
    ended = end_watch(
        tx, watch, WatchVerdict(status=WatchStatus.FAILED, reason=f"aborted by {why}", cause=FailureCause.ABORTED)
    )
    tx.work.enqueue(step_of(ended, tx.now()))
    return "is aborted; its rollback is proposed"
