"""One pass over the services that follow a registry: poll, plan, propose, and store their states.

A new image is only a `deploy_service` proposal that names its digest. Nothing here acts.
"""

from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from fleetwarden.controllers.admission.context import PolicyInputs
from fleetwarden.controllers.admission.gate import Gate, withdraw
from fleetwarden.controllers.observation.collector import ObservationCollector
from fleetwarden.controllers.reconciler.backoff import ProposalFilter
from fleetwarden.controllers.reconciler.controller import request_for
from fleetwarden.controllers.runtime.readiness import Readiness
from fleetwarden.controllers.state import consents, update_holds
from fleetwarden.controllers.state.desired import effective_configuration
from fleetwarden.controllers.state.image_verdicts import quarantined_digests
from fleetwarden.controllers.state.work_waits import WorkWaits
from fleetwarden.controllers.updates.concerns import close_all, report_repository, report_update
from fleetwarden.controllers.updates.planner import UpdatePlanner
from fleetwarden.controllers.updates.poller import RepositoryPoller
from fleetwarden.controllers.updates.protection_report import ProtectionReport
from fleetwarden.controllers.updates.reading import OfferReader
from fleetwarden.domain.actions import ActionApproval, ActionRequest, Kind, LeaseFence, Source
from fleetwarden.domain.blocks import Block
from fleetwarden.domain.errors import NotFound, Refused, Retryable
from fleetwarden.domain.fleet import Fleet, ObservedService, Service
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.lifecycles import ApprovalState
from fleetwarden.domain.next_steps import Verb, command_of
from fleetwarden.domain.reconciliation.planner import PlannedAction
from fleetwarden.domain.releases.applications import application_of, request_of_member
from fleetwarden.domain.releases.history import REPLACES
from fleetwarden.domain.releases.versions import NAMED_IMAGE
from fleetwarden.domain.specs.follow import Track
from fleetwarden.domain.updates.candidates import Follower, follower_of
from fleetwarden.domain.updates.grouping import ApplicationUpdate
from fleetwarden.domain.updates.model import (
    VERSION_LABEL,
    Repository,
    Update,
    UpdateState,
    with_known_images,
    with_urgency,
)
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.stores import Store, Tx
from fleetwarden.ports.system import IdSource

CADENCE = "updates"
REQUESTED_AT = "updates_requested_at"  # a fact: when somebody last asked for a check
OBSERVED_WITHIN: Micros = 120 * SECOND  # older observations, as of other planes' shards, are renewed
REFUSED_FOR: Micros = 20 * SECOND
REFUSALS_MAX = 3  # after this many in a row, an update is held, and tried less often
ABSENT_FOR: Micros = 600 * SECOND  # a repository keeps its images' ages while its services are recreated or unobserved


_LISTED = f"see {command_of(Verb.LIST_UPDATES)}"


class _Refusal(NamedTuple):
    at: Micros
    reason: str
    times: int


