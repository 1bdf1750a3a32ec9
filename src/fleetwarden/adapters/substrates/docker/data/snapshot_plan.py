"""What one rollout copies or restores: its record of protection, and the paths of its snapshot.

The record follows the facts until the copy begins. From then on it is the one that the rollout has stored.
"""

from collections.abc import Iterable, Mapping, Sequence
from functools import cached_property

from msgspec.structs import replace

from fleetwarden.adapters.substrates.docker import labels
from fleetwarden.adapters.substrates.docker.actions.background import Background
from fleetwarden.adapters.substrates.docker.actions.operation import Operation
from fleetwarden.adapters.substrates.docker.client.engine import Json
from fleetwarden.adapters.substrates.docker.data import examination
from fleetwarden.adapters.substrates.docker.data.companions import server_in
from fleetwarden.adapters.substrates.docker.data.layout import host_of, workload_of
from fleetwarden.adapters.substrates.docker.data.places import location, within
from fleetwarden.adapters.substrates.docker.data.protection_facts import facts_of
from fleetwarden.adapters.substrates.docker.data.snapshot_volumes import snapshots, volume_name
from fleetwarden.adapters.substrates.docker.workloads.container import Container
from fleetwarden.adapters.substrates.docker.workloads.replicas import Replica
from fleetwarden.domain.actions import Kind
from fleetwarden.domain.errors import Refused
from fleetwarden.domain.protection import decision
from fleetwarden.domain.protection.facts import Facts
from fleetwarden.domain.protection.layout import Examination, Workload
from fleetwarden.domain.protection.record import Cause, Protection, Treatment, place, server_name
from fleetwarden.domain.releases.applications import Member, application_of
from fleetwarden.domain.releases.versions import SNAPSHOT, takes_copy
from fleetwarden.domain.rollout_state import Rollout, Task
from fleetwarden.domain.rollouts.jobs import JobState
from fleetwarden.domain.rollouts.reservations import has_begun
from fleetwarden.domain.rollouts.snapshots import PUT_BACK, Occasion, snapshot_id
from fleetwarden.domain.rollouts.views import Precheck


