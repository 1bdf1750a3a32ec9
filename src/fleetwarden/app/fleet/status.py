"""Fleet and service status views.

They read the last pass's observations and the ledger, without probing. Stale observations are shown as missing.
"""

import os
from collections import Counter
from collections.abc import Callable, Collection, Mapping, Sequence
from functools import cached_property
from itertools import chain
from pathlib import Path

import msgspec

from fleetwarden.app import serializers
from fleetwarden.app.auth.identity import Caller, Role, require
from fleetwarden.app.autoscaling.status import ScalingViews
from fleetwarden.app.concerns import further_concerns
from fleetwarden.app.fleet import overrides as fleet_overrides
from fleetwarden.app.fleet.circuit_breaker import storm_warnings
from fleetwarden.app.fleet.health_warnings import health_warnings
from fleetwarden.app.fleet.recent_releases import recent_releases
from fleetwarden.app.fleet.symptoms import add_symptoms, shown_status
from fleetwarden.app.responses import core
from fleetwarden.app.responses.overrides import ForeignChange
from fleetwarden.controllers.cluster.publisher import CADENCE as HOST_OBSERVER
from fleetwarden.controllers.cluster.shards import ShardMember
from fleetwarden.controllers.observation.circuit_breaker import known_storms
from fleetwarden.controllers.observation.collector import ObservationCollector
from fleetwarden.controllers.observation.health import SIGNALS, DependencyHealthMonitor
from fleetwarden.controllers.reconciler.controller import CADENCE as LEADING
from fleetwarden.controllers.reconciler.controller import Reconciler, ReconcileStatus
from fleetwarden.controllers.runtime.scheduler import TickState
from fleetwarden.controllers.state.desired import effective_configuration
from fleetwarden.controllers.state.names import version_names
from fleetwarden.controllers.state.symptoms import symptoms_of
from fleetwarden.domain.actions import ActionApproval, ActionDecision, ActionExecution, Kind, Source
from fleetwarden.domain.availability.judgement import judge
from fleetwarden.domain.availability.symptoms import NO_SYMPTOMS, Symptoms
from fleetwarden.domain.concerns import Topic
from fleetwarden.domain.errors import Misconfigured, NotFound, StoreUnavailable
from fleetwarden.domain.fleet import DesiredState, Mode, ObservedService, Presence, Service, ServiceStatus
from fleetwarden.domain.health import DependencyEvidence, FleetHealthEvidence, HealthStatus
from fleetwarden.domain.hosts import HostProfile
from fleetwarden.domain.identifiers import SECOND, JsonValue, Micros, plain, rfc3339
from fleetwarden.domain.lifecycles import ApprovalState, OutboxState
from fleetwarden.domain.policy import freezes
from fleetwarden.domain.reconciliation.ownership import writer_conflict
from fleetwarden.domain.reconciliation.planner import NoAction, converge
from fleetwarden.domain.releases.names import Names
from fleetwarden.domain.releases.revisions import as_rebuilt
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.stores import Store, Tx
from fleetwarden.ports.system import Clock
from fleetwarden.wording.outputs import observed_detail
from fleetwarden.wording.progress import summary

LOGS = "logs"  # the folder for the output of local replicas
STATES = ("down", "degraded", "unknown", "up", "stopped")  # most urgent first
SORTS = ("state", "name", "group")
APPROVALS_LISTED = 3  # additional approvals listed per service; the rest are counted
_EXPLAINED_BY_ROLLOUT = ("as_declared", "prepared", "busy", "starting")  # reason codes that add nothing to it
_CONSEQUENCES = {LOGS: "", SIGNALS: ", so the services that need it are not scaled"}


class PlaneFacts:
    """Static facts about a running plane, for display."""

    def __init__(
        self,
        *,
        version: str,
        store: str,
        acting: frozenset[str],
        fallbacks: tuple[str, ...],
        reconciler_on: bool,
        evidence_age_s: float,
        config_dir: str,
        data_dir: str,
        host: str = "",
        generated: bool = False,
    ) -> None:
        """`host`: this plane's, where several share the fleet; else "". `generated`: no person wrote its files."""
        self.generated = generated
        self.host = host
        self.version = version
        self.store = store
        self.acting = acting
        self.fallbacks = fallbacks
        self.reconciler_on = reconciler_on
        self.evidence_age_s = evidence_age_s
        self.config_dir = config_dir
        self.data_dir = data_dir