class UpdateController:
    """Proposes the updates of the services that follow a registry.

    `refusal` returns why no actuator can execute a request, or None. `acting` lists the substrates with actuation
    enabled.
    """

    def __init__(
        self,
        ids: IdSource,
        store: Store,
        configuration: ConfigurationSource,
        observations: ObservationCollector,
        gate: Gate,
        deferrals: ProposalFilter,
        poller: RepositoryPoller,
        readiness: Readiness,
        *,
        refusal: Callable[[ActionRequest, Service], str | None],
        acting: frozenset[str],
        first_host: str = "",
    ) -> None:
        self._ids, self._store, self._configuration, self._observations = ids, store, configuration, observations
        self._gate, self._deferrals, self._poller = gate, deferrals, poller
        self._readiness, self._refusal, self._acting = readiness, refusal, acting
        self._first_host = first_host
        self._refused: dict[str, _Refusal] = {}  # by service
        self._protection = ProtectionReport(store)
        self._work_waits = WorkWaits(store, Source.FOLLOW)
        self._busy: dict[str, tuple[ActionRequest, Block]] = {}  # the waits for work that the last pass has found
        self._idle = False  # nothing follows a registry, and nothing is stored

    def run(self, fence: LeaseFence) -> int:
        """Run one pass, and return the number of proposals. Raises Fenced or StoreUnavailable."""
        files = self._configuration.current()
        names, unfollowed = files.fleet.index.followers, files.fleet.index.unfollowed
        if files.fleet.error or (self._idle and not (names or unfollowed)):
            return 0
        now, fleet, before, repositories, requested_at, failed, answered_at = self._store.read(
            lambda tx: (
                tx.now(),
                effective_configuration(tx, files, names).fleet,
                tx.updates.all(),
                dict(tx.updates.repositories()),
                int(tx.facts.get(REQUESTED_AT) or 0),
                quarantined_digests(tx),
                tx.facts.get(consents.CHANGED_AT),
            )
        )
        self._idle = not (names or unfollowed or before or repositories)
        self._settle_holds(fleet, fence)
        services = [fleet.services[name] for name in names]
        seen = self._observed(services, now, requested_at)
        found = {service.name: follower_of(service, seen.get(service.name)) for service in services}
        found |= {name: _of_invalid(before[name]) for name in files.fleet.invalid.keys() & before.keys()}
        found |= {
            name: _of_mislabelled(files.fleet.services[name], track, self._observations.last_of(name))
            for name, track in unfollowed.items()
        }
        self._protection.update(_followers(found), files.fleet.services, (answered_at, before), fence)
        by_repository: dict[str, list[Follower]] = defaultdict(list)
        for follower in _followers(found):
            by_repository[follower.reference.repository].append(follower)
        polled = self._poller.run(by_repository, repositories, failed, now=now, requested_at=requested_at)
        repositories |= {each.name: each for each in polled}
        self._refused = {name: each for name, each in self._refused.items() if name in found}

        self._busy = {}
        updates, requests = self._plan(found, repositories, before, requested_at)
        if requests:  # only a fresh observation of each service is evidence for its proposal
            chosen = {name: fleet.services[name] for each in requests for name in _parts(each, fleet)}
            found |= {name: follower_of(each, self._observations.observe_one(each)) for name, each in chosen.items()}
            planned = self._plan(found, repositories, before, requested_at)[1]
            requests = [each for each in planned if _parts(each, fleet).keys() <= chosen.keys()]
            for request in requests:
                refused = [self._is_refused(each, chosen[name], now) for name, each in _parts(request, fleet).items()]
                if not any(refused):
                    self._admit(request, fence)
            updates = self._plan(found, repositories, before, requested_at)[0]
        unused = [
            name
            for name, each in repositories.items()
            if name not in by_repository and (not names or now - each.checked_at > max(ABSENT_FOR, _longest(services)))
        ]
        offered = {each.service for each in updates if each.available}
        self._work_waits.update(list(self._busy.values()), lambda name: name not in offered)
        self._save(fence, updates, before, polled, unused)
        return len(requests)

    def on_request(self, name: str, version: str) -> ActionRequest:
        """Return the request with which a person begins the update of a service's application now.

        Its target is the first member. If `version` is given, that must still be the service's available image. Raises
        NotFound, Refused or Retryable.
        """
        files = self._configuration.current()
        fleet, before, repositories = self._store.read(
            lambda tx: (
                effective_configuration(tx, files, files.fleet.index.followers).fleet,
                tx.updates.all(),
                tx.updates.repositories(),
            )
        )
        hint = f"to ask its registry now: {command_of(Verb.CHECK_UPDATES)}"
        if name not in fleet.index.followers or name not in before or not before[name].available:
            raise NotFound(f"{name} has no available update", hint=hint)
        services = _related(name, fleet, before)
        seen = self._observations.observe(services).seen
        found = {each.name: follower_of(each, seen.get(each.name)) for each in services}
        for member in (name, *before[name].moves_with):
            if member in found and member not in seen:
                raise Retryable(
                    f"{member} cannot be observed now", hint=f"see {command_of(Verb.STATUS)}, then try again"
                )

        def read(planner: UpdatePlanner, joining: Sequence[ApplicationUpdate]) -> ActionRequest:
            own = planner.offers.candidates.get(name)
            if own is None or not own.update.available:
                raise NotFound(f"{name} has no available update", hint=hint)
            if version not in ("", own.update.available):
                raise Refused(f"nothing was proposed: {name} is offered another image now", hint=_LISTED)
            if name in (each.names[0] for each in joining):
                raise Refused(f"nothing was proposed: the update of {name} has begun", hint=_LISTED)
            return planner.on_request(name)

        return self._with_planner(found, repositories, before, 0, read)

    def _settle_holds(self, fleet: Fleet, fence: LeaseFence) -> None:
        """Write the holds that an upgrade or a joining host has left to the first pass that sees their services."""

        def write(tx: Tx) -> None:
            tx.lock_admission(exclusive=True)
            tx.leases.check(fence)
            update_holds.settle(tx, fleet.services)

        if self._store.read(lambda tx: update_holds.is_unsettled(tx, fleet.services)):
            self._store.transact("update_holds", write)

    def _is_refused(self, request: ActionRequest, service: Service, now: Micros) -> bool:
        """Whether the actuator refuses the request. A refusal is remembered, so that retries back off."""
        earlier = self._refused.pop(service.name, None)
        if (refusal := self._refusal(request, service)) is not None:
            self._refused[service.name] = _Refusal(now, refusal.split(": ", 1)[-1], earlier.times + 1 if earlier else 1)
        return refusal is not None

    def _observed(
        self, services: Sequence[Service], now: Micros, requested_at: Micros
    ) -> Mapping[str, ObservedService]:
        """Return a recent observation of each service: a new one if the last is old, lacks the image or was busy."""
        settled = (each for each in services if each.name not in self._busy)
        last = {each.name: seen for each in settled if (seen := self._observations.last_of(each.name))}
        since = max(now - OBSERVED_WITHIN, requested_at - 5 * SECOND)
        stale = [each for each in services if each.name not in last or last[each.name].observed_at < since]
        stale += [
            each for each in services if each.name in last and last[each.name].image is None and each not in stale
        ]
        if not stale:
            return last
        for service in stale:
            last.pop(service.name, None)
        return {**last, **self._observations.observe(stale).seen}

    def _plan(
        self,
        found: Mapping[str, Follower | Update],
        repositories: Mapping[str, Repository],
        before: Mapping[str, Update],
        requested_at: Micros,
    ) -> tuple[list[Update], list[ActionRequest]]:
        """Return the state of each service's update, and the requests to propose now."""
        updates, requests = self._with_planner(found, repositories, before, requested_at, UpdatePlanner.plan)
        return [*updates, *(each for each in found.values() if isinstance(each, Update))], requests

    def _with_planner[T](
        self,
        found: Mapping[str, Follower | Update],
        repositories: Mapping[str, Repository],
        before: Mapping[str, Update],
        requested_at: Micros,
        use: Callable[[UpdatePlanner, Sequence[ApplicationUpdate]], T],
    ) -> T:
        """Call `use` in one read transaction, with a planner and the members that join running releases."""
        inputs, unready = PolicyInputs(self._configuration), self._readiness.for_all()
        needed = {name for each in _followers(found) for name in each.service.depends_on}
        last = list(map(self._observations.last_of, needed))

        def read(tx: Tx) -> T:
            context = inputs.open(tx, list(found))
            refused = {
                name: (UpdateState.HELD if times >= REFUSALS_MAX else UpdateState.WAITING, reason)
                for name, (at, reason, times) in self._refused.items()
                if at >= requested_at and tx.now() < at + min(times, REFUSALS_MAX) * REFUSED_FOR
            }
            refused |= _beside_invalid(found, context.configuration.fleet)
            recent = {each.name: each for each in last if each and each.observed_at > tx.now() - OBSERVED_WITHIN}
            reader = OfferReader(tx, context.configuration.fleet, requested_at, self._first_host)
            offers = reader.offers(_followers(found), repositories, before)
            planner = UpdatePlanner(
                context, offers, self._deferrals, self._request, self._ids.new, unready, refused, recent, self._busy
            )
            return use(planner, list(reader.joining(offers)))

        return self._store.read(read)

    def _request(self, follower: Follower, update: Update) -> ActionRequest:
        """Return the request that deploys the update's image."""
        labels = " → ".join(dict.fromkeys(filter(None, (update.running_label, update.available_label))))
        reason = f"a new image is available ({labels})" if update.available_label else "a new image is available"
        reason += f"; {update.reason}" if update.reason and update.state is UpdateState.AVAILABLE else ""
        need = PlannedAction(kind=Kind.DEPLOY, params={"version": update.available}, reason=reason)
        request = request_for(
            need,
            follower.service,
            follower.observed,
            key=self._ids.new(),
            source=Source.FOLLOW,
            by=Source.FOLLOW,
            acting=self._acting,
        )
        facts = {**request.evidence.facts, REPLACES: follower.observed.version, VERSION_LABEL: update.available_label}
        if follower.observed.named_image:
            facts[NAMED_IMAGE] = follower.observed.named_image
        return replace(request, evidence=replace(request.evidence, facts=facts))

    def _admit(self, request: ActionRequest, fence: LeaseFence) -> None:
        """Send the request to the gate, unless it would have to wait, as for a budget that this pass has used up."""
        [rehearsed] = self._gate.rehearse([request])
        if rehearsed.block is None or rehearsed.block.until is None:
            self._gate.admit([request], fence=fence)

    def _save(
        self,
        fence: LeaseFence,
        updates: Sequence[Update],
        before: Mapping[str, Update],
        polled: Sequence[Repository],
        unused: Sequence[str],
    ) -> None:
        """Store what has changed, send its notices, and withdraw the approvals of outdated updates."""
        known = ((each, before.get(each.service)) for each in updates)
        states = {each.service: with_known_images(with_urgency(each, old), old) for each, old in known}
        changed = [each for each in states.values() if each != before.get(each.service)]
        gone = before.keys() - states.keys()

        def write(tx: Tx) -> None:
            tx.lock_admission(exclusive=True)
            tx.leases.check(fence)
            for repository in polled:
                tx.updates.put_repository(repository)
                report_repository(tx, repository)
            for update in changed:
                tx.updates.put(update)
                report_update(tx, update, before.get(update.service))
            tx.updates.forget(gone, unused)
            close_all(tx, gone, set(unused))
            for approval in tx.approvals.in_state(ApprovalState.PENDING):
                if reason := _outdated(approval, states):
                    withdraw(tx, approval, reason, None)

        if changed or polled or gone or unused:
            self._store.transact("updates", write)


