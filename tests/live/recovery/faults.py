"""The faults.  To add one, add an entry to FAULTS: it is crossed with every shape that it applies to."""

import time
from collections.abc import Callable
from dataclasses import dataclass

from tests.live.recovery.shapes import COMPOSE, KUBERNETES

SLOW_START_S = 60  # longer than the plane leaves a failed replica to any platform


@dataclass(frozen=True)
class Fault:
    name: str
    inject: Callable  # of one arm
    applies: Callable = lambda shape: True
    lift: Callable | None = None  # of one arm: removes the cause after the observation window
    hang: bool = False  # the plane must recover from it
    transient: bool = False  # the platform recovers by itself, so wait for that
    long: bool = False  # it outlasts the observation window
    engine_wide: bool = False  # it needs an engine of its own


def crash_loop(arm):
    replica = arm.victim()
    arm.mark("failing", replica.name)
    arm.crash(replica)


def slow_recovery(arm):
    replica = arm.victim(arm.shape.front.needs)
    arm.mark("slow", replica.service, SLOW_START_S)
    arm.crash(replica)


def hang(arm, service=""):
    arm.mark("hung", arm.victim(service).name)


def failed_dependency(arm):
    hang(arm, arm.shape.front.needs)


def dependency_crashes(arm):
    arm.crash(arm.victim(arm.shape.front.needs))


def standby(arm):
    """It fails its readiness probe by design, so a restart is needless."""
    arm.mark("standby", arm.victim().name)


def failed_job(arm):
    for job in arm.shape.jobs:
        arm.mark("failing", job)
        arm.run_job(job)


def hang_after_releases(arm):
    for version in ("2", "3"):
        arm.release(version)
        arm.wait_until_serving()
        time.sleep(8)  # several passes of the plane, so that it sees each release
    hang(arm)


FAULTS = (
    Fault("crash", lambda arm: arm.crash(arm.victim())),
    Fault("hang", hang, hang=True),
    Fault("crash-loop", crash_loop),
    Fault("slow-recovery", slow_recovery, lambda shape: shape.slow_start, transient=True, long=True),
    Fault("failed-dependency", failed_dependency, lambda shape: shape.front.needs, hang=True),
    Fault("dependency-crash", dependency_crashes, lambda shape: "dependency-crash" in shape.only, hang=True),
    Fault("standby", standby, lambda shape: "standby" in shape.only),
    Fault("failed-job", failed_job, lambda shape: shape.jobs),
    Fault(
        "no-capacity",
        lambda arm: arm.exhaust_capacity(),
        lambda shape: shape.platform != COMPOSE,
        lift=lambda arm: arm.restore_capacity(),
        transient=True,
    ),
    Fault(
        "engine-restart", lambda arm: arm.restart_engine(), lambda shape: shape.platform != KUBERNETES, engine_wide=True
    ),
    Fault("release", lambda arm: arm.release("2"), transient=True),
    Fault("bad-release", lambda arm: arm.release("bad"), lift=lambda arm: arm.undo_release()),
    Fault(
        "hang-after-releases",
        hang_after_releases,
        lambda shape: "version" in shape.front.declared,
        hang=True,
        long=True,
    ),
)