class SnapshotPlan:
    """For one view or step. `task` is what the rollout does to the data, and `source` what a restore would take.

    `application` has the members that stop together. In a rollback, those do so only for a restore.
    """

    def __init__(
        self, operation: Operation, background: Background, rollout: Rollout, replicas: Sequence[Replica]
    ) -> None:
        self._operation, self._rollout, self._replicas = operation, rollout, replicas
        self._endpoint, self._key, request = operation.endpoint, operation.call.key, operation.call.request
        self._was_examining = background.running(self._key, Precheck.DATABASES)  # asked before its result is read
        self._own, self._service, application = replicas[0].settled, operation.call.service, application_of(request)
        self.deploys = request.kind == Kind.DEPLOY
        restores = SNAPSHOT in request.params or bool(application and application.stops_for_s)
        self.application = application if self.deploys or restores else None
        self.task: Task | None = None
        self.source = snapshot_id(self._key, Task.COPY)
        if request.kind == Kind.ROLLBACK and restores:
            self.task, self.source = Task.RESTORE, str(request.params.get(SNAPSHOT, ""))
        elif self.deploys or (request.kind == Kind.ROLLBACK and takes_copy(request)):
            self.task = Task.COPY
        if PUT_BACK in rollout.evidence:
            self.source = snapshot_id(self._key, Task.RESTORE)

    def is_member(self, container: Container) -> bool:
        """Whether a container belongs to the service, or to another one that stops with it."""
        return labels.is_selected(container.name, container.labels, {self._operation.spec.selector, *self._members})

    @property
    def _members(self) -> list[str]:
        return [each.workload for each in (self.application.members if self.application else ()) if each.stepped]

    # The paths

    @property
    def has_data(self) -> bool:
        """Whether the rollout has a copy or a restore of its own to make."""
        if self.task is Task.RESTORE and not self._rollout.stopped_at:
            return bool(self.source)
        return bool(self.paths)

    @cached_property
    def paths(self) -> Sequence[str]:
        """They are fixed once it has stopped, whatever is declared later."""
        rollout = self._rollout
        if rollout.stopped_at or self.task is None:
            return rollout.paths
        if self.task is Task.RESTORE:
            stored = snapshots(self._operation.engine, self._operation.spec) if self.source else ()
            restorable = (each for each in stored if each.occasion is not Occasion.FILES)
            return next((each.paths for each in restorable if each.id == self.source), ())
        if rollout.replacing or rollout.ran_job:  # it has begun without a copy
            return ()
        taken = () if self._service.rollout.declared_paths else self._taken_by_others()
        return [path for path in self.record.paths if not any(within(location(self._own, path), by) for by in taken)]

    def _taken_by_others(self) -> list[str]:
        """Return the folders of the host that other members copy. One member copies a mount that several share."""
        if self.application is None or (own := self.application.member(self._service.name)) is None:
            return []
        earlier = self.application.members[: self.application.members.index(own)]
        return self._folders_of(each for each in self.application.members if each in earlier or each.declares_copies)

    def _folders_of(self, members: Iterable[Member]) -> list[str]:
        return [
            folder
            for member in members
            for replica in self._endpoint.last.get(member.workload, ())[:1]
            for path in member.copies
            if (folder := location(replica.settled, path))
        ]

    @cached_property
    def source_volume(self) -> Json | None:
        return self._operation.engine.find(f"/volumes/{volume_name(self.source)}")

    # The record

    @cached_property
    def record(self) -> Protection:
        return self.record_with({})

    def record_with(self, aliases: Mapping[str, str]) -> Protection:
        """Return the record, given the other names that the service's folders have on the host."""
        if self._stored is not None:
            return self._stored
        record = decision.protection(replace(self._facts, aliases=aliases, off_limits=self._rollout.off_limits))
        if self.task is not Task.RESTORE or self.application is not None:
            return record
        lacking = (each for each in record.places if not all(path in self.paths for path in each.paths))
        return record.with_places(place(each.name, Cause.NOT_IN_SNAPSHOT) for each in lacking)

    @cached_property
    def _stored(self) -> Protection | None:
        """The rollout's own record, once that no longer follows the facts."""
        rollout = self._rollout
        if rollout.protection is None:
            return None
        is_fixed = has_begun(rollout) or rollout.step is not None or self.examined is None
        return rollout.protection if is_fixed or self.source_volume is not None else None

    @cached_property
    def _facts(self) -> Facts:
        facts = facts_of(self._endpoint, self._service, self._replicas, self._members)
        facts = replace(facts, examined=self.examined or {})
        if (application := self.application) is not None:
            lead = next((each.name for each in application.members if each.stepped and each.takes_snapshot), "")
            others = (each for each in application.members if each.name != self._service.name)
            facts = replace(
                facts,
                leads=lead == self._service.name,
                is_led=bool(application.stops_for_s) and lead not in ("", self._service.name),
                uncopied=facts.uncopied or (None if application.stops_for_s else Cause.NO_STOP),
                is_declared_elsewhere=any(each.declares_copies for each in application.members),
                copied_by_others=tuple(self._folders_of(others)) if application.stops_for_s else (),
            )
        if self.task is not Task.RESTORE:
            return facts
        if servers := tuple(filter(None, map(server_in, self.paths))):  # whatever the settings are by now
            facts = replace(facts, known_servers=servers, leads=True, declared=(), is_declared_elsewhere=False)
        return replace(facts, uncopied=None) if self.paths else facts

    @property
    def to_judge(self) -> dict[str, str]:
        """The names, by selector, of the companions whose stop the policy has to allow."""
        if self.task is None or has_begun(self._rollout):
            return {}
        record = decision.protection(self._facts) if self._rollout.off_limits else self.record
        return {selector: each.name for each in record.companions for selector in each.selectors}

    @property
    def obstacle(self) -> str:
        """Why the servers in the snapshot cannot be restored, or ""."""
        places = {each.name: each for each in self.record.places}
        for server in filter(None, map(server_in, self.paths)) if self.task is Task.RESTORE else ():
            found = places.get(server_name(server))
            if found is None or found.treatment is not Treatment.COPIED:
                why = "it has no container" if found is None else found.cause
                return f"its database {server} cannot be restored ({why}): change that, or roll back with --keep-data"
        return ""

    def with_jobs(self, record: Protection) -> Protection:
        """Return the record with the places that only the jobs of this rollout reach."""
        found = (each for containers in self._endpoint.project_of(self._own).values() for each in containers)
        jobs = [workload_of(each) for each in found if each.labels.get(labels.AWAITED_BY) == self._key]
        return decision.with_jobs(record, host_of(self._endpoint), workload_of(self._own), jobs)

    # The examination

    @property
    def examined(self) -> Mapping[str, Examination] | None:
        key, found = self._endpoint.examined.get(self._operation.spec.selector, ("", {}))
        return found if key == self._key else None

    @property
    def examination_state(self) -> JobState:
        """How far the probe of the application for its servers and their users has got.

        A deploy first waits for any action on a linked container, and probes again if one has been replaced since.
        """
        if self._was_examining:
            return JobState.RUNNING
        if not self._needs_examination():
            return JobState.ENDED
        facts, known, acting = self._facts, self.examined, self._endpoint.in_action()
        if self.deploys and any(not acting.isdisjoint(each.selectors) for each in decision.to_examine(facts)):
            return JobState.RUNNING
        return JobState.ENDED if known is not None and known.keys() <= facts.host.by_id.keys() else JobState.ABSENT

    def examine(self) -> str:
        """Examine the data that an update may change, and store the findings. This is slow, and reports no text."""
        found: Mapping[str, Examination] = {}
        try:
            found = examination.examined(self._endpoint, replace(self._facts, examined={}), self._key)
        finally:
            self._endpoint.examined[self._operation.spec.selector] = self._key, found
        return ""

    def _needs_examination(self) -> bool:
        """A deploy that takes no copy still looks for servers to ask about, unless its settings are the answer."""
        if self.task is None or not self._facts.leads:
            return False
        if self.task is Task.RESTORE:
            return bool(self._facts.known_servers)
        is_answered = self._facts.uncopied in (Cause.SWITCHED_OFF, Cause.REVERSIBLE)
        return not is_answered if self.deploys else self._facts.uncopied is None

    @property
    def _servers(self) -> list[Workload]:
        names = set(map(server_in, self.paths)) - {""}
        return [each for each in self._facts.host.project_of(self._facts.own) if each.service in names]

    def stand_by(self) -> None:
        """Start the probes of `examine_servers_again` beforehand."""
        examination.stand_by(self._endpoint, self._servers, self._key)

    def examine_servers_again(self) -> None:
        """Probe the servers just before their stop. Raises Refused if one has got another user meanwhile."""
        names = tuple(filter(None, map(server_in, self.paths)))
        facts = replace(self._facts, known_servers=names, uncopied=None, declared=(), is_declared_elsewhere=False)
        found = examination.probed(self._endpoint, self._servers, self._key, is_urgent=True)
        for each in decision.protection(replace(facts, examined=found)).places:
            if each.name in map(server_name, names) and each.treatment is not Treatment.COPIED:
                raise Refused(f"{each.name} is no longer its own: {each.cause}")