class _Rows:
    """Stored state of all services from one read transaction, and the FREEZE file found just before it."""

    def __init__(
        self, tx: Tx, services: Mapping[str, Service], freeze_file: str, symptoms: Mapping[str, Symptoms]
    ) -> None:
        names = list(services)
        self.symptoms = symptoms
        self.version_names = version_names(
            tx, [name for name in names if services[name].capabilities.runs_images], present=True
        )
        self.freeze_file = freeze_file
        self.now = tx.now()
        self.decisions: Mapping[str, ActionDecision] = tx.decisions.latest_by_target(names)
        self.executions: Mapping[str, ActionExecution] = tx.executions.latest_by_target(names)
        self.overrides = {
            override.service: fleet_overrides.override_view(override) for override in tx.service_overrides.active()
        }
        self.foreign: dict[str, list[ForeignChange]] = {}
        for change in tx.foreign.active():
            self.foreign.setdefault(change.service, []).append(fleet_overrides.change_view(change))
        self.scaling = tx.autoscale_rows.all()
        self.intents = tx.intents.latest_of(names)
        self.active = tx.freezes.active()
        self.storms = known_storms(tx)
        self.concerns = further_concerns(tx)
        busy = (each.subject for each in tx.concerns.open(Topic.WORK_WAITS) if each.actor == Source.FOLLOW)
        self.busy_updates = {name: update for name in busy if (update := tx.updates.get(name)) is not None}
        self.freezes = [serializers.freeze(freeze) for freeze in self.active]
        opened = tx.outbox.in_state(OutboxState.PREPARED, OutboxState.RUNNING, OutboxState.RECOVERY_PENDING)
        self.open = {record.request.target: record for record in opened}
        self.rollouts = {  # a repair between two steps is the newer open record
            record.request.target: record.rollout
            for record in opened
            if record.state is OutboxState.RUNNING and record.rollout
        }
        waiting = tx.approvals.in_state(ApprovalState.PENDING, ApprovalState.GRANTED)
        self.waiting: dict[str, list[ActionApproval]] = {}
        for approval in waiting:
            self.waiting.setdefault(approval.request.target, []).append(approval)
        self.pending = sum(1 for approval in waiting if approval.status is ApprovalState.PENDING)


class _Index:
    """Lookups over one version of the registry, each built when it is first needed."""

    def __init__(self, services: Mapping[str, Service]) -> None:
        self.services = services

    @cached_property
    def texts(self) -> Mapping[str, str]:
        """The searchable text of each service."""
        return {
            name: f"{name} {service.group} {service.owner} {service.substrate} {service.version}".casefold()
            for name, service in self.services.items()
        }

    @cached_property
    def names(self) -> Sequence[str]:
        return sorted(self.services)

    @cached_property
    def applications(self) -> Mapping[str, str]:
        """Return each service's application, or "" if the service is alone in it and so needs no heading."""
        sizes = Counter(service.application for service in self.services.values())
        return {name: each.application if sizes[each.application] > 1 else "" for name, each in self.services.items()}

    @cached_property
    def scaled(self) -> Sequence[Service]:
        return [service for service in self.services.values() if service.scaling is not None]

    @cached_property
    def groups(self) -> Sequence[str]:
        return sorted({service.group for service in self.services.values()} - {""})

    @cached_property
    def hosts(self) -> Sequence[str]:
        return sorted({service.host or "" for service in self.services.values()} - {""})

    @cached_property
    def dependants(self) -> Mapping[str, Sequence[str]]:
        found: dict[str, list[str]] = {}
        for name, service in self.services.items():
            for needed in service.depends_on:
                found.setdefault(needed, []).append(name)
        return found


