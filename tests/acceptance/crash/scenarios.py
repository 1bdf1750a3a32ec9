"""The scenarios of the crash matrix, as steps and expected end states.

Successive planes run a scenario's `steps`, each resuming at the step in which the previous one was killed. Steps before
`arm` are setup; after it, every instrumented step is a kill point. `passes` lists those steps, so that a test fails
when the product gains one.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from tests.acceptance.crash.world import AUTO, CrashSite, Service, registry

if TYPE_CHECKING:
    from pathlib import Path

__all__ = ["ANYWHERE", "SCENARIOS", "Scenario", "stage"]

Steps = list[list[Any]]
SHOP, QUEUE = Service("shop", 2), Service("queue", stubborn=True)
ASKING = "version: 1\noptions: {approval_expires_s: 600}\n"  # the built-in policy, with a shorter approval expiry
# Housekeeping steps occur in many scenarios, and are listed only where a kill is of interest.
ANYWHERE = frozenset(
    {
        "fleet_id",
        "releases",
        "host",
        "acquire_lease",
        "report",
        "release_lease",
        "notified",
        "publish",
        "charts",
        "service_faults",
        "incidents",
    }
)
CALLED = ("admit", "report", "commit_1", "call", "commit_2")
SPAWNED = ("slot_spawning", "spawn", "slot_running")
STEPPED = ("admit", "report", "commit_1", "step_fence", "step_settle", "step_start", "step_commit")
STOPPED = ("step_stop", "sigterm")
SPARE = ("spare_spawning", "spawn", "spare_running")
FIRST = {"order": "start-first", "drain_s": 0.1}
GRANTED = ("grant", "drain", "claim_work", "admit_grant", "settle_work")


@dataclass(frozen=True)
class Scenario:
    """One scenario. `declared` is the required end state, and `kills` the kill points of earlier planes.

    `expects` counts each outbox state in an uninterrupted run; a killed run may need more.
    """

    name: str
    steps: Callable[[CrashSite], Steps]
    declared: Mapping[str, int]
    passes: tuple[str, ...]
    expects: Mapping[str, int]
    stage: tuple[Service, ...] = (SHOP, QUEUE)
    policy: str = AUTO
    kills: tuple[str, ...] = ()
    settings: Mapping[str, str] = field(default_factory=dict)
    facts: Mapping[str, Any] = field(default_factory=dict)


def stage(scenario: Scenario, world: CrashSite) -> Steps:
    """Write the initial configuration, and return the steps."""
    world.declare(*scenario.stage)
    world.write("policy.yml", scenario.policy)
    return scenario.steps(world)


def _text(world: CrashSite, *services: Service) -> str:
    return registry(world.starts_file, services)


def _first_start(world: CrashSite) -> Steps:
    return [["settle"]]


def _lost_replica(world: CrashSite) -> Steps:
    return [["settle"], ["arm"], ["lose", "shop", 1], ["settle"]]


def _all_lost(world: CrashSite) -> Steps:
    return [["settle"], ["arm"], ["lose", "shop", 0], ["lose", "shop", 1], ["settle"]]


def _sick_replica(world: CrashSite) -> Steps:
    return [["settle"], ["age"], ["arm"], ["sicken", 1], ["settle"]]


def _all_sick(world: CrashSite) -> Steps:
    """Losing all replicas causes one rolling restart of the whole service."""
    return [["settle"], ["age"], ["arm"], ["sicken", 0], ["sicken", 1], ["settle"]]


def _scale_up(world: CrashSite) -> Steps:
    more = _text(world, Service("shop", 4), QUEUE)
    return [["settle"], ["arm"], ["write", "fleet.yml", more], ["settle"]]


def _scale_down(world: CrashSite) -> Steps:
    fewer = _text(world, Service("shop", 2, stubborn=True))
    return [["settle"], ["arm"], ["write", "fleet.yml", fewer], ["settle"]]


def _stop(world: CrashSite) -> Steps:
    stopped = _text(world, SHOP, Service("queue", desired="stopped", stubborn=True))
    return [["settle"], ["arm"], ["write", "fleet.yml", stopped], ["settle"]]


def _stop_of_the_willing(world: CrashSite) -> Steps:
    """The instances exit on SIGTERM, whether or not a plane is running."""
    stopped = _text(world, Service("shop", 3, desired="stopped"))
    return [["settle"], ["arm"], ["write", "fleet.yml", stopped], ["settle"]]


def _stop_and_start(world: CrashSite) -> Steps:
    stopped = _text(world, Service("shop", 2, desired="stopped"), QUEUE)
    started = _text(world, SHOP, QUEUE)
    return [
        ["settle"],
        ["write", "fleet.yml", stopped],
        ["settle"],
        ["arm"],
        ["write", "fleet.yml", started],
        ["settle"],
    ]


def _deploy(world: CrashSite) -> Steps:
    """A rolling deploy from one version to the next."""
    newer = _text(world, Service("shop", 2, version="1.1"))
    return [["settle"], ["arm"], ["write", "fleet.yml", newer], ["settle"]]


def _deploy_that_starts_first(world: CrashSite) -> Steps:
    """The old copies ignore SIGTERM."""
    newer = _text(world, Service("shop", 2, version="1.1", stubborn=True, rollout=FIRST))
    return [["settle"], ["arm"], ["write", "fleet.yml", newer], ["settle"]]


GRANT: Steps = [["grant"], ["settle"]]
ANSWER = [*GRANT, *GRANT]  # a granted action that a crash prevented is proposed and granted again


def _approval(world: CrashSite) -> Steps:
    return [["settle"], *GRANT, ["arm"], ["lose", "shop", 1], ["settle"], *ANSWER]


def _approval_rejected(world: CrashSite) -> Steps:
    """The approval is rejected; the next pass proposes again, and that one is granted."""
    return [["settle"], *GRANT, ["arm"], ["lose", "shop", 1], ["settle"], ["reject"], ["settle"], *ANSWER]


def _approval_expires(world: CrashSite) -> Steps:
    return [["settle"], *GRANT, ["arm"], ["lose", "shop", 1], ["settle"], ["advance", 700], ["settle"], *ANSWER]


def _frozen_before_the_fence(world: CrashSite) -> Steps:
    return [
        ["settle"],
        ["arm"],
        ["lose", "shop", 1],
        ["tick", "fleet_reconciler"],
        ["freeze"],
        ["settle", 60.0],
        ["thaw"],
        ["settle"],
    ]


def _frozen_during_the_call(world: CrashSite) -> Steps:
    return [
        ["settle"],
        ["arm"],
        ["lose", "shop", 1],
        ["at", "call.before", "freeze"],
        ["settle", 60.0],
        ["thaw"],
        ["settle"],
    ]


def _frozen_by_a_file(world: CrashSite) -> Steps:
    """FREEZE appears between the fence and the call: the call is skipped, and nothing else starts."""
    return [
        ["settle"],
        ["arm"],
        ["lose", "shop", 1],
        ["at", "commit_1.after", "write", "FREEZE", "stop it"],
        ["settle", 60.0],
        ["remove", "FREEZE"],
        ["settle"],
    ]


def _dry_run(world: CrashSite) -> Steps:
    return [["settle"]]


def _not_found(world: CrashSite, broken: str = "no-such-command") -> Steps:
    """The command is gone when a replica is lost; once it is back, and the budget too, the replica is repaired."""
    world.declare(Service("shop", 2, command="./shell"), QUEUE)
    return [
        ["link", "shell", "/bin/sh"],
        ["settle"],
        ["arm"],
        ["link", "shell", broken],
        ["lose", "shop", 1],
        ["settle"],
        ["advance", 310],  # the last attempt of its budget waits five minutes
        ["settle"],
        ["link", "shell", "/bin/sh"],
        ["advance", 3700],
        ["settle"],
    ]


def _cannot_run(world: CrashSite) -> Steps:
    """As above, with a file that looks like a command until it is run: its slot is marked as failed."""
    script: Path = world.folder / "broken-command"
    script.write_text("#!/no/such/interpreter\n", encoding="ascii")
    script.chmod(0o755)
    return _not_found(world, str(script))


SCENARIOS = (
    Scenario(
        name="first start",
        steps=_first_start,
        declared={"shop": 2, "queue": 1},
        passes=("fleet_id", "acquire_lease", *CALLED, *SPAWNED, "emptied_removed", "release_lease"),
        expects={"succeeded": 2},
    ),
    Scenario(
        name="lost replica",
        steps=_lost_replica,
        declared={"shop": 2, "queue": 1},
        passes=(*CALLED, *SPAWNED),
        expects={"succeeded": 3},
    ),
    Scenario(
        name="all lost",
        steps=_all_lost,
        declared={"shop": 2, "queue": 1},
        passes=(*STEPPED, *SPAWNED),
        expects={"succeeded": 3},
    ),
    Scenario(
        name="sick replica",
        steps=_sick_replica,
        stage=(Service("shop", 2, stubborn=True, curable=True),),
        declared={"shop": 2},
        passes=(*CALLED, "sigterm", "sigkill", *SPAWNED),
        expects={"succeeded": 2},
    ),
    Scenario(
        name="all sick",
        steps=_all_sick,
        stage=(Service("shop", 2, curable=True),),
        declared={"shop": 2},
        passes=(*STEPPED, *STOPPED, *SPAWNED),
        expects={"succeeded": 2},
    ),
    Scenario(
        name="scale up",
        steps=_scale_up,
        declared={"shop": 4, "queue": 1},
        passes=(*CALLED, *SPAWNED, "emptied_removed"),
        expects={"succeeded": 3},
    ),
    Scenario(
        name="scale down",
        steps=_scale_down,
        stage=(Service("shop", 4, stubborn=True),),
        declared={"shop": 2},
        passes=(*CALLED, "slot_removing", "sigterm", "sigkill", "slot_removed"),
        expects={"succeeded": 2},
    ),
    Scenario(
        name="stop",
        steps=_stop,
        declared={"shop": 2, "queue": 0},
        passes=(*CALLED, "slot_stopping", "sigterm", "sigkill", "emptied", "slot_removed"),
        expects={"succeeded": 3},
    ),
    Scenario(
        name="stop of the willing",
        steps=_stop_of_the_willing,
        stage=(Service("shop", 3),),
        declared={"shop": 0},
        passes=(*CALLED, "slot_stopping", "sigterm", "emptied", "slot_removed"),
        expects={"succeeded": 2},
    ),
    Scenario(
        name="deploy",
        steps=_deploy,
        stage=(Service("shop", 2, version="1.0"),),
        declared={"shop": 2},
        passes=(*STEPPED, *STOPPED, *SPAWNED),
        expects={"succeeded": 2},
    ),
    Scenario(
        name="recovery of a part of a deploy",
        steps=_deploy,
        kills=("spawn.after#1",),
        stage=(Service("shop", 2, version="1.0"),),
        declared={"shop": 2},
        passes=("acquire_lease", "admit", *STEPPED[3:], *STOPPED, *SPAWNED),
        expects={"succeeded": 2},
    ),
    Scenario(
        name="deploy that starts first",
        steps=_deploy_that_starts_first,
        stage=(Service("shop", 2, version="1.0", stubborn=True, rollout=FIRST),),
        declared={"shop": 2},
        passes=(*STEPPED, *SPARE, "step_drain", *STOPPED, "step_kill", "sigkill", "spare_promoted", "slot_running"),
        expects={"succeeded": 2},
    ),
    Scenario(
        name="stop and start",
        steps=_stop_and_start,
        declared={"shop": 2, "queue": 1},
        passes=(*CALLED, *SPAWNED, "emptied_removed"),
        expects={"succeeded": 4},
    ),
    Scenario(
        name="approval",
        steps=_approval,
        policy=ASKING,
        declared={"shop": 2, "queue": 1},
        passes=(*CALLED, *SPAWNED, *GRANTED),
        expects={"succeeded": 3},
    ),
    Scenario(
        name="approval rejected",
        steps=_approval_rejected,
        policy=ASKING,
        declared={"shop": 2, "queue": 1},
        passes=(*CALLED, *SPAWNED, *GRANTED, "reject"),
        expects={"succeeded": 3},
    ),
    Scenario(
        name="approval expires",
        steps=_approval_expires,
        policy=ASKING,
        declared={"shop": 2, "queue": 1},
        passes=(*CALLED, *SPAWNED, *GRANTED, "expire", "notified"),
        expects={"succeeded": 3},
    ),
    Scenario(
        name="frozen before the fence",
        steps=_frozen_before_the_fence,
        declared={"shop": 2, "queue": 1},
        passes=(*CALLED, *SPAWNED, "freeze_on", "freeze_off"),
        expects={"succeeded": 3, "abandoned": 1},
    ),
    Scenario(
        name="frozen during the call",
        steps=_frozen_during_the_call,
        declared={"shop": 2, "queue": 1},
        passes=(*CALLED, *SPAWNED, "freeze_on", "freeze_off"),
        expects={"succeeded": 3},
    ),
    Scenario(
        name="frozen by a file",
        steps=_frozen_by_a_file,
        declared={"shop": 2, "queue": 1},
        passes=(*CALLED, *SPAWNED),
        expects={"succeeded": 3, "abandoned": 1},
    ),
    Scenario(
        name="dry run",
        steps=_dry_run,
        stage=(Service("shop", 2, mode="dry_run"),),
        declared={"shop": 0},
        passes=("acquire_lease", "admit", "report", "commit_1", "commit_2"),
        expects={"simulated": 1},
    ),
    Scenario(
        name="command not found",
        steps=_not_found,
        declared={"shop": 2, "queue": 1},
        passes=(*CALLED, *SPAWNED),
        expects={"succeeded": 3, "failed": 3},
        facts={"rate_max": 6},
    ),
    Scenario(
        name="command cannot be run",
        steps=_cannot_run,
        declared={"shop": 2, "queue": 1},
        passes=(*CALLED, *SPAWNED, "slot_failed"),
        expects={"succeeded": 3, "failed": 3},
        facts={"rate_max": 6},
    ),
    Scenario(
        name="recovery of what was done",
        steps=_lost_replica,
        kills=("call.after#1",),
        declared={"shop": 2, "queue": 1},
        passes=("acquire_lease", "mark_unknown", "settle"),
        expects={"succeeded": 3},
    ),
    Scenario(
        name="recovery of what nobody wrote down",
        steps=_lost_replica,
        kills=("spawn.after#1",),
        declared={"shop": 2, "queue": 1},
        passes=("acquire_lease", "slot_running", "mark_unknown", "settle"),
        expects={"succeeded": 3},
    ),
    Scenario(
        name="recovery of what was not done",
        steps=_lost_replica,
        kills=("call.before#1",),
        declared={"shop": 2, "queue": 1},
        passes=("acquire_lease", *CALLED, *SPAWNED, "mark_unknown", "settle"),
        expects={"succeeded": 3, "failed": 1},
    ),
    Scenario(
        name="recovery of a part",
        steps=_scale_up,
        kills=("spawn.after#1",),
        declared={"shop": 4, "queue": 1},
        passes=("acquire_lease", *CALLED, *SPAWNED, "emptied_removed", "mark_unknown", "settle"),
        expects={"succeeded": 3, "failed": 1},
    ),
)
