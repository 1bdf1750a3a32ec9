"""Operator proposals of built-in actions, admitted through the same gate as controller requests.

The ledger attributes them to the token's owner. Idempotency keys are per user: the same body gets the original
response, and a different one is a conflict. Break-glass is for administrators; it passes only freezes, maintenance
windows and rate limits above 0, and always notifies. Nothing is executed here.
"""

from collections.abc import Callable, Mapping
from functools import partial

import msgspec

from fleetwarden.app import serializers
from fleetwarden.app.actions.idempotency import check_request_fields, key_of, other_body
from fleetwarden.app.actions.moving_tags import resolved
from fleetwarden.app.auth.identity import Caller, Role, require, require_somewhere
from fleetwarden.app.plugins.substrates import check_count
from fleetwarden.controllers.admission.context import PolicyInputs
from fleetwarden.controllers.admission.gate import Admission, AdmissionResult, Gate
from fleetwarden.controllers.observation.collector import ObservationCollector
from fleetwarden.controllers.reconciler.controller import request_for
from fleetwarden.controllers.state.application_reports import parts_of, reported
from fleetwarden.controllers.state.desired import effective_configuration
from fleetwarden.controllers.state.effects import with_present_effect
from fleetwarden.controllers.state.overrides import describe_pin, effect_of_pin, may_expire_over
from fleetwarden.controllers.state.snapshots import removed_snapshot
from fleetwarden.controllers.state.versions import restorable
from fleetwarden.domain.actions import (
    ACTUATED_KINDS,
    BY_APPROVER,
    FOR_S,
    ActionDecision,
    ActionRequest,
    Kind,
    OutboxRecord,
    Revision,
    Source,
)
from fleetwarden.domain.availability.judgement import is_healthy
from fleetwarden.domain.busy.readings import cut_notes
from fleetwarden.domain.errors import Conflict, Misconfigured, NotFound, Refused, Retryable
from fleetwarden.domain.fleet import DesiredState, Mode, ObservedService, Presence, Service
from fleetwarden.domain.identifiers import JsonValue
from fleetwarden.domain.images import same_repository, same_tag, with_image_id
from fleetwarden.domain.next_steps import Verb, command_of
from fleetwarden.domain.policy.difference import IMPLIED_KIND
from fleetwarden.domain.policy.engine import Ruling
from fleetwarden.domain.policy.validation import FUTILE
from fleetwarden.domain.reconciliation.effect import Effect, effect_in
from fleetwarden.domain.reconciliation.impact import (
    summary_of,
    target_of,
    with_impact,
    with_lasting_effect,
    with_note,
)
from fleetwarden.domain.reconciliation.planner import PlannedAction, facts, start_count
from fleetwarden.domain.releases import revisions
from fleetwarden.domain.releases.application_release import Reported
from fleetwarden.domain.releases.applications import application_of, with_application
from fleetwarden.domain.releases.history import APPROVAL, History, Origin, Release, running_revisions
from fleetwarden.domain.releases.restoring import why_futile
from fleetwarden.domain.releases.revisions import AS_BEFORE
from fleetwarden.domain.releases.rollback import Escalate, Restorable, Target, as_observed, checked, stable
from fleetwarden.domain.releases.rollback_decision import writes_at_stake
from fleetwarden.domain.releases.versions import COPY, DATA, RUN_JOB_BY_HAND, SNAPSHOT, DataChoice
from fleetwarden.domain.sentences import listed
from fleetwarden.domain.updates.sets import may_be_job, updates_with
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.stores import Store, Tx
from fleetwarden.ports.system import IdSource
from fleetwarden.ports.updates import ImageRegistry
from fleetwarden.wording.effects import effect_lines

UPDATE = "update"  # in the params of a deploy: it begins the available update, with the whole application
# The defaults that are computed.
COMPLETED = {Kind.START.value: ("replicas",), Kind.ROLLBACK.value: ("version", "definition", SNAPSHOT)}