class FleetViews:
    """Views over the whole fleet and over one service."""

    def __init__(
        self,
        clock: Clock,
        store: Store,
        configuration: ConfigurationSource,
        observations: ObservationCollector,
        health: DependencyHealthMonitor,
        reconciler: Reconciler,
        ticks: Mapping[str, TickState],
        facts: PlaneFacts,
        unmanaged: Callable[[Collection[str]], Mapping[str, int]],
        neighbours: Callable[[], Sequence[str]] = tuple,
        scaling: ScalingViews | None = None,
        shards: ShardMember | None = None,
        stale: Callable[[], str] = str,
        profile: Callable[[str], HostProfile | None] = lambda _: None,
    ) -> None:
        """`neighbours` supplies warnings about other hosts, `profile` a host's profile, and `scaling` a status."""
        self._scaling = scaling or ScalingViews()
        self._neighbours = neighbours
        self._profile = profile
        self._shards = shards
        self._stale = stale
        self._unmanaged = unmanaged
        self._clock = clock
        self._store = store
        self._configuration = configuration
        self._observations = observations
        self._dependencies = health
        self._reconciler = reconciler
        self._ticks = ticks
        self._indexed = _Index({})
        self.facts = facts

    def services(self, caller: Caller) -> core.Services:
        """All services, by name."""
        require(caller, Role.VIEWER)
        services, rows = self._rows()
        return {"items": [self._service(service, rows) for service in services.values()], "next": None}

    def service(self, caller: Caller, name: str) -> core.Service:
        """One service.  Raises NotFound."""
        require(caller, Role.VIEWER)
        services, rows = self._rows([name])
        if name not in services:
            raise NotFound(
                f"no service {name!r} in the registry",
                hint=f"known: {', '.join(sorted(self._configuration.current().last_good_fleet.services)) or 'none'}",
            )
        return self._service(services[name], rows)

    def declares(self, name: str) -> bool:
        """Whether the registry has a service of this name."""
        return name in self._configuration.current().last_good_fleet.services

    def declaration(self, name: str) -> Service | None:
        """The service as its files declare it, without overrides."""
        return self._configuration.current().last_good_fleet.services.get(name)

    def names(self, caller: Caller) -> Sequence[str]:
        """The names of all services, sorted."""
        require(caller, Role.VIEWER)
        return self._index().names

    def applications(self, caller: Caller) -> set[str]:
        """Return the applications that have several services."""
        require(caller, Role.VIEWER)
        return set(self._index().applications.values()) - {""}

    def groups(self, caller: Caller) -> Sequence[str]:
        """The names of the registry's groups, sorted."""
        require(caller, Role.VIEWER)
        return self._index().groups

    def hosts(self, caller: Caller) -> Sequence[str]:
        """Return the sorted names of the hosts that have services, or () if all are on one host."""
        require(caller, Role.VIEWER)
        hosts = self._index().hosts
        return hosts if len(hosts) > 1 else ()

    def group_of(self, name: str) -> str | None:
        """The service's group, "" if it has none, or None if the registry has no such service."""
        service = self._configuration.current().last_good_fleet.services.get(name)
        return None if service is None else service.group

    def dependants(self, caller: Caller, name: str) -> list[str]:
        """The services that depend on this one, also indirectly, sorted."""
        require(caller, Role.VIEWER)
        direct, found, queue = self._index().dependants, set[str](), [name]
        while queue:
            new = set(direct.get(queue.pop(), ())) - found
            found |= new
            queue += new
        return sorted(found - {name})

    def pending_approvals(self, caller: Caller) -> list[tuple[core.Approval, str]]:
        """Every pending approval with the group of its service, oldest first."""
        require(caller, Role.VIEWER)
        pending = self._store.read(_pending)
        return [(serializers.approval(each), each.request.group) for each in sorted(pending, key=lambda each: each.seq)]

    def reconciles(self, name: str) -> bool:
        """Whether this plane reconciles the service, or would if the reconciler were on."""
        tick = self._ticks.get(LEADING)
        return tick is None or tick.last_ended is None or (tick.leader and self._reconciler.covers(name))

    def _rows(self, names: Sequence[str] | None = None) -> tuple[dict[str, Service], _Rows]:
        files = self._configuration.current()
        file = self._configuration.freeze_file()  # no file I/O inside a transaction

        def read(tx: Tx) -> tuple[dict[str, Service], _Rows]:
            fleet = effective_configuration(tx, files, names).last_good_fleet.services
            services = {name: fleet[name] for name in (sorted(fleet) if names is None else names) if name in fleet}
            return services, _Rows(tx, services, file, self._symptoms(tx, list(services)))

        return self._store.read(read)

    def _symptoms(self, tx: Tx, names: Sequence[str]) -> Mapping[str, Symptoms]:
        return symptoms_of(tx, names, lambda name: self.seen(name, tx.now())) if names else {}

    def _service(self, service: Service, rows: _Rows) -> core.Service:
        seen = self.seen(service.name, rows.now)
        decision, execution = rows.decisions.get(service.name), rows.executions.get(service.name)
        reconcile_status = self._reconcile_status(service, seen)
        opened, approvals = rows.open.get(service.name), rows.waiting.get(service.name, [])
        waiting = _approval_to_show(approvals, reconcile_status)
        symptoms = rows.symptoms.get(service.name, NO_SYMPTOMS)
        availability = judge(service, seen, symptoms)
        reason = _reason(reconcile_status, self.facts.reconciler_on)
        item: core.Service = {
            "id": service.name,
            "name": service.name,
            "group": service.group or None,
            "owner": service.owner or None,
            "substrate": service.substrate or None,
            "host": service.host or None,
            "mode": service.mode,
            "acts": service.mode is Mode.LIVE and service.substrate in self.facts.acting,
            "controller_mode": service.controller_mode if service.scaling or service.delegated_to else "static",
            "desired": {
                "state": service.desired,
                "replicas": _desired_count(service, seen),
                "version": service.version or None,
                "source": service.source,
            },
            "observed": _observed(seen),
            "status": shown_status(ServiceStatus.UNKNOWN if seen is None else seen.status, availability),
            "availability": availability,
            "alerts": [],
            "ready": 0 if seen is None else seen.ready,
            "instances": [] if seen is None else [serializers.instance(instance) for instance in seen.instances],
            "last_decision": None if decision is None else serializers.decision(decision),
            "last_action": None if execution is None else serializers.execution(execution),
            "last_counts": _last_scale_counts(decision, execution),
            "open_action": None if opened is None else serializers.record(opened),
            "approval": None if waiting is None else serializers.approval(waiting),
            "reason": reason,
            "reason_code": "reconciler_off" if reconcile_status is None else reconcile_status.code,
            "retry_at": None
            if reconcile_status is None or reconcile_status.until is None
            else rfc3339(reconcile_status.until),
            "block": None if reconcile_status is None else serializers.block(reconcile_status.block),
            "depends_on": list(service.depends_on),
            "overrides": rows.overrides.get(service.name),
            "foreign": rows.foreign.get(service.name, []),
            "notes": fleet_overrides.notes(service, rows.overrides.get(service.name)),
            "freeze": _freezes_of(service, rows) or None,
            "scaling": None,
            "intent": None,
            "at": rfc3339(rows.now),
        }
        if waiting is not None and (waiting.request.kind, waiting.status) == (Kind.ROLLBACK, ApprovalState.PENDING):
            item["reason"] = f"waiting for approval {waiting.id} of the rollback"
        elif service.name in rows.busy_updates and item["reason_code"] == "as_declared":
            item["reason"] = rows.busy_updates[service.name].reason or reason
        _add_names(item, service, rows.version_names.get(service.name, {}))
        if service.scaling_error is not None:
            item["scaling_error"] = plain(service.scaling_error)
        self._scaling.add(item, service, rows.scaling, rows.intents.get(service.name))
        if (rollout := rows.rollouts.get(service.name)) is not None:
            replaced = item["reason_code"] in _EXPLAINED_BY_ROLLOUT and item["reason"] == reason
            item["reason"] = summary(rollout) if replaced else f"{item['reason']}; {summary(rollout)}"
        add_symptoms(item, symptoms)
        item["notes"] += _warnings_of(service, seen, item["reason"])
        item["notes"] += _also_waiting(service, [approval for approval in approvals if approval is not waiting])
        return item

    def _reconcile_status(self, service: Service, seen: ObservedService | None) -> ReconcileStatus | None:
        """Return the service's status after the last pass, or on a standby plane derive it from observations."""
        if stale := self._stale():
            return ReconcileStatus(code="not_ready", reason=f"stale: {stale.partition(':')[0]}")
        host = service.host or ""
        observer_tick = self._ticks.get(HOST_OBSERVER)
        if (
            seen is None
            and host not in ("", self.facts.host)
            and observer_tick is not None
            and observer_tick.last_ended is not None
        ):
            return ReconcileStatus(code="host_silent", reason=f"{self._why_unobserved(host)}, so no action is taken")
        if self.reconciles(service.name):
            return self._reconciler.status_of(service.name)
        now = converge(service, seen)
        if isinstance(now, NoAction):
            return ReconcileStatus(code=now.code, reason=now.reason)
        decider = "the leader" if self._shards is None else "the owner of its shard"
        return ReconcileStatus(code="leader_decides", reason=f"{now.reason}: {decider} decides", kind=now.kind)

    def _why_unobserved(self, host: str) -> str:
        """Return the error of another host's engine, or else say that the host is silent."""
        profile = self._profile(host)
        if profile is None or not profile.problem:
            return f"no plane of host {host} is sending heartbeats"
        return f"host {host} cannot observe it ({profile.problem})"

    def seen(self, name: str, now: Micros) -> ObservedService | None:
        """Return the service's last observation, unless it is stale."""
        last = self._observations.last_of(name)
        return None if last is None or now - last.observed_at > self._observation_age_max else last

    @property
    def _observation_age_max(self) -> Micros:
        """The age up to which an observation is shown.

        Another host's observation has aged there before it is read here.
        """
        hops = 2 if HOST_OBSERVER in self._ticks else 1
        return int(hops * self.facts.evidence_age_s * SECOND)

    def status(self, caller: Caller) -> core.Status:
        """Return the fleet's status: its summary, warnings, all services and their recent releases."""
        require(caller, Role.VIEWER)
        status = self._build_status(None)
        names = {each["name"] for each in status["services"]}
        return {**status, "recent_releases": self._store.read(lambda tx: recent_releases(tx, names))}

    def plane_status(self, caller: Caller) -> core.Status:
        """Return `status` without any service, at a cost that does not grow with the fleet."""
        require(caller, Role.VIEWER)
        return self._build_status(())

    def overview(
        self,
        caller: Caller,
        *,
        search: str = "",
        state: str = "",
        group: str = "",
        host: str = "",
        sort: str = "",
        offset: int = 0,
        limit: int = 50,
    ) -> core.Overview:
        """Return `status` with one page of services. `matching` counts the services that pass the filters.

        Without a `sort`, services are grouped by application, and those that need a person come first. `sort` is one of
        `SORTS`, with `-` before it for descending order. Raises Misconfigured for any other value.
        """
        require(caller, Role.VIEWER)
        if (column := sort.removeprefix("-")) not in ("", *SORTS):
            raise Misconfigured(f"invalid sort: {sort[:40]!r}; expected one of {', '.join(SORTS)}")
        services = self._configuration.current().last_good_fleet.services
        now, overrides = self._store.read(lambda tx: (tx.now(), tx.service_overrides.active()))
        desired = {override.service: override.state for override in overrides}
        symptoms = self._store.read(lambda tx: self._symptoms(tx, list(services)))
        oldest, last = now - self._observation_age_max, self._observations.last()
        by_state: dict[str, list[str]] = {name: [] for name in STATES}
        for name in self._index(services).names:
            seen = last.get(name)
            if seen is None or seen.observed_at < oldest:
                by_state["unknown"].append(name)
            elif not seen.existing and (
                (desired.get(name) or services[name].desired) is DesiredState.STOPPED
                or seen.presence is Presence.STOPPED_BY_OTHER
            ):
                by_state["stopped"].append(name)
            elif name in symptoms:
                by_state[shown_status(seen.status, judge(services[name], seen, symptoms[name]))].append(name)
            else:
                by_state[_overview_state(seen)].append(name)
        names = [*chain(*(members for key, members in by_state.items() if state in ("", key)))]
        if words := search.casefold().split():
            texts = self._index(services).texts
            for word in words:
                names = [name for name in names if word in texts[name]]
        names = [name for name in names if group in ("", services[name].group)]
        names = [name for name in names if host in ("", services[name].host)]
        if not sort and limit:
            waiting = {each.request.target for each in self._store.read(_pending)}
            urgent = {*by_state["down"], *by_state["degraded"], *waiting}
            names = _by_application(names, self._index(services).applications, urgent)
        elif column == "name":
            names.sort()
        elif column == "group":  # services without one come last
            names.sort(key=lambda name: (not services[name].group, services[name].group))
        if sort.startswith("-"):
            names.reverse()
        return {
            **self._build_status(names[offset : offset + limit]),
            "services_total": len(services),
            "services_by_status": {key: len(members) for key, members in by_state.items()},
            "matching": len(names),
        }

    def _index(self, services: Mapping[str, Service] | None = None) -> _Index:
        services = self._configuration.current().last_good_fleet.services if services is None else services
        if (index := self._indexed).services is not services:
            index = self._indexed = _Index(services)
        return index

    def _build_status(self, names: Sequence[str] | None) -> core.Status:
        services, rows = self._rows(names)
        items = [self._service(service, rows) for service in services.values()]
        health, shards, stale = self._health(), self._shards, self._stale()
        if (store := health.dependencies["store"]).status is HealthStatus.UNAVAILABLE:
            raise StoreUnavailable("; ".join(store.diagnostics))
        counts = {state: sum(1 for item in items if item["status"] == state) for state in map(str, ServiceStatus)}
        return {
            "at": rfc3339(rows.now),
            "version": self.facts.version,
            "store": self.facts.store,
            "stale": stale or None,
            "services_total": len(items),
            "services_by_status": counts,
            "acting_on": sorted(self.facts.acting),
            "reconciler": "on" if self.facts.reconciler_on else "off",
            "autoscaler": "on" if self._scaling.on else "off",
            "last_pass_s": self._since("fleet_reconciler"),
            "freezes": rows.freezes,
            "freeze_file": rows.freeze_file or None,
            "approvals_waiting": rows.pending,
            "outcome_unknown": sum(1 for record in rows.open.values() if record.state is OutboxState.RECOVERY_PENDING),
            "health": HealthStatus.UNAVAILABLE if stale else health.status,
            "policy": self._policy_summary(),
            "warnings": [*storm_warnings(rows.storms), *self.warnings(health)],
            "concerns": rows.concerns,
            "controllers": {name: self._tick_view(state) for name, state in self._ticks.items()},
            "shards": None if shards is None else {"count": shards.count, "planes": shards.placement()},
            "config_dir": self.facts.config_dir,
            "data_dir": self.facts.data_dir,
            "services": items,
        }

    def _tick_view(self, state: TickState) -> dict[str, JsonValue]:
        ended = None if state.last_ended is None else round(self._clock.monotonic() - state.last_ended, 3)
        return {
            "leads": state.leader,
            "last_pass_s": ended,
            "passes": state.runs,
            "failures": state.failures,
            "thread_restarts": state.restarts,
            "error": state.error or None,
        }

    def _since(self, tick: str) -> float | None:
        state = self._ticks.get(tick)
        if state is None or state.last_ended is None:
            return None
        return round(self._clock.monotonic() - state.last_ended, 3)

    def _policy_summary(self) -> core.PolicyInShort:
        policy = self._configuration.current().policy
        return {
            "source": policy.source,
            "digest": policy.digest,
            "rules": len(policy.rules),
            "allow_self_approval": policy.options.allow_self_approval,
        }

    def policy(self, caller: Caller) -> dict[str, JsonValue]:
        """Return the active policy, its overrides and any errors in a newer file."""
        require(caller, Role.VIEWER)
        configuration = self._configuration.current()
        overrides = self._store.read(lambda tx: tx.overrides.all())
        problems = configuration.policy_problems
        return {
            **configuration.policy.plain(),
            "overrides": [serializers.override(override) for override in overrides],
            "error": "a newer policy file was rejected" if problems else None,
            "problems": [str(problem) for problem in problems],
        }

    def warnings(self, health: FleetHealthEvidence | None = None) -> list[str]:
        """Return the warnings shown by `status`."""
        configuration = self._configuration.current()
        warnings = [*self.facts.fallbacks]
        if configuration.fleet.error:
            warnings.append(f"the registry cannot be read, nothing is reconciled: {configuration.fleet.error}")
        if configuration.fleet.outdated:
            warnings.append("the registry is invalid: using its last good content")
        warnings += [f"rejected: {problem}" for problem in configuration.fleet.problems]
        warnings += [
            f"policy rejected, still using {configuration.policy.source}: {problem}"
            for problem in configuration.policy_problems
        ]
        warnings += [str(warning) for warning in configuration.fleet.warnings]
        fleet = configuration.last_good_fleet
        known = {*fleet.services, *fleet.rejected} if fleet.rejected else fleet.services
        warnings += [
            f"{name} is not in the registry: {count} of its processes still run, unmanaged"
            for name, count in sorted(self._unmanaged(known).items())
        ]
        if not self.facts.acting:
            warnings.append(
                "the actuator is dryrun: nothing will change, except that external actions are still authorised for "
                "real"
            )
        if self._reconciler.paused:
            warnings.append("services are being stopped (down --services): nothing is started for up to a minute")
        if not self.facts.reconciler_on:
            warnings.append(
                "the reconciler is off: nothing is proposed, but approved actions are executed (FLEET_RECONCILER=1)"
            )
        if configuration.policy.options.allow_self_approval and not self.facts.generated:
            warnings.append("the policy allows people to approve their own requests")
        warnings += self._scaling.warnings(self._index(fleet.services).scaled, reconciler_on=self.facts.reconciler_on)
        warnings += self._neighbours()
        warnings += [] if self._shards is None else self._shards.warnings()
        if not self._stale():  # every pass would repeat it
            warnings += [f"{name}: {state.error}" for name, state in self._ticks.items() if state.error]
        warnings += [f"{name}: {state.late}" for name, state in self._ticks.items() if state.late]
        return warnings + health_warnings(health or self._health(), _CONSEQUENCES)

    def health(self) -> tuple[core.Health, bool]:
        """Return the fleet.health.v1 envelope and whether it is healthy. Needs no particular role."""
        evidence = self._health()
        return serializers.health(evidence), evidence.convergence_ready

    def _health(self) -> FleetHealthEvidence:
        """The reported health. An unwritable log folder degrades it, but blocks nothing: stops still work."""
        evidence, folder = self._dependencies.evidence(), Path(self.facts.data_dir, LOGS)
        if not os.path.lexists(folder) or (folder.is_dir() and os.access(folder, os.W_OK | os.X_OK)):
            return evidence
        logs = DependencyEvidence(
            status=HealthStatus.DEGRADED,
            checked_at=evidence.generated_at,
            last_success_at=None,
            freshness_seconds=None,
            error_class="unwritable",
            diagnostics=("the data folder's logs folder is not writable, so replicas may fail to start",),
        )
        status = HealthStatus.DEGRADED if evidence.status is HealthStatus.HEALTHY else evidence.status
        return msgspec.structs.replace(evidence, status=status, dependencies={**evidence.dependencies, LOGS: logs})


