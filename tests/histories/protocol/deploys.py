"""Simulated rollouts, in every twelfth history: operators declare, deploy and roll back good and bad versions.

They use their own random stream. A broken version exits at start; a frail one crashes shortly after, within its watch.
Operators fix versions and clear quarantines, in either order.
"""

from random import Random
from typing import TYPE_CHECKING

import msgspec

from fleetwarden.app.auth.identity import local_admin
from fleetwarden.app.rollouts.operations import QuarantineOperations
from fleetwarden.domain.actions import Kind, Source, Tier
from fleetwarden.domain.fleet import DesiredState, Mode, Service
from fleetwarden.ports.stores import Tx
from fleetwarden.testing import a_request
from tests.histories.protocol.features import VERSIONS

if TYPE_CHECKING:
    from tests.histories.protocol.history import History
    from tests.histories.protocol.plane import SimPlane

__all__ = ["ROLLOUTS", "Deploys"]

ROLLOUTS = (Kind.DEPLOY.value, Kind.ROLLBACK.value)
CHANCE = 0.75  # share of world events that are rollouts
ACTS = (*("declare",) * 6, *("deploy",) * 2, "roll back", "break", "mend", *("fall",) * 8, "clear")


class Deploys:
    """`busy`: whether this history has versions."""

    def __init__(self, history: History) -> None:
        self._history = history
        self._rng = Random(history.plan.seed ^ 0xDE9107)
        self.busy = history.plan.deploys
        self.chance = CHANCE
        self.acts: tuple[str, ...] = ACTS
        self.frail = self._rng.choice(VERSIONS[1:])
        self.names = [
            service.name
            for service in history.plan.services
            if service.process is not None and service.process.versions
        ]

    def begin(self) -> None:
        """Start the initial replicas in the first version, and report the declarations to the auditor."""
        if not self.busy:
            return
        history, substrate = self._history, self._history.substrates["process"]
        substrate.broken |= set(self._rng.choice(((), (), (self.frail,))))
        for name in self.names:
            self.declare(name, self._rng.choice([version for version in VERSIONS if version != self.frail]))
            if substrate.instances(name):
                substrate.deployed(name, VERSIONS[0])
            substrate._state(name).version = VERSIONS[0]
            substrate._state(name).writer = ""
        history.journal.line(
            f"versions of {', '.join(self.names)}; frail: {self.frail}, broken: {sorted(substrate.broken)}"
        )

    def _tell(self, name: str) -> None:
        service = self._history.files.current().last_good_fleet.services[name]
        assert service.process is not None
        final = [version for version, spec in service.process.versions.items() if spec.irreversible]
        self._history.journal.event("versioned", service=name, version=service.version, irreversible=final)

    # -------------------------------------------------------------------------------------------- fault phase
    def act(self) -> bool:
        """Maybe perform a rollout step; return whether one was performed."""
        rng, history = self._rng, self._history
        if not self.busy or rng.random() >= self.chance or not history.planes or not self.names:
            return False
        what, name = rng.choice(self.acts), rng.choice(self.names)
        substrate = history.substrates["process"]
        frail = [name for name in self.names if self._frail_run(name)]
        if frail and rng.random() < 0.6:
            what, name = "fall", rng.choice(frail)
        if what == "declare":
            self.declare(name, rng.choice((*VERSIONS, self.frail)))
        elif what == "break":
            substrate.broken.add(self.frail)
        elif what == "mend":
            substrate.broken.clear()
        elif what == "fall":
            self._fall(name)
        else:
            plane, act = rng.choice(history.planes), getattr(self, f"_{what.replace(' ', '_')}")
            history.people.spawn(plane, what.replace(" ", "-"), lambda: act(plane, name))
        if rng.random() < 0.8:
            history.wake()
        return True

    def declare(self, name: str, version: str) -> None:
        files = self._history.files
        if files.current().fleet.error:
            self._history.registry_error("")
        service = files.current().fleet.services[name]
        files.declare_service(msgspec.structs.replace(service, version=version))
        self._history.journal.line(f"{name} is declared in version {version}")
        self._tell(name)

    def _fall(self, name: str) -> None:
        """Crash the replicas of the frail version shortly after their start."""
        for index in self._frail_run(name):
            self._history.substrates["process"].crash(name, index)

    def _frail_run(self, name: str) -> list[int]:
        """The live slots that run the frail version."""
        substrate = self._history.substrates["process"]
        lives = substrate.instances(name)
        return [index for index, version in substrate.versions(name).items() if version == self.frail and lives[index]]

    def _deploy(self, plane: SimPlane, name: str) -> None:
        self._ask(plane, name, Kind.DEPLOY)

    def _roll_back(self, plane: SimPlane, name: str) -> None:
        self._ask(plane, name, Kind.ROLLBACK)

    def _ask(self, plane: SimPlane, name: str, kind: Kind) -> None:
        rng, by = self._rng, self._rng.choice(("alice", "bob", "olga"))
        service = plane.files.current().last_good_fleet.services[name]
        if service.mode is Mode.OBSERVE:
            return
        version = rng.choice(VERSIONS)
        request = a_request(
            service,
            kind=kind,
            params={"version": version},
            key=plane.ids.new(),
            source=Source.OPERATOR,
            requested_by=by,
            reason="a wish",
        )
        [answer] = plane.gate.admit([request], fence=None)
        self._history.journal.line(f"{by} asked for {kind} {name} {version}: {answer.answer.value}, {answer.reason}")

    def _clear(self, plane: SimPlane, name: str) -> None:
        self._history.journal.event("cleared", service=name)
        fleet = self._history.files.current().last_good_fleet
        QuarantineOperations(plane.store, lambda: fleet, plane.wakes).clear(local_admin(), name, reason="mended")

    # ---------------------------------------------------------------------------------------- convergence
    def settle(self) -> None:
        """Make every version healthy."""
        if self.busy:
            self._history.substrates["process"].broken.clear()

    def left(self) -> list[str]:
        """The services whose version is neither as declared nor explained by a quarantine."""
        history = self._history
        if not self.busy or history.plan.last_tier is Tier.FORBIDDEN:
            return []
        services = history.files.current().fleet.services
        held = history.engine.read(self._held)
        return [
            f"{name} runs {sorted(set(history.substrates['process'].versions(name).values()))}, "
            f"{services[name].version} is declared"
            for name in self.names
            if self._differs(services[name]) and name not in held
        ]

    def ran_quarantined_version(self, service: Service) -> bool:
        """Whether a start or scale-up would run a quarantined version, and so rightly waits for an operator."""
        if not self.busy:
            return False
        last = self._history.substrates[service.substrate]._state(service.name).version
        aside = self._history.engine.read(lambda tx: tx.quarantines.active([service.name]))
        return any(quarantine.version == last for quarantine in aside)

    def _held(self, tx: Tx) -> set[str]:
        """Services with a quarantine or rollback, whose version is left to operators."""
        latest = tx.versions.latest()
        back = {name for name, entry in latest.items() if entry.kind == Kind.ROLLBACK}
        return back | {quarantine.service for quarantine in tx.quarantines.active()}

    def _differs(self, service: Service) -> bool:
        live = service.mode is Mode.LIVE and service.desired is DesiredState.RUNNING
        runs = set(self._history.substrates["process"].versions(service.name).values())
        return live and service.version != "" and bool(runs - {service.version})