# Where the rules of the implied kind are stricter, the caller is pointed to that kind.
_OTHER_KIND: Mapping[tuple[str, str], str] = {
    (
        Kind.START,
        Kind.SCALE,
    ): "propose scale_service to change the count, or restart_service for replicas that are down",
    (Kind.ROLLBACK, Kind.DEPLOY): "declare the version, or roll back to one that ran: fleetwarden versions {}",
}


class ProposalOperations:
    """Handles operator proposals.

    `refusal` returns why no actuator could ever execute a request, or None. `update_of` returns the request that
    begins a service's update. `acting` lists the substrates with actuation enabled; on the others, proposals are
    decided and simulated.
    """

    def __init__(
        self,
        ids: IdSource,
        store: Store,
        configuration: ConfigurationSource,
        observations: ObservationCollector,
        gate: Gate,
        refusal: Callable[[ActionRequest, Service], str | None],
        registry: ImageRegistry,
        update_of: Callable[[str, str], ActionRequest],
        *,
        acting: frozenset[str],
    ) -> None:
        self._ids = ids
        self._store = store
        self._configuration = configuration
        self._observations = observations
        self._gate = gate
        self._refusal = refusal
        self._registry = registry
        self._update_of = update_of
        self._acting = acting

    def propose(
        self,
        caller: Caller,
        *,
        kind: str,
        target: str,
        params: Mapping[str, JsonValue],
        reason: str,
        key: str | None = None,
        break_glass: bool = False,
        shown: Effect | None = None,
    ) -> dict[str, JsonValue]:
        """Propose an action. Returns `{decision, decision_id, approval_id, action_id, reason, held, …}`.

        Raises Forbidden, Misconfigured (kind, key or reason), NotFound (target), Refused (no capable actuator),
        Conflict (target busy, key reused with a different body, or an effect beyond the `shown` one) or Retryable
        (target unobservable). A denial is recorded and returned, not raised.
        """
        require_somewhere(caller, Role.OPERATOR)
        _check_action_kind(kind)
        check_request_fields(reason, key)
        service = self._service(target)
        require(caller, Role.ADMIN if break_glass else Role.OPERATOR, service.group)
        inner = key_of(caller.person, key) if key else self._ids.new()
        if (before := self._store.read(lambda tx: tx.decisions.by_key(inner))) is not None:
            if _is_update(kind, params):
                _refuse_other_update(before.request, target, params, reason, break_glass)
                return self._response_for_decision(before)
            repeated = {**_left_out(kind, params, before.request), **_without_data_choice(kind, params)}
            named, given = str(before.request.params.get("version")), str(params.get("version"))
            if "@" not in given and same_tag(given, named):
                repeated["version"] = named  # its tag was resolved
            elif named != given == with_image_id(named, str(before.request.params.get(revisions.DEFINITION, ""))):
                repeated |= {each: before.request.params[each] for each in ("version", revisions.DEFINITION)}
            _refuse_other_body(before.request, kind, target, repeated, reason, break_glass)
            return self._response_for_decision(before)
        request = self._request(caller, service, kind, params, reason, inner, break_glass)
        for member in self._members_of(request) if kind == Kind.DEPLOY else ():
            require(caller, Role.ADMIN if break_glass else Role.OPERATOR, member.group)
        still = None if shown is None else partial(self._require_shown, request, shown)
        [admission] = self._gate.admit([request], fence=None, still=still)
        return self._response_to_admission(admission)

    def _require_shown(self, request: ActionRequest, shown: Effect, tx: Tx) -> None:
        if more := (effect_in(self._with_effect(request, tx)) or shown).beyond(shown):
            raise Conflict(f"Nothing was done: {more}", code="effect_changed", hint="read its preview again")

    def _with_effect(self, request: ActionRequest, tx: Tx) -> ActionRequest:
        fleet = effective_configuration(tx, self._configuration.current(), [request.target]).fleet
        return with_present_effect(tx, request, fleet.services.get(request.target))

    def preview(
        self, caller: Caller, *, kind: str, target: str, params: Mapping[str, JsonValue], break_glass: bool = False
    ) -> dict[str, JsonValue]:
        """The policy's verdict on a proposal, without making it.  Raises like `propose`."""
        require(caller, Role.VIEWER)
        _check_action_kind(kind)
        service, key = self._service(target), self._ids.new()
        request = self._request(caller, service, kind, params, "preview", key, break_glass)
        ruling, request = self._ruling(request), self._store.read(partial(self._with_effect, request))
        return {
            "kind": kind,
            "target": request.target,
            "group": request.group,
            "params": dict(request.params),
            "evidence": dict(request.evidence.facts),
            "dry_run": request.dry_run,
            "held": describe_pin(request),
            "impact": summary_of(request),
            "effect": effect_lines(request),
            "lasts": request.lasting_effect,
            "key": key,
            "verdict": ruling.verdict.value,
            "reason": ruling.reason,
            "rule": ruling.rule,
            "rule_source": ruling.rule_source,
            "numbers": dict(ruling.numbers),
        }

    def request_of(self, proposer: Caller, kind: str, target: str, params: Mapping[str, JsonValue]) -> ActionRequest:
        """The request that a proposal would send to the gate. No role is checked. Raises like `propose`."""
        return self._request(
            proposer, self._service(target), kind, params, "preview", self._ids.new(), break_glass=False
        )

    def _ruling(self, request: ActionRequest) -> Ruling:
        inputs = PolicyInputs(self._configuration)
        return self._store.read(lambda tx: inputs.open(tx, [request.target]).evaluate(request))

    def _completed(self, kind: str, params: Mapping[str, JsonValue], service: Service) -> Mapping[str, JsonValue]:
        """Fill in defaults: the desired replica count for a start, the stable revision for a rollback."""
        if kind == Kind.START and "replicas" not in params:
            as_before = params.get(AS_BEFORE) is True
            seen = self._observe_or_raise(service) if as_before or service.count_as_found else None
            count = service.replicas if seen is None else start_count(service, seen)
            return {**params, "replicas": (seen.stopped_from or seen.total or count) if seen and as_before else count}
        choice, params = _choice(kind, params), _without_data_choice(kind, params)
        if kind == Kind.ROLLBACK and not _names_revision(params):
            params = {**params, **self._stable(service, choice)}
        if not isinstance(version := params.get("version"), str) or params.keys() & {revisions.DEFINITION, "image"}:
            return dict(params)
        if kind == Kind.ROLLBACK:
            history = self._store.read(lambda tx: tx.releases.of(service.name))
            if (revision := history.of_image(version)) is not None:
                return {**params, **revisions.rollback_params(revision)}
            return {**params, "version": history.pinned(version)}
        if kind == Kind.DEPLOY:
            return {
                **params,
                "version": resolved(version, service, lambda: self._observe_or_raise(service), self._registry),
            }
        return dict(params)

    def _stable(self, service: Service, choice: DataChoice | None) -> Mapping[str, JsonValue]:
        """Return the parameters of the default rollback.

        Raises Refused if there is none or the running version came from a rollback, and Conflict while an action other
        than a deploy's rollout is open.
        """
        seen = self._observe_or_raise(service)

        def read(tx: Tx) -> tuple[History, Restorable, OutboxRecord | None]:
            history = as_observed(tx.releases.of(service.name), service, seen)
            record = tx.outbox.rollout_of(service.name) or tx.outbox.open_of(service.name)
            return history, restorable(tx, service, history, facts(seen)), record

        history, known, open_now = self._store.read(read)
        rollout = None if open_now is None or open_now.request.kind != Kind.DEPLOY else open_now.rollout
        if rollout is not None and not (rollout.stopped or rollout.runs_job):  # only an abort ends those
            open_now = None
        if open_now is not None:  # its result determines the version to roll back from
            raise Conflict(
                f"nothing was decided: {open_now.id} of {service.name} is still open",
                code="target_busy",
                hint=f"fleetwarden rollout abort {service.name}"
                if open_now.rollout
                else "try again later, or name the version",
            )
        unfinished = (each for each in history.releases if each.runs and not (each.is_rollback and each.partial))
        current, running = next(unfinished, history.current), running_revisions(seen)
        leaving = current.revision if current else next(iter(running), revisions.declared(service, service.version))
        copied = self._store.read(lambda tx: _copy_to_restore(tx, history, seen, choice))
        target = stable(history, leaving, service, known)
        if not (isinstance(target, Target) and why_futile(target.release.revision, seen)):  # the gate denies that
            target = checked(target, service, seen)
        if current is not None and current.origin is Origin.ROLLBACK:
            target = Escalate(reason=f"{service.name} was rolled back, and a rollback is not rolled back")
        elif current is not None and copied is not None and isinstance(target, Target):
            removed = self._store.read(lambda tx: removed_snapshot(tx, history, history.released or current))
            target = Escalate(reason=removed, unrestorable=True) if removed else target
        if isinstance(target, Escalate) and target.unrestorable:
            raise Refused(f"nothing was proposed: {target.reason}", code="not_served")
        if isinstance(target, Escalate):
            raise Refused(
                f"nothing was proposed: {target.reason}",
                code="no_verified_version",
                hint=f"name the version; fleetwarden versions {service.name} lists them",
            )
        return {**target.params, SNAPSHOT: copied.snapshot} if copied and copied.snapshot else target.params

    def _observe_or_raise(self, service: Service) -> ObservedService:
        seen = self._observations.observe_one(service)
        if seen is None:
            raise Retryable(
                f"{service.name} cannot be observed now", hint="check fleetwarden status for the cause, then try again"
            )
        return seen

    def _service(self, target: str) -> Service:
        """Return the service's desired state, including overrides."""
        fleet = self._store.read(lambda tx: effective_configuration(tx, self._configuration.current(), [target])).fleet
        if fleet.error:
            raise Retryable(f"the registry cannot be read: {fleet.error}", hint="nothing was proposed")
        service = fleet.services.get(target)
        if service is None:
            raise NotFound(
                f"no service {target!r} in the registry", hint=f"known: {', '.join(sorted(fleet.services)) or 'none'}"
            )
        if service.mode is Mode.OBSERVE:
            raise Refused(f"the mode of {target} is observe, so no action is taken", hint="declare another mode")
        return service

    def _request(
        self,
        caller: Caller,
        service: Service,
        kind: str,
        given: Mapping[str, JsonValue],
        reason: str,
        key: str,
        break_glass: bool,
    ) -> ActionRequest:
        if _is_update(kind, given):
            return self._update(caller, service, str(given.get("version", "")), reason, key, break_glass)
        return self._action(caller, service, kind, given, reason, key, break_glass)

    def _action(
        self,
        caller: Caller,
        service: Service,
        kind: str,
        given: Mapping[str, JsonValue],
        reason: str,
        key: str,
        break_glass: bool,
    ) -> ActionRequest:
        """Return the caller's request for an action on this one service."""
        params, choice = self._completed(kind, given, service), _choice(kind, given)
        if choice is DataChoice.RESTORE and SNAPSHOT not in params:
            params = self._store.read(lambda tx: _with_snapshot(tx, service, params, named=_names_revision(given)))
        as_found = service.capabilities.adopts and not service.version and "version" in params
        if kind == Kind.DEPLOY and not as_found and params.get("version") != service.version:
            raise Refused(
                f"{service.name} is declared in version {service.version or 'none'}: the next pass would revert a "
                "deploy of any other version",
                code="not_declared",
                hint="declare the version, or roll back to one that ran",
            )
        if kind == Kind.SCALE and service.desired is DesiredState.STOPPED and params.get("replicas"):
            raise Refused(
                f"{service.name} has the desired state stopped: the next pass would stop any replicas that scaling "
                "starts",
                code="stopped",
                hint="propose start_service, which takes a count",
            )
        if kind == Kind.SCALE and FOR_S in params:
            self._store.read(lambda tx: _check_duration(tx, service, caller.person))
        check_count(service, params.get("replicas"), self._configuration.current().fleet)
        seen = self._observe_or_raise(service)
        need = PlannedAction(kind=Kind(kind), params=params, reason=reason, direction=_direction(kind, params, seen))
        request = request_for(
            need, service, seen, key=key, source=Source.OPERATOR, by=caller.person, acting=self._acting
        )
        if kind == Kind.ROLLBACK and (SNAPSHOT in params or not _names_revision(given)):
            request = self._store.read(lambda tx: _as_restore(tx, request, service, seen, choice))
            self._require_running_members(request)
        if kind == Kind.ROLLBACK and not request.application:
            if choice is not DataChoice.KEEP:
                request = self._store.read(lambda tx: _with_kept_data_approval(tx, request, service))
            request = self._store.read(lambda tx: _with_members_left_note(tx, request))
            request = _marked_if_futile(request, seen)
        if kind == Kind.DEPLOY:
            request = self._as_lone_deploy(request, service, seen)
        request = caller.attribute(msgspec.structs.replace(request, holds=True, break_glass=break_glass))
        request = with_lasting_effect(request, effect_of_pin(request, service))
        if (refusal := self._refusal(request, service)) is not None:
            raise Refused(f"nothing was proposed: {refusal}", code="not_served")
        if kind in (Kind.START, Kind.ROLLBACK):
            ruling = self._ruling(request)
            hint = _OTHER_KIND.get((kind, ruling.numbers.get(IMPLIED_KIND, "")))
            as_declared = kind == Kind.START and params["replicas"] == service.replicas
            if hint is not None and not as_declared:
                raise Refused(
                    f"nothing was proposed: {ruling.reason}", code="other_kind", hint=hint.format(service.name)
                )
        return request

    def _require_running_members(self, restore: ActionRequest) -> None:
        """Refuse a restore that would wait in vain: a stopped member cannot go back, and would meet older data."""
        application, services = application_of(restore), self._configuration.current().last_good_fleet.services
        for name in application.names if application is not None and application.stops_for_s else ():
            seen = (
                self._observations.observe_one(services[name]) if name in services and name != restore.target else None
            )
            if seen is not None and not (seen.presence is Presence.STARTED and seen.total):
                raise Refused(
                    f"nothing was proposed: {name} is stopped, and has to go back with {restore.target}",
                    code="stopped",
                    hint=f"start {name}, and then ask again",
                )

    def _update(
        self, caller: Caller, service: Service, version: str, reason: str, key: str, break_glass: bool
    ) -> ActionRequest:
        """Return the caller's request for the first member of the service's application. The others then follow it."""
        request, services = self._update_of(service.name, version), self._configuration.current().fleet.services
        request = msgspec.structs.replace(
            caller.author.own(request), key=key, reason=reason, holds=True, break_glass=break_glass
        )
        for seen in filter(None, (self._observations.last_of(each.name) for each in self._members_of(request))):
            for note in cut_notes(request, seen):
                request = with_note(request, note)
        if all(caller.may(Role.APPROVER, each.group) for each in self._members_of(request)):
            request = request.with_fact(BY_APPROVER, True)
        if (refusal := self._refusal(request, services[request.target])) is not None:
            raise Refused(f"nothing was proposed: {refusal}", code="not_served")
        return caller.attribute(request)

    def _members_of(self, request: ActionRequest) -> list[Service]:
        """Return the services that a deploy moves."""
        application, services = application_of(request), self._configuration.current().fleet.services
        return [services[name] for name in (application.names if application else (request.target,))]

    def _as_lone_deploy(self, request: ActionRequest, service: Service, seen: ObservedService) -> ActionRequest:
        """Name what a deploy of one version leaves out: its set's job, and the other members of its application."""
        if job := self._find_job_in_set(service, seen):
            why = (f"it does not run {job} of its set as an update does ({RUN_JOB_BY_HAND})", seen.unconfirmed)
            request = _requiring_approval(request, "; and ".join(filter(None, why)))
        fleet, version = self._configuration.current().fleet, str(request.params.get("version", ""))
        others = (fleet.services[name] for name in fleet.index.followers if service.follow and name != service.name)
        last = ((each, self._observations.last_of(each.name)) for each in others)
        behind = [
            each.name
            for each, observed in last
            if observed
            and not observed.job
            and observed.version != version
            and updates_with(service, seen, each, observed)
        ]
        if not behind:
            return request
        advice = f"an update moves them all: {command_of(Verb.DEPLOY_UPDATE, service.name)}"
        return with_note(request, f"it leaves {listed(behind)} of its application behind ({advice})")

    def _find_job_in_set(self, service: Service, seen: ObservedService) -> str:
        """Return the name of a job in the service's set that has an image of its own, or "".

        Only an update knows which of that job's images belongs to a version.
        """
        fleet, own = self._configuration.current().fleet, service.follow and service.follow.set
        for other in (fleet.services[name] for name in fleet.index.followers if own and name != service.name):
            found = self._observations.observe_one(other) if other.follow and other.follow.set == own else None
            if found is not None and may_be_job(found) and not same_repository(found.version, seen.version):
                return other.name
        return next(iter(seen.unrun_jobs), "").rpartition("/")[2]

    def _response_to_admission(self, admission: Admission) -> dict[str, JsonValue]:
        if admission.answer in (AdmissionResult.BUSY, AdmissionResult.STALE):
            raise Conflict(f"nothing was decided: {admission.reason}", code="target_busy", hint="try again later")
        if admission.decision is None and admission.answer is AdmissionResult.REPEATED:
            raise Refused(admission.reason, code="too_many_denials")
        if admission.decision is None:  # this request already has a pending approval
            assert admission.approval is not None
            seq = admission.approval.decision_seq
            return self._response_for_decision(self._store.read(lambda tx: tx.decisions.get(seq)))
        return self._response_for_decision(admission.decision)

    def _response_for_decision(self, decision: ActionDecision) -> dict[str, JsonValue]:
        def read(tx: Tx) -> dict[str, JsonValue]:
            now = tx.decisions.get(decision.seq)
            approval = None if now.approval_seq is None else tx.approvals.get(now.approval_seq)
            record = tx.outbox.by_key(now.request.key)
            if record is None and approval is not None:
                record = tx.outbox.by_approval(approval.seq)
            return {
                "decision": now.verdict.value,
                "decision_id": now.id,
                "approval_id": None if approval is None else approval.id,
                "action_id": None if record is None else record.id,
                "reason": now.reason,
                "requested_by": now.request.requested_by,
                "dry_run": now.request.dry_run,
                "break_glass": now.request.break_glass,
                "held": describe_pin(now.request) or None,
                "impact": summary_of(now.request),
                "effect": effect_lines(now.request),
                "lasts": now.request.lasting_effect,
                "approval": None if approval is None else serializers.approval(approval),
            }

        return self._store.read(read)