def _overview_state(seen: ObservedService) -> str:
    """Return the state under which the overview counts a service.

    A service without a ready replica is not counted as up: it is still starting, or scaled to zero.
    """
    if seen.status is ServiceStatus.UP and not seen.ready:
        return "degraded" if seen.total else "stopped"
    return seen.status


def _pending(tx: Tx) -> Sequence[ActionApproval]:
    return tx.approvals.in_state(ApprovalState.PENDING)


def _add_names(item: core.Service, service: Service, names: Names) -> None:
    if service.application:
        item["application"] = service.application
    requests = (each["params"] for each in (item["approval"], item["open_action"]) if each)
    holders = (*item["instances"], item["observed"] or {}, item["desired"], *requests)
    versions = {str(each.get("version")) for each in holders}
    if own := {version: names[version] for version in sorted(versions & names.keys())}:
        item["version_names"] = own


def _by_application(names: list[str], applications: Mapping[str, str], first: Collection[str]) -> list[str]:
    """Keep each application together, in the place of its most urgent service. Those in `first` lead the others.

    A service without an application comes before all applications if it is in `first`, and else after them.
    """
    members: dict[str, list[str]] = {}
    for name in sorted(names, key=first.__contains__, reverse=True):
        members.setdefault(applications[name], []).append(name)
    alone = members.pop("", [])
    together = [name for each in members.values() for name in each]
    return [name for name in alone if name in first] + together + [name for name in alone if name not in first]


