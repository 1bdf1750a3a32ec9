"""Runs a campaign: steps a real plane, on SQLite and a simulated clock, through quiet ticks and incidents."""

import resource
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import msgspec

from fleetwarden.app.auth.identity import local_admin
from fleetwarden.app.bootstrap import Plane
from fleetwarden.app.logs import start_logging, stop_logging
from fleetwarden.app.settings import load_settings
from fleetwarden.domain.errors import Retryable
from fleetwarden.lab.campaign.audit import Audit, audit
from fleetwarden.lab.campaign.fleet import Incident, SimulatedFleet
from fleetwarden.testing import FakeIds

AFFECTED_MAX = 200  # services per kind of incident
INCIDENTS_AT = 3  # after the first tick and a quiet one
TICKS = 7  # enough for three low samples, a failed watch and its rollback
INTERVAL_S, PROBES = 60, 4


class Tick(msgspec.Struct, frozen=True):
    """CPU seconds of one interval: the reconciler's pass, the autoscaler's tick, and actions, watches and sealing."""

    reconciler_s: float
    autoscaler_s: float
    actions_s: float


class Campaign(msgspec.Struct, frozen=True, kw_only=True):
    """The parameters and results of a campaign."""

    services: int
    seed: int
    incidents: dict[str, int]
    ticks: list[Tick]
    peak_memory_mb: int
    audit: Audit


def run(folder: Path, services: int, seed: int, progress: Callable[[int, Tick], None]) -> Campaign:
    """Run a campaign with its store in the empty `folder`. Raises Retryable if a pass fails."""
    affected = min(AFFECTED_MAX, services // 50)  # too few to open the circuit breaker
    fleet = SimulatedFleet(services, affected, seed)
    settings = load_settings(
        folder,
        {
            "FLEET_DATA_DIR": str(folder),
            "FLEET_RECONCILER": "1",
            "FLEET_AUTOSCALER": "1",
            "FLEET_RECONCILER_INTERVAL": str(INTERVAL_S),
            "FLEET_RECONCILER_MAX_ACTIONS": str(len(fleet.incidents)),
            "DEPLOY_WATCH_WINDOW": str(INTERVAL_S),
            "FLEET_LOG_LEVEL": "warning",
        },
    )
    start_logging(settings)
    plane = Plane(
        settings,
        actuators={"": fleet.substrate},
        observers=[fleet.substrate],
        signals=fleet.signals,
        configuration=fleet.files,
        clock=fleet.clock,
        ids=FakeIds(str(seed)),
    )
    try:
        ticks = []
        for number in range(1, TICKS + 1):
            if number == INCIDENTS_AT:
                fleet.begin_incidents()
            ticks.append(_run_interval(plane, fleet))
            progress(number, ticks[-1])
        result = audit(fleet, _export_ledger(plane))
    finally:
        plane.stop()
        stop_logging()
    return Campaign(
        services=services,
        seed=seed,
        incidents=dict.fromkeys(map(str, Incident), affected),
        ticks=ticks,
        peak_memory_mb=resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * 1024 // 10**6,
        audit=result,
    )


def _run_interval(plane: Plane, fleet: SimulatedFleet) -> Tick:
    def timed(name: str, *, until_idle: bool = False) -> float:
        began = time.process_time()
        while plane.tick(name) and until_idle:
            pass
        if error := plane.loop.states[name].error:
            raise Retryable(f"the campaign stopped because the pass {name} failed: {error}")
        return time.process_time() - began

    reconciler_s, autoscaler_s, actions_s = timed("fleet_reconciler"), timed("fleet_autoscaler"), 0.0
    for _ in range(PROBES):
        actions_s += timed("action_executor", until_idle=True)
        fleet.clock.advance(INTERVAL_S / PROBES)
        actions_s += timed("supervision") + timed("deploy_watch") + timed("worker", until_idle=True)
    actions_s += timed("ledger_sealer", until_idle=True)
    return Tick(round(reconciler_s, 3), round(autoscaler_s, 3), round(actions_s, 3))


def _export_ledger(plane: Plane) -> Iterator[Any]:
    cursor: Any = None
    while True:
        page: Any = plane.ledger.page(local_admin(), cursor)
        yield from page["items"]
        if (cursor := page["next"]) is None:
            return