def _check_action_kind(kind: str) -> None:
    if kind not in ACTUATED_KINDS:
        raise Misconfigured(
            f"{kind!r} is not a service action kind",
            hint=f"one of {', '.join(sorted(ACTUATED_KINDS))}",
        )


def _check_duration(tx: Tx, service: Service, person: str) -> None:
    """Raise Refused if the scale's expiry would also end another decision, an effect that policy has not judged."""
    override, origin = next(iter(tx.service_overrides.active([service.name])), None), service.count_origin
    if override is not None:
        ends_early = override.until is not None and service.scaling is None and override.by != person
        if ends_early or not may_expire_over(override, service):
            raise Refused(
                f"nothing was proposed: a scale with a duration would end override {override.id} of {override.by}",
                code="overridden",
                hint=f"leave the duration out, or first run {command_of(Verb.CLEAR_OVERRIDE, service.name)}",
            )
    elif origin is not None and service.scaling is None and not service.replicas_unmanaged:
        raise Refused(
            f"nothing was proposed: a scale with a duration would end the count that is kept by {origin.words}",
            code="overridden",
            hint=f"leave the duration out, or first run {command_of(Verb.REASSERT, service.name)}",
        )


def _is_update(kind: str, params: Mapping[str, JsonValue]) -> bool:
    """Whether the proposal begins a service's available update. Raises Misconfigured."""
    if kind != Kind.DEPLOY or UPDATE not in params:
        return False
    if params[UPDATE] is not True or params.keys() - {UPDATE, "version"}:
        raise Misconfigured(f"invalid params: {UPDATE} must be true, and only version may be given with it")
    return True