def _last_scale_counts(decision: ActionDecision | None, execution: ActionExecution | None) -> list[JsonValue] | None:
    """Return the replica counts before and after the last scale, while its decision is the newest."""
    if decision is None or execution is None or execution.decision_seq != decision.seq:
        return None
    counts = [decision.request.evidence.facts.get("total"), decision.request.params.get("replicas")]
    return counts if decision.request.kind == Kind.SCALE and None not in counts else None


def _approval_to_show(asked: Sequence[ActionApproval], status: ReconcileStatus | None) -> ActionApproval | None:
    """Pick the approval to show first: a rollback, else that of the action needed now, else the newest."""
    needed = "" if status is None else status.kind
    return max(
        asked,
        key=lambda approval: (approval.request.kind == Kind.ROLLBACK, approval.request.kind == needed, approval.seq),
        default=None,
    )


def _also_waiting(service: Service, others: Sequence[ActionApproval]) -> list[str]:
    """List other pending approvals, such as a restart that waits alongside a rollback."""
    pending = [approval for approval in others if approval.status is ApprovalState.PENDING]
    notes = []
    for approval in pending[:APPROVALS_LISTED]:
        params = approval.request.params
        description = ", ".join(
            [approval.request.kind, *(f"{key} {params[key]}" for key in ("version", "replicas") if key in params)]
        )
        notes.append(
            f"{service.name}: {approval.id} also waits for approval: "
            f"{description} (fleetwarden approvals show {approval.id})"
        )
    if more := len(pending) - len(notes):
        notes.append(f"{service.name}: and {more} more (fleetwarden approvals list)")
    return notes


