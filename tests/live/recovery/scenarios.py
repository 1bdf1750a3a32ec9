"""The scenarios of the parity cases.  Each drives a `parity.Comparison`; to add one, add it to SCENARIOS."""

from tests.live.recovery.faults import crash_loop, hang

FOREVER_S = 3600


def step(run):
    run.grow_to(14)


def growth_while_starting(run):
    run.both(lambda arm: arm.mark("slow", "web", FOREVER_S))
    run.grow_to(8)


def growth_after(fault):
    def scenario(run):
        run.both(fault)
        run.observe(10)
        run.grow_to(7)

    return scenario


def repeated_drift(run):
    run.grow_to(4)
    for _ in range(3):
        run.observe(10)
        run.both(lambda arm: arm.kube.patch({"spec": {"replicas": 2}}))
        run.grow_to(4)


def no_capacity(run):
    run.both(lambda arm: arm.close_node())
    run.grow_to(3)
    run.observe(60)  # beyond the plane's watch


def startup_cpu(run):
    run.startup_load = 6
    run.both(lambda arm: arm.release("2"))
    run.observe(70)


def silence_one(run):
    run.both(lambda arm: run.silent.add(arm.victim().name.partition(".")[2]))


def silent_replica_growth(run):
    silence_one(run)
    run.load = 8
    run.follow(lambda count: count >= 6)


def silent_replica_decline(run):
    silence_one(run)
    run.load = 1
    run.follow(lambda count: count <= 3)


def raised_minimum(run):
    run.set_minimum(6)
    run.follow(lambda count: count == 6)


# By name: the replicas at the start, which the load then needs exactly, and the scenario.
SCENARIOS = {
    "step": (2, step),
    "growth-while-starting": (2, growth_while_starting),
    "growth-while-unready": (3, growth_after(hang)),
    "growth-while-crashing": (3, growth_after(crash_loop)),
    "growth-during-bad-release": (3, growth_after(lambda arm: arm.release("bad"))),
    "repeated-drift": (2, repeated_drift),
    "no-capacity": (1, no_capacity),
    "startup-cpu": (2, startup_cpu),
    "silent-replica-growth": (3, silent_replica_growth),
    "silent-replica-decline": (5, silent_replica_decline),
    "raised-min": (2, raised_minimum),
}
LONG = {step, repeated_drift, no_capacity, startup_cpu, silent_replica_decline}  # too long for CI