def _refuse_other_update(
    before: ActionRequest, target: str, params: Mapping[str, JsonValue], reason: str, break_glass: bool
) -> None:
    """Compare a retry with the original request, whose target may be another member of the application."""
    application = application_of(before)
    versions = {each.name: each.version for each in application.members} if application else {}
    version = (versions | {before.target: before.params.get("version")}).get(target)
    is_same = version is not None and params.get("version", version) == version
    if not is_same or (before.kind, before.reason, before.break_glass) != (Kind.DEPLOY, reason, break_glass):
        raise other_body(before)


def _names_revision(params: Mapping[str, JsonValue]) -> bool:
    return bool(params.keys() & {"version", revisions.DEFINITION})


def _choice(kind: str, params: Mapping[str, JsonValue]) -> DataChoice | None:
    """Return what a person wants a rollback to do with the data. Raises Misconfigured."""
    if kind != Kind.ROLLBACK or not params.keys() & {DATA, COPY}:
        return None
    params = {DATA: DataChoice.RESTORE if SNAPSHOT in params else DataChoice.KEEP, **params}
    if params[DATA] not in tuple(DataChoice) or (params[DATA] == DataChoice.KEEP and SNAPSHOT in params):
        raise Misconfigured(f"invalid {DATA}: {params[DATA]!r}; expected restore, or keep without a snapshot")
    if params[DATA] == DataChoice.RESTORE and COPY in params:
        raise Misconfigured(f"invalid params: a restore always copies the data that it replaces; leave out {COPY}")
    return DataChoice(str(params[DATA]))