def _freezes_of(service: Service, rows: _Rows) -> list[core.Freeze]:
    """Return the freezes that block any action on the service."""
    views = [
        serializers.freeze(freeze)
        for freeze in rows.active
        if freezes.covers_service(freeze.scope, freeze.value, service=service.name, group=service.group)
    ]
    return [*views, serializers.freeze_file(rows.freeze_file)] if rows.freeze_file else views


def _warnings_of(service: Service, seen: ObservedService | None, reason: str) -> list[str]:
    """Return the notes on a quarantine that `reason` leaves out, and on the problems that the observation shows."""
    warnings = []
    if as_rebuilt(service, seen).quarantined and service.quarantined not in reason:
        warnings.append(service.quarantined)
    if seen is not None:
        warnings += filter(None, (seen.warning, writer_conflict(service, seen.scalers)))
    return [f"{service.name}: {warning}" for warning in warnings]


def _observed(seen: ObservedService | None) -> core.Observed | None:
    if seen is None:
        return None
    return {
        "status": seen.status,
        "presence": seen.presence,
        "ready": seen.ready,
        "existing": seen.existing,
        "total": seen.total,
        "version": seen.version or None,
        "observed_at": rfc3339(seen.observed_at),
        "since": rfc3339(seen.since),
        "source": seen.source,
        "detail": observed_detail(seen),
        "uid": seen.uid or None,
        "resource_version": seen.precondition or None,
    }


def _reason(status: ReconcileStatus | None, reconciler_on: bool) -> str:
    if status is not None:
        return status.reason
    return "no pass has evaluated it yet" if reconciler_on else "the reconciler is off"


def _desired_count(service: Service, seen: ObservedService | None) -> int:
    """Return the replica count to show as desired.

    An adopted workload has the count that it was found with, until a file, an override or a scale sets a count.
    """
    never_scaled = service.replicas_unmanaged and service.count_origin is None and service.declared_replicas is None
    if seen is None or not (service.count_as_found or never_scaled):
        return service.replicas
    return seen.total if service.scaling is None else max(seen.total, service.scaling.min)
