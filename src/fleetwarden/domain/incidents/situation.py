"""The input for the assessment of one service, and the questions that several steps of the assessment ask about it."""

from fleetwarden.domain.actions import ActionApproval, ActionRequest, Kind
from fleetwarden.domain.availability.judgement import Availability, has_failed, judge
from fleetwarden.domain.availability.outages import Shortage
from fleetwarden.domain.availability.symptoms import OpenAlert
from fleetwarden.domain.blocks import Block, Cause
from fleetwarden.domain.fleet import InstanceStatus, ObservedService, Presence, Service, ServiceStatus
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.incidents.model import Fault
from fleetwarden.domain.incidents.rollout_status import RolloutStatus
from fleetwarden.domain.lifecycles import Phase
from fleetwarden.domain.reconciliation.planner import still_needed
from fleetwarden.domain.records import Record
from fleetwarden.domain.releases import versions
from fleetwarden.domain.releases.history import Origin, Release, running_revisions
from fleetwarden.domain.releases.restoring import leaves_volume, why_futile
from fleetwarden.domain.releases.rollback import Nothing
from fleetwarden.domain.releases.rollback_decision import Decision

SHOWN_MIN: Micros = 4 * SECOND  # every other controller has a pass within this time, and so sees a change
RETRY_MAX: Micros = 480 * SECOND  # the longest backoff, and the wait for the next pass
RELAPSE = "relapse"  # the code of an escalation that only reports a crash
REPEATED_FAILURE = "repeated_failure"  # the code of an escalation after several failed actions in a row
REPAIRS = (Kind.ROLLBACK, Kind.RESTART, Kind.START)
APPROVAL_CAUSES = (Cause.APPROVAL, Cause.WINDOW, Cause.LIMIT)  # the blocks that an approval ends
_FREEZES = (Cause.FREEZE, Cause.FREEZE_FILE, Cause.RESTORED)
_FOR_A_PERSON = (*APPROVAL_CAUSES, Cause.RATE, Cause.RATE_ZERO, Cause.UNKNOWN_OUTCOME)


class Delays(Record):
    """The times from the start of a fault to its notification.

    `person` applies if the repair waits for a person, `outage` if no replica is ready, and `other` in all other cases.
    """

    person: Micros = 0
    outage: Micros = 60 * SECOND
    other: Micros = 300 * SECOND


class Escalation(Record):
    """Another controller's report that a watch or an action has failed, and that people should know."""

    at: Micros
    code: str
    reason: str