def _parts(request: ActionRequest, fleet: Fleet) -> dict[str, ActionRequest]:
    """Return the request by its service, with those of the other members if it is the first of an application."""
    application = application_of(request)
    others = application.members[1:] if application is not None and application.names[0] == request.target else ()
    return {request.target: request} | {
        each.name: request_of_member(request, each, fleet.services[each.name]) for each in others
    }


def _related(name: str, fleet: Fleet, updates: Mapping[str, Update]) -> list[Service]:
    """Return the followers that may move with this one: those that share a repository or a set, also indirectly."""

    def bonds(service: Service) -> set[tuple[str, str]]:
        update, block = updates.get(service.name), service.follow
        names = {"repository": update.repository if update else "", "set": block.set if block else ""}
        return {(kind, value) for kind, value in names.items() if value}

    followers, shared = [fleet.services[each] for each in fleet.index.followers], bonds(fleet.services[name])
    while True:
        related = [each for each in followers if bonds(each) & shared]
        if (wider := shared.union(*map(bonds, related))) == shared:
            return related
        shared = wider


def _followers(found: Mapping[str, Follower | Update]) -> list[Follower]:
    return [each for each in found.values() if isinstance(each, Follower)]


def _of_invalid(last: Update) -> Update:
    """Return the state of a service whose entry can no longer be read."""
    invalid = last.in_state(UpdateState.ERROR, "its entry is invalid", verb=Verb.STATUS)
    return replace(invalid, available="", approval="")


