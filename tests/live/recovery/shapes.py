"""The workload shapes.  To add one, add an entry to SHAPES: every fault that applies is crossed with it."""

from dataclasses import dataclass, field, replace

COMPOSE, SWARM, KUBERNETES, PROCESS = "compose", "swarm", "kubernetes", "process"


@dataclass(frozen=True)
class Service:
    name: str
    replicas: int = 1
    job: bool = False
    port: int = 8080
    needs: str = ""  # a service without which it fails its health check; restarting this one does not help
    requires: str = ""  # a shell condition without which it is broken until it is restarted
    setup: str = ""  # a shell command that runs at each start
    options: dict = field(default_factory=dict)  # Compose keys, `service create` flags, or fields of the spec
    healthcheck: bool = True  # Compose: the engine checks it
    container: dict = field(default_factory=dict)  # Kubernetes: fields of the container
    kind: str = "Deployment"  # Kubernetes
    budget: int = 0  # Kubernetes: `minAvailable` of a PodDisruptionBudget
    sidecar: bool = False  # Kubernetes: a second container in each pod
    declared: dict = field(default_factory=dict)  # what a user adds to its entry in fleet.yml


@dataclass(frozen=True)
class Shape:
    platform: str
    name: str
    services: tuple[Service, ...]  # clients call the first
    quorum: int = 1  # replicas of the first service without which a request fails
    selector: bool = False  # adopted by a `discover` selector instead of the entries that `init --from` writes
    slow_start: bool = False  # its health check allows a long start
    collateral: int = 0  # replicas that the kernel ends with the first service
    hidden: bool = False  # nothing checks its dependency, so only a restart of the dependant can show where a hang is
    only: tuple[str, ...] = ()  # limits the faults, for a variant of another shape

    @property
    def front(self):
        return self.services[0]

    @property
    def size(self):
        return sum(service.replicas for service in self.services if not service.job)

    @property
    def jobs(self):
        return [service.name for service in self.services if service.job]


ALWAYS = {"restart": "always"}
AFTER_DB = {"depends_on": {"db": {"condition": "service_healthy"}}}
AFTER_MIGRATION = {"depends_on": AFTER_DB["depends_on"] | {"migrate": {"condition": "service_completed_successfully"}}}
STACK = (
    Service("web", 2, needs="db", options=ALWAYS | AFTER_MIGRATION),
    Service("db", options=ALWAYS),
    Service("migrate", job=True, options={"restart": "no"} | AFTER_DB),
)
# Enough dependants to open the circuit breaker.
DEPENDANTS = (
    *(Service(name, needs="db", options=ALWAYS | AFTER_DB) for name in ("web", "worker", "scheduler")),
    Service("db", options=ALWAYS),
)
SHARED_NETWORK = (
    Service(
        "web",
        port=8081,
        needs="vpn",
        requires="grep -q eth0 /proc/net/dev",
        options=ALWAYS | {"network_mode": "service:vpn"},
    ),
    Service("vpn", options=ALWAYS),
)
# A VPN gateway with enough sharers to open the circuit breaker.
GATEWAY = (
    *(replace(SHARED_NETWORK[0], name=name, port=8081 + n) for n, name in enumerate(("web", "indexer", "downloader"))),
    SHARED_NETWORK[1],
)
SHARED_PID = (Service("web", options=ALWAYS), Service("agent", options=ALWAYS | {"pid": "service:web"}))
SHARED_IPC = (
    Service("web", setup="date >/dev/shm/segment; cp /dev/shm/segment /trial", options=ALWAYS | {"ipc": "shareable"}),
    Service("agent", requires="cmp -s /dev/shm/segment /trial/segment", options=ALWAYS | {"ipc": "service:web"}),
)
# An init step that nothing awaits.
UNLABELLED_JOB = (Service("web", options=ALWAYS), Service("init", job=True))
PROBE = ["docker", "exec", "{container}", "wget", "-qO", "/dev/null", "http://127.0.0.1:8080/cgi-bin/health"]
EXTERNAL_CHECK = {"docker": {"health": {"command": PROBE, "timeout_s": 20}}}
NO_HEALTHCHECK = (Service("web", options=ALWAYS, healthcheck=False, declared=EXTERNAL_CHECK),)
UNCHECKED_DB = (
    Service("web", needs="db", options=ALWAYS | {"depends_on": ["db"]}),
    Service("db", options=ALWAYS, healthcheck=False),
)
PROBED_DB = (UNCHECKED_DB[0], replace(UNCHECKED_DB[1], declared=EXTERNAL_CHECK))
EXITS = ("crash", "hang", "crash-loop", "engine-restart")
ON_DELETE = (Service("vault", 2, kind="StatefulSet", options={"updateStrategy": {"type": "OnDelete"}}),)
STARTUP_PROBE = {"startupProbe": {"tcpSocket": {"port": 8080}, "periodSeconds": 2, "failureThreshold": 900}}