class Situation(Record):
    """Everything that is known about one service at `now`."""

    now: Micros
    service: Service
    simulated: bool = False  # the service's actions are dry runs

    # Observations
    observed: ObservedService | None
    final: bool = False  # the observation will not be repeated, as with a resolved alert
    is_late: bool = False  # the observation is missing, although the platform answers other calls
    shortage: Shortage | None = None
    first_start: bool = False  # the service has never been seen ready, or not since it was scaled to zero
    recurs: bool = False  # the service had an incident a short while ago
    verified_at: Micros = 0  # when a watch last succeeded with every replica ready
    needs: tuple[str, ...] = ()  # the dependencies, also indirect ones
    outage: str = ""  # a clause such as "its dependency db is down", or "" if the dependencies are up

    # Repairs
    block: Block | None = None  # as of the reconciler's last pass
    denial: Block | None = None  # the freeze or rate limit that would deny a person's restart
    approvals: tuple[ActionApproval, ...] = ()  # the pending ones
    running: ActionRequest | None = None  # the action that is being executed
    changing: bool = False  # an action may make the service look failed for a moment
    escalation: Escalation | None = None  # a new one, since the last assessment
    undeployed: bool = False  # a deploy of the declared version has ended without running that version
    scale_failed_at: Micros = 0  # if the last action was a scale that failed

    # Releases
    rollout: RolloutStatus = RolloutStatus()
    watched: str | None = None  # the version of a release that awaits its verdict
    release: Release | None = None  # the last release that failed
    latest: Release | None = None  # the last release or rollback whose rollout has ended
    update: Release | None = None  # the running release, if it is recent, has passed its watch and has a snapshot
    remedy: Decision | None = None  # the decision on whether and how to roll back `release`
    alerts: tuple[OpenAlert, ...] = ()  # the open ones that concern `release`
    backup_at: Micros | None = None  # the start of the deploy of `release`, if that made a backup
    accepted: bool = False  # a person has accepted the state that `release` has left

    # Releases of several services, which are the members of an application
    application: str = ""  # the id of such a release that is being rolled out or watched
    shared: ActionApproval | None = None  # the pending approval of another member's rollback, which covers this one
    goes_back: bool = False  # the application of its running release has turned back
    split: str = ""  # another member, which is left on a different release
    beside_job: bool = False  # another member of `release` still runs a job, whose end decides what is left

    @property
    def seen(self) -> ObservedService:
        """The service's observation, or a placeholder with an unknown status if it was not observed."""
        if self.observed is not None:
            return self.observed
        return ObservedService(name=self.service.name, observed_at=self.now, source="", status=ServiceStatus.UNKNOWN)

    @property
    def is_unobserved(self) -> bool:
        """Whether the reconciler could not observe the service, so that `observed` may be out of date."""
        return is_unobserved(self.service, self.observed, self.block)

    def is_running(self, kind: Kind) -> bool:
        """Whether an action of this kind is being executed."""
        return self.running is not None and self.running.kind == kind

    @property
    def obstacle(self) -> Block | None:
        """The block on the reconciler's repair of the service, if an operator may have to act; else None.

        Examples are a pending approval, a freeze, and the backoff after restarts that have not helped.
        """
        block = self.block
        if block is None or not block.info.needs_person:
            return None
        if block.cause in APPROVAL_CAUSES and not self.approvals:  # the approval has been answered since
            return None
        # A running action shows that the block has ended, except that an unknown outcome has to be settled anyway.
        if self.running is not None and block.cause is not Cause.UNKNOWN_OUTCOME:
            return None
        return block

    @property
    def is_frozen(self) -> bool:
        """Whether a freeze blocks the repair."""
        return self.block is not None and self.block.cause in _FREEZES

    @property
    def useful_approvals(self) -> list[ActionApproval]:
        """The pending approvals that would repair the service: rollbacks first, then the one that blocks the repair."""
        blocking_id = "" if self.block is None else self.block.ref
        repairs = (each for each in self.approvals if each.request.kind in REPAIRS or each.id == blocking_id)
        useful = (each for each in repairs if not self._is_obsolete(each.request))
        return sorted(useful, key=lambda each: (each.request.kind != Kind.ROLLBACK, each.id != blocking_id))

    def _is_obsolete(self, request: ActionRequest) -> bool:
        """Whether a request is no longer needed, so that its approval would not help."""
        if judge(None, self.observed).is_known:
            why_obsolete = still_needed(request, self.service, self.observed)  # None if the request is still needed
            if why_obsolete:
                return True
        if request.kind != Kind.ROLLBACK or request.is_manual:
            return False
        # An automatic rollback is also obsolete once the failed release has recovered or gone, or during a deploy.
        needs_no_rollback = isinstance(self.remedy, Nothing) and self.remedy.target is None
        return needs_no_rollback or self.is_running(Kind.DEPLOY)

    @property
    def is_idle(self) -> bool:
        """Whether no action is running, and no repair awaits approval."""
        return self.running is None and not self.useful_approvals

    @property
    def unanswered(self) -> list[str]:
        """The replicas that have stopped answering on a port, which causes no repair."""
        return [each.id for each in self.seen.instances if each.unanswered]

    @property
    def waits_for_person(self) -> bool:
        """Whether a person has to make or approve the repair, override a rate limit, or settle an unknown outcome."""
        if self.unanswered and self.running is None:
            return True
        if any(not each.request.is_manual for each in self.useful_approvals):
            return True
        return self.obstacle is not None and self.obstacle.cause in _FOR_A_PERSON

    @property
    def is_routine_start(self) -> bool:
        """Whether the service has not failed, and only has to be started.

        A first start is always routine. A later start is routine unless it waits for a person.
        """
        if self.seen.presence is Presence.NEVER_STARTED:
            return True
        return self.seen.presence is not Presence.STARTED and not self.waits_for_person

    @property
    def rollback(self) -> Release | None:
        """The latest release, if that is a rollback."""
        return self.latest if self.latest is not None and self.latest.is_rollback else None

    @property
    def is_superseded(self) -> bool:
        """Whether a newer release, other than a rollback, has followed the failed one."""
        if self.release is None or self.latest is None:
            return False
        return self.latest.number > self.release.number and not self.latest.is_rollback

    @property
    def has_returned(self) -> bool:
        """Whether a newer release has brought the failed revision back."""
        if self.release is None or self.latest is None or not self.is_superseded:
            return False
        return self.latest.runs and self.latest.revision.matches(self.release.revision)

    @property
    def unresolved_release(self) -> Release | None:
        """The failed release, if it still runs and somebody still has to deal with it. Otherwise None."""
        release = self.release
        if release is None or not release.runs or release.phase is Phase.KEPT:
            return None
        if release.undecided or any(each.request.kind == Kind.ROLLBACK for each in self.approvals):
            return release
        # No rollback is coming. The release may stay if a person has accepted it, or if it has no quarantine to clear
        # and has not failed again.
        has_quarantine = release.origin is not Origin.EXTERNAL and bool(release.revision.version)
        tolerated = release.accepted or not (has_quarantine or release.relapsed)
        return None if tolerated and self._is_at_rest else release

    @property
    def _is_at_rest(self) -> bool:
        """Whether the service is up on one revision, and no action is changing it."""
        if self.running is not None or self.seen.stepping:
            return False
        return self.seen.status is ServiceStatus.UP and len(running_revisions(self.seen)) <= 1

    @property
    def awaits_restored_revision(self) -> bool:
        """Whether a rollback has been made, and the revision that it restored has not been ready yet."""
        rollback = self.rollback
        return rollback is not None and rollback.phase is Phase.WATCHING and rollback.ready_at is None

    @property
    def unrestored(self) -> str:
        """A description of what the last rollback could not restore. It is "" if there is nothing to worry about.

        A replica that has become ready since the rollback shows that the missing part is harmless, unless that part is
        data.
        """
        rollback = self.rollback
        if rollback is None or self.is_on_migrated_data:
            return ""
        if rollback.stopped_at or leaves_volume(self.service, self.seen):  # the missing part is data
            return rollback.unrestored
        if self.service.capabilities.stepped:  # the rollback itself has seen each replica start
            return ""
        started_since = (each for each in self.seen.instances if (each.started_at or 0) > rollback.at)
        return "" if any(each.status is InstanceStatus.UP for each in started_since) else rollback.unrestored

    @property
    def outside_cause(self) -> str:
        """The reason why the last release's failure lies outside its revision, or "".

        It is "" once a replica has become ready since that release. Older replicas prove nothing, since they have not
        read what has changed.
        """
        if self.release is None or self.accepted:
            return ""
        started_since = (each for each in self.seen.instances if (each.started_at or 0) > self.release.at)
        is_disproved = any(each.status is InstanceStatus.UP for each in started_since)
        return "" if is_disproved else why_futile(self.release.revision, self.seen)

    @property
    def is_on_migrated_data(self) -> bool:
        """Whether the old revision runs on data that a failed release, its job or an unfinished restore has changed.

        The service may then be broken although its health check passes.
        """
        if self.rollback is not None:
            return bool(self.rollback.gaps and self.rollback.unrestored)
        if self.release is None or not self.release.unrestored or self.is_superseded:
            return False
        declared_reversible = self.service.rollout.reversible is True  # the old revision then works on the new data
        return not declared_reversible

    def release_behind(self, fault: Fault) -> Release | None:
        """Return the failed release that explains a fault: one that still runs, or one that failed during the fault."""
        if self.release is None or self.unresolved_release is not None:
            return self.release
        # A fault may be recorded a moment after the failure of the release that caused it.
        earliest_related = max(fault.since - SHOWN_MIN, fault.unrelated_until)
        return self.release if failed_at(self.release) >= earliest_related else None

    def alert_behind(self, fault: Fault) -> OpenAlert | None:
        """Return an alert that keeps the fault of a failed release open, whatever revision runs by now."""
        return self.alerts[0] if self.alerts and self.release_behind(fault) is not None else None

    def is_back_unverified(self, fault: Fault) -> bool:
        """Whether another tool has brought back the revision that caused the fault, and its new watch has not ended."""
        if self.latest is None or not self.has_returned or self.release_behind(fault) is None:
            return False
        return self.latest.origin is Origin.EXTERNAL and self.latest.phase is Phase.WATCHING

    def is_back_from_release(self, fault: Fault) -> bool:
        """Whether a release caused the fault, and the earlier revision is coming back or runs without a failure."""
        if fault.failed_version is None:
            return False
        if self.seen.rolling_out or self.is_running(Kind.ROLLBACK):
            return True
        platform_replaces_replicas = bool(self.seen.template) and not self.seen.stepping  # Swarm or Kubernetes does
        platform_rolls_back = self.awaits_restored_revision and platform_replaces_replicas
        return platform_rolls_back or not has_failed(self.seen)

    def failing_change(self, fault: Fault) -> Kind | None:
        """Return DEPLOY or SCALE if that action has failed repeatedly and is still being retried, or else None."""
        if fault.escalation != REPEATED_FAILURE:
            return None
        deploy_is_retried = self.undeployed and not (self.service.quarantined or self.service.rolled_back)
        if deploy_is_retried and versions.differing(self.service, self.seen) is not None:
            return Kind.DEPLOY
        if self.scale_failed_at and self.now - self.scale_failed_at < RETRY_MAX:
            return Kind.SCALE
        return None


def failed_at(release: Release) -> Micros:
    """Return when a release failed, or 0."""
    return 0 if release.failure is None else release.failure.at


def is_repair(request: ActionRequest) -> bool:
    """Whether a request is a restart, start or rollback that the plane has made itself, and not a person."""
    return request.kind in REPAIRS and not request.is_manual


def is_unobserved(service: Service, observed: ObservedService | None, block: Block | None) -> bool:
    """Whether the reconciler's block shows that it could not observe a service, so that `observed` may be outdated."""
    if block is None:
        return False
    if block.cause is Cause.NOT_READY:  # the plane itself is not ready, which matters only without any observation
        return observed is None
    if service.spec is None:  # only alerts report on this service, and none fires while it is healthy
        return False
    # An exit without a known cause gets the same block, but that exit has been observed.
    return block.cause is Cause.UNOBSERVED and judge(service, observed) is not Availability.EXITED