def _of_mislabelled(service: Service, track: Track, observed: ObservedService | None) -> Update:
    """Return the state of a service that is not followed because one of its labels is invalid."""
    return Update(
        service=service.name,
        group=service.group,
        track=track,
        state=UpdateState.ERROR,
        running="" if observed is None else observed.version,
        reason=service.invalid_labels[0],
        mislabelled=True,
        passed_over=service.invalid_labels[0],
    )


def _beside_invalid(found: Mapping[str, Follower | Update], fleet: Fleet) -> dict[str, tuple[UpdateState, str]]:
    """Return the services that wait because they share an image with an invalid entry, which may declare a backup."""
    invalid = {each.repository: name for name in fleet.invalid if isinstance(each := found.get(name), Update)}
    return {
        each.service.name: (UpdateState.WAITING, f"it may move with {name}, whose entry is invalid")
        for each in _followers(found)
        if each.observed.application and (name := invalid.get(each.reference.repository))
    }


def _longest(services: Sequence[Service]) -> Micros:
    """Return twice the longest poll interval. Every repository that is still followed is polled within that time."""
    return int(2 * max(each.follow.interval_s for each in services if each.follow) * SECOND)


def _outdated(approval: ActionApproval, updates: Mapping[str, Update]) -> str:
    """Return why a pending update is no longer the one to take, or "". A failing registry outdates no update."""
    request = approval.request
    if request.source != Source.FOLLOW:
        return ""
    versions, application = {request.target: request.params.get("version")}, application_of(request)
    if application is not None and application.names[0] == request.target:
        versions = {each.name: each.version for each in application.members}
    for name, version in versions.items():
        if (update := updates.get(name)) is None or update.mislabelled:
            return f"{name} no longer follows a registry"
        if update.state is UpdateState.FAILED:
            return update.reason
        if update.state is UpdateState.CURRENT or update.available not in ("", version):
            return "it is no longer the newest image" if update.available else f"{name} runs the newest image"
    return ""
