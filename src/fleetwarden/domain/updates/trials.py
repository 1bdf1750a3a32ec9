"""Let one application try a new image, and the others that are offered it wait until its watch has passed. Pure."""

from collections.abc import Mapping, Sequence

from fleetwarden.domain.lifecycles import Phase
from fleetwarden.domain.records import Record
from fleetwarden.domain.updates.attempts import Stage
from fleetwarden.domain.updates.grouping import ApplicationUpdate
from fleetwarden.domain.updates.holds import CHOSEN, Hold, HoldCause
from fleetwarden.domain.updates.obstacles import needs_fix
from fleetwarden.domain.updates.offers import Candidate, Offers


class _Trial(Record):
    """How far one image has come on all services."""

    has_passed: bool
    taking: Sequence[str]  # the services that are taking it, or await approval for it
    objections: Sequence[Hold]
    on_first_host: str  # a service of the first host that has yet to take it


class Trials:
    """The trials of the offered images. `holds` has, by service, those that apply to its image."""

    def __init__(self, offers: Offers, holds: Mapping[str, Sequence[Hold]]) -> None:
        self._offers, self._holds = offers, holds
        self._trials = {digest: self._trial_of(digest) for digest in offers.offered}

    def wait_of(self, application: ApplicationUpdate, chosen: Mapping[str, str]) -> str | Hold | None:
        """Return why the application waits for another one, or the other's hold on one of its images, or None.

        `chosen` has, by digest, the service that this pass begins with.
        """
        names = set(application.names)
        for member in application.members:
            if ahead := self._offers.ahead_of(member):  # it only catches up with those
                if (failed := next(filter(_has_failed_release, ahead), None)) is not None:
                    return f"it moves with {failed.name}, whose release has failed"
                continue
            trial = self._trials[member.digest]
            if trial.has_passed:
                continue
            if (reason := self._wait_for_first_host(member, trial)) and not needs_fix(member):
                return reason
            if first := chosen.get(member.digest) or next((name for name in trial.taking if name not in names), ""):
                return f"{first} takes it first"
            if objection := next((each for each in trial.objections if each.service not in names), None):
                return objection
        return None

    def _trial_of(self, digest: str) -> _Trial:
        offered, host = self._offers.offered[digest], self._offers.first_host.host
        cohort = [*offered, *self._offers.running.get(digest, ())]
        stages = (Stage.IN_PROGRESS, Stage.APPROVAL)
        first = (each for each in offered if each.follower.service.host == host and each.is_running)
        return _Trial(
            has_passed=any(each.attempt.stage is Stage.PASSED for each in cohort),
            taking=[each.name for stage in stages for each in cohort if each.attempt.stage is stage],
            objections=sorted(filter(None, map(self._objection_of, cohort)), key=lambda each: each.rank),
            on_first_host=next((each.name for each in first if not each.is_pinned), ""),
        )

    def _objection_of(self, member: Candidate) -> Hold | None:
        """Return the member's hold if that also speaks against the image for other services."""
        if member.attempt.stage is Stage.FAILED:
            return Hold(service=member.name, cause=HoldCause.FAILED, reason=member.attempt.reason, at=member.history.at)
        holds = self._holds.get(member.name, ()) if member.attempt.stage is Stage.NONE else ()
        return next((each for each in holds if each.cause not in (*CHOSEN, HoldCause.REPLACED)), None)

    def _wait_for_first_host(self, member: Candidate, trial: _Trial) -> str:
        first = self._offers.first_host
        if not first.host or member.follower.service.host == first.host:
            return ""
        if name := trial.on_first_host:
            is_paused = any(each.cause is HoldCause.PAUSED for each in self._holds.get(name, ()))
            return f"{name} on host {first.host} takes it first" + ", and its updates are paused" * is_paused
        away = first.away.get(member.follower.reference.repository)
        return f"{away} on host {first.host} takes it first, and that host is away" if away else ""


def _has_failed_release(member: Candidate) -> bool:
    """Whether the service's release has failed, or has halted and is still being undone."""
    record, release = member.change.record, member.history.current
    if record is not None and record.rollout is not None and record.rollout.halt:
        return True
    return release is not None and release.phase is Phase.FAILED and not release.accepted