def _without_data_choice(kind: str, params: Mapping[str, JsonValue]) -> dict[str, JsonValue]:
    """Drop a rollback's data choice from the parameters.

    The choice is not a parameter of the action: it decides whether the action names a snapshot.
    """
    return {name: value for name, value in params.items() if (kind, name) != (Kind.ROLLBACK, DATA)}


def _with_snapshot(tx: Tx, service: Service, params: Mapping[str, JsonValue], *, named: bool) -> dict[str, JsonValue]:
    """Add the snapshot from before the first release that followed the target. Raises Refused if there is none."""
    history = tx.releases.of(service.name)
    if not named and history.released is not None and history.copied_before(history.released).stopped_at:
        return dict(params)  # another member of its application has the copy
    target = Revision(version=str(params.get("version", "")), definition=str(params.get(revisions.DEFINITION, "")))
    release = history.migration_since(target)
    if release is None or not release.snapshot or release.snapshot_removed:
        raise Refused(
            f"nothing was proposed: {service.name} has no snapshot from the end of that version's last run",
            code="no_snapshot",
            hint=f"choose one from fleetwarden snapshots list {service.name}, or roll back with --keep-data",
        )
    return {**params, SNAPSHOT: release.snapshot}


def _copy_to_restore(tx: Tx, history: History, seen: ObservedService, choice: DataChoice | None) -> Release | None:
    """Return the release before which the application was copied, if a rollback restores that copy.

    Without a choice, it does so if the running release is failing on any member.
    """
    if (current := history.released) is None or not (copied := history.copied_before(current)).stopped_at:
        return None
    if choice is not None:
        return copied if choice is DataChoice.RESTORE else None
    parts = parts_of(tx, current).values()
    elsewhere = any(each.runs and each.has_failed for each in parts)
    return copied if elsewhere or not (current.verified or (current.failure is None and is_healthy(seen))) else None