def restart_policy(policy):
    return Shape(COMPOSE, f"restart-{policy}", (Service("web", 2, options={"restart": policy}),), only=EXITS)


def members(policy):
    options, declared = {"podManagementPolicy": policy}, {"kubernetes": {"quorum": 2}}
    return (Service("db", 3, kind="StatefulSet", budget=2, options=options, declared=declared),)


SHAPES = (
    Shape(COMPOSE, "stack", STACK, selector=True, slow_start=True),
    Shape(COMPOSE, "three-dependants", DEPENDANTS, only=("failed-dependency",)),
    Shape(COMPOSE, "shared-network", SHARED_NETWORK, only=("crash", "hang", "failed-dependency", "engine-restart")),
    Shape(COMPOSE, "gateway", GATEWAY, only=("failed-dependency", "dependency-crash")),
    Shape(COMPOSE, "unlabelled-job", UNLABELLED_JOB, selector=True, only=("failed-job",)),
    Shape(COMPOSE, "shared-pid", SHARED_PID, collateral=1, only=("crash", "hang")),
    Shape(COMPOSE, "shared-ipc", SHARED_IPC, only=("crash", "hang")),
    Shape(COMPOSE, "no-healthcheck", NO_HEALTHCHECK, only=("crash", "hang")),
    Shape(COMPOSE, "probed-dependency", PROBED_DB, only=("failed-dependency",)),
    Shape(COMPOSE, "hidden-dependency", UNCHECKED_DB, hidden=True, only=("failed-dependency",)),
    *map(restart_policy, ("no", "on-failure", "unless-stopped", "always")),
    Shape(
        COMPOSE,
        "declared-version",
        (Service("web", 2, options=ALWAYS, declared={"version": "localhost/busybox:1"}),),
        only=("release", "bad-release", "hang-after-releases"),
    ),
    Shape(SWARM, "service", (Service("web", 2),), slow_start=True),
    Shape(
        SWARM,
        "jobs",
        (
            Service("web"),
            Service("migrate", job=True, options={"restart-condition": "none"}),
            Service("report", job=True, options={"mode": "replicated-job", "restart-condition": "none"}),
        ),
        only=("failed-job",),
    ),
    Shape(KUBERNETES, "rolling", (Service("web", 3, budget=2),)),
    Shape(KUBERNETES, "recreate", (Service("web", 3, budget=2, options={"strategy": {"type": "Recreate"}}),)),
    Shape(KUBERNETES, "ordered", members("OrderedReady"), quorum=2),
    Shape(KUBERNETES, "parallel", members("Parallel"), quorum=2),
    Shape(
        KUBERNETES,
        "startup-probe",
        (Service("db", kind="StatefulSet", container=STARTUP_PROBE),),
        slow_start=True,
        only=("crash", "hang", "slow-recovery"),
    ),
    Shape(KUBERNETES, "on-delete", ON_DELETE, only=("crash", "standby")),
    Shape(KUBERNETES, "sidecar", (Service("web", 2, sidecar=True),), only=("crash", "hang", "crash-loop")),
    Shape(
        KUBERNETES,
        "stack",
        (Service("web", 2, needs="db", declared={"depends_on": ["db"]}), Service("db", kind="StatefulSet")),
        only=("failed-dependency",),
    ),
)