def _as_restore(
    tx: Tx, request: ActionRequest, service: Service, seen: ObservedService, choice: DataChoice | None
) -> ActionRequest:
    """Shape a manual rollback of the last release like an automatic rollback.

    The release goes back with its application, and under one approval.
    """
    history = as_observed(tx.releases.of(service.name), service, seen)
    current = history.released
    if SNAPSHOT in request.params and current is not None and current.application:
        choice = DataChoice.RESTORE  # its members share the data
    copied = _copy_to_restore(tx, history, seen, choice)
    if current is None or copied is None or copied.snapshot != request.params.get(SNAPSHOT, ""):
        return request
    others: list[str] = []
    if (released := reported(tx, current.application)) is not None:
        if released.skips_snapshot(service.name) and not copied.snapshot:
            return _without_restore(request, released, choice)
        application = released.returning_with(service.name)
        request = with_impact(with_application(request, application), service, seen)
        others = [each for each in application.names if each != service.name]
    return _requiring_approval(request, writes_at_stake(copied, seen, others))


def _without_restore(request: ActionRequest, application: Reported, choice: DataChoice | None) -> ActionRequest:
    """Return a rollback that keeps the data, unless the data was asked for: its snapshot's member has gone back."""
    if choice is not DataChoice.RESTORE:
        return request
    parts = ((name, each.part) for name, each in application.reports.items() if each.part)
    owner, snapshot = next(((name, part.snapshot) for name, part in parts if part.snapshot), ("SERVICE", "ID"))
    restore = f"fleetwarden snapshots restore {owner} {snapshot}"
    raise Refused(
        f"nothing was proposed: {owner} has the snapshot of this application, and has gone back without it",
        code="no_snapshot",
        hint=f"roll {request.target} back with --keep-data, and keep {request.target} stopped while you run: {restore}",
    )


def _with_kept_data_approval(tx: Tx, request: ActionRequest, service: Service) -> ActionRequest:
    """Require approval for a rollback that keeps data which a later release may have migrated."""
    if SNAPSHOT in request.params or service.rollout.reversible is True:
        return request
    release, record = (
        tx.releases.of(service.name).migration_since(target_of(request)),
        tx.outbox.rollout_of(service.name),
    )
    if release is None and not (record and record.rollout and record.rollout.jobs):
        return request
    why = "it keeps data that a later release may have migrated, so this version may not work"
    if release is not None and release.snapshot and not release.snapshot_removed:
        command = f"fleetwarden snapshots restore {service.name} {release.snapshot}"
        why += f" (to take the data back too, run instead: {command})"
    return _requiring_approval(request, why)


def _requiring_approval(request: ActionRequest, why: str) -> ActionRequest:
    facts = {**request.evidence.facts, APPROVAL: why}
    return msgspec.structs.replace(request, evidence=msgspec.structs.replace(request.evidence, facts=facts))


def _with_members_left_note(tx: Tx, request: ActionRequest) -> ActionRequest:
    """Add a note that names the other members of the release, which this rollback leaves in place.

    Once a release has passed, the others no longer follow a member that is rolled back.
    """
    current = tx.releases.of(request.target).current
    if current is None or not (current.verified or APPROVAL in request.evidence.facts) or current.is_rollback:
        return request
    parts = parts_of(tx, current)
    left = [name for name, each in parts.items() if each.runs and name != request.target]
    note = f"it goes back without {listed(left)} of the same release" + " if that passes first" * (not current.verified)
    return with_note(request, note) if left else request


def _left_out(kind: str, params: Mapping[str, JsonValue], before: ActionRequest) -> Mapping[str, JsonValue]:
    """Return the defaults that the original request computed, for comparing a retry with it."""
    names = COMPLETED.get(kind, ()) if before.kind == kind else ()
    return {name: before.params[name] for name in names if name in before.params and name not in params}


def _direction(kind: str, params: Mapping[str, JsonValue], seen: ObservedService) -> str:
    if kind == Kind.SCALE:
        count = params.get("replicas")
        return "" if type(count) is not int or count == seen.total else "up" if count > seen.total else "down"
    return {Kind.START: "up", Kind.STOP: "down"}.get(Kind(kind), "")


def _refuse_other_body(
    before: ActionRequest, kind: str, target: str, params: Mapping[str, JsonValue], reason: str, break_glass: bool
) -> None:
    same = (before.kind, before.target, dict(before.params), before.reason, before.break_glass)
    if same != (kind, target, dict(params), reason, break_glass):
        raise other_body(before)


def _marked_if_futile(rollback: ActionRequest, seen: ObservedService) -> ActionRequest:
    """Have the gate deny a rollback that would start what runs already."""
    reason = why_futile(target_of(rollback), seen)
    return rollback.with_fact(FUTILE, reason) if reason else rollback
