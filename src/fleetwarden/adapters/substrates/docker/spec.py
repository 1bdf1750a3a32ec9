"""The `docker:` block of a service, and its parser."""

import re
from collections.abc import Mapping
from pathlib import Path
from typing import ClassVar, Self

import msgspec

from fleetwarden.adapters.substrates.commands import Placeholders
from fleetwarden.adapters.substrates.health.parser import read_health
from fleetwarden.domain.events.workloads import Workload, WorkloadKind
from fleetwarden.domain.fleet import Capabilities, HealthCheck, ObservedService, Service, VersionSpec
from fleetwarden.domain.identifiers import JsonValue
from fleetwarden.domain.parsing.nodes import Findings, Node
from fleetwarden.domain.parsing.values import number, quoted, text
from fleetwarden.domain.records import Record
from fleetwarden.domain.registry.substrates import read_host
from fleetwarden.domain.specs.follow import Track

LOCAL = "local"
# Not self-healing: a restart policy ignores health checks.  A container that the engine is restarting is "starting".
CONTAINERS = Capabilities(
    adopts=True, replica_restart=True, replicas_max=1_000, stepped=True, runs_images=True, resolves_tags=True
)
SWARM_HEALING_S = 120.0
_NAME = re.compile(r"[A-Za-z0-9_.-]+")
_HOST = r"(\w[\w.-]*|\[[0-9a-fA-F:]+\])"
_ENDPOINT = re.compile(rf"{LOCAL}|unix:///.+|tcp://{_HOST}:\d{{1,5}}|ssh://(\w[\w.-]*@)?{_HOST}(:\d{{1,5}})?")
_REFERENCE = re.compile(r"\w[\w.:-]*(/\w[\w.:-]*)*(@sha256:[0-9a-f]{64})?", re.ASCII)
_WORKLOADS = ("container", "compose", "swarm")
_FLAGS = ("hooks", "heal", "guard_folders")
_SWARM_ONLY = ("self_healing_s", "registry_auth")
_COMPOSE_ONLY = ("override_file", "trust_clone", "write_tag")
_EXPECTED = "expected either {container: NAME} or {compose: {project: NAME, service: NAME}} or {swarm: NAME}"


class DockerSpec(Record):
    """Selects one container by name, the replicas of a Compose service, or a Swarm service."""

    container: str = ""
    project: str = ""
    service: str = ""
    swarm: str = ""
    endpoint: str = LOCAL
    tls: str = ""  # the folder of ca.pem, cert.pem and key.pem
    host: str = ""
    registry_auth: bool = False  # a write to a Swarm service carries the plane's registry login
    capabilities: Capabilities = CONTAINERS
    health: HealthCheck = HealthCheck()  # run by the plane, in place of the image's HEALTHCHECK
    folder: str = ""  # where a health command runs
    override_file: str = ""  # a Compose file that the plane keeps current with the image that it deploys
    write_tag: bool | None = None  # see `writes_tag`
    trust_clone: bool = False  # a deploy needs no approval where the Compose files cannot be resolved
    hooks: bool = False  # its labels may set a backup, which runs in its own container
    heal: bool = True  # otherwise only a person has it restarted
    guard_folders: bool = True  # a replaced data folder holds up automatic starts, and is reported after others

    substrate: ClassVar[str] = "docker"
    versions: ClassVar[Mapping[str, VersionSpec]] = {}
    env: ClassVar[Mapping[str, str]] = {}

    @property
    def name(self) -> str:
        """The service name that discovery proposes for this workload."""
        return self.swarm or self.container or f"{self.project}-{self.service}"

    @property
    def selector(self) -> str:
        """The workload as text, unique on its endpoint."""
        if self.swarm:
            return f"Swarm service {self.swarm}"
        return f"container {self.container}" if self.container else f"Compose service {self.project}/{self.service}"

    @property
    def application(self) -> str:
        """A stack is the prefix of its services' names."""
        return self.project or (self.swarm.partition("_")[0] if "_" in self.swarm else "")

    @property
    def workload(self) -> Workload:
        """Return the workload as alerts name it."""
        if self.swarm:
            return Workload(kind=WorkloadKind.SWARM, name=self.swarm, scope=self.application)
        if self.container:
            return Workload(kind=WorkloadKind.CONTAINER, name=self.container)
        return Workload(kind=WorkloadKind.COMPOSE, name=self.service, scope=self.project)

    def identity(self, version: str, observed: ObservedService | None) -> Mapping[str, JsonValue]:
        uid = "" if observed is None else observed.uid
        return {"host": self.host, "endpoint": self.endpoint, "selector": self.selector, "version": version, "uid": uid}

    def usage_advice(self, signal: str) -> list[tuple[str, str]]:
        warning = f"{signal} has no value once a Swarm task runs on another node, which stops autoscaling on it"
        remedy = f"define {signal} in signals.yml, unless all tasks stay on the endpoint's node"
        return [(warning, remedy)] if self.swarm else []

    def definition(self, version: str) -> str:  # noqa: ARG002 -- containers are defined outside the registry
        return ""

    def with_host(self, host: str) -> Self:
        return msgspec.structs.replace(self, host=host)


def spec_of(service: Service) -> DockerSpec:
    """The block of a service that is known to run on Docker."""
    spec = service.spec
    assert isinstance(spec, DockerSpec)
    return spec


def endpoint_problem(endpoint: str) -> str | None:
    """Return the error message for an invalid endpoint, or None.

    The message omits the value, which may contain a password.
    """
    if _ENDPOINT.fullmatch(endpoint):
        return None
    return "invalid docker endpoint; expected local, unix:///PATH, tcp://HOST:PORT or ssh://[USER@]HOST[:PORT]"


def reference_problem(version: str) -> str | None:
    if _REFERENCE.fullmatch(version) and not re.fullmatch(r"v?\d+(\.\d+)*", version):
        return None
    return f"invalid version {version!r}: on Docker it is a whole image reference, such as nginx:1.27"


def writes_tag(service: Service) -> bool:
    """Whether a deploy or rollback to another tag edits the line that supplies the tag. A version track does so."""
    spec, follow = spec_of(service), service.follow
    if spec.write_tag is not None:
        return spec.write_tag
    return follow is not None and follow.track is not Track.DIGEST and not spec.override_file


def read_docker(findings: Findings, node: Node, folder: str) -> DockerSpec | None:
    """Parse the block, or record at least one problem and return None."""
    before = len(findings.problems)
    keys = (
        findings.keys(node, (*_WORKLOADS, "endpoint", "tls", "host", "health", *_FLAGS, *_SWARM_ONLY, *_COMPOSE_ONLY))
        if node.mapping
        else {}
    )
    names = {key: keys[key] for key in _WORKLOADS if key in keys}
    if len(findings.problems) == before and len(names) != 1:
        findings.problem(node, f"docker: {_EXPECTED}")
    if (compose := names.get("compose")) is not None:
        names = findings.keys(compose, ("project", "service")) if compose.mapping else {}
        if len(names) < 2:
            findings.problem(compose, "docker compose: expected {project: NAME, service: NAME}")
    spec = DockerSpec(
        **{field: _name(findings, field, value) for field, value in names.items()},
        **_connection(findings, keys, folder),
        host=read_host(findings, keys.get("host")),
        registry_auth="registry_auth" in keys and keys["registry_auth"].value is True,
        capabilities=_parse_capabilities(findings, keys),
        health=(health := _health(findings, keys)),
        folder=folder if health.command else "",
        override_file=str(Path(folder, text(findings, "docker override_file", file) or ""))
        if (file := keys.get("override_file")) is not None
        else "",
        trust_clone="trust_clone" in keys and keys["trust_clone"].value is True,
        write_tag=keys["write_tag"].value is True if "write_tag" in keys else None,
        hooks="hooks" in keys and keys["hooks"].value is True,
        guard_folders="guard_folders" not in keys or keys["guard_folders"].value is not False,
        heal="heal" not in keys or keys["heal"].value is not False,
    )
    for flag in ("registry_auth", "trust_clone", "write_tag", *_FLAGS):
        if flag in keys and not isinstance(keys[flag].value, bool):
            findings.problem(keys[flag], f"invalid docker {flag}; expected true or false")
    if "override_file" in keys and compose is None:
        findings.problem(keys["override_file"], "override_file applies to Compose services only: remove it")
    if spec.write_tag and spec.override_file:
        findings.problem(keys["write_tag"], "write_tag and override_file both record the deployed image: remove one")
    for flag in filter(
        keys.__contains__, ("trust_clone", "write_tag", "hooks", "guard_folders") if "swarm" in keys else ()
    ):
        findings.problem(keys[flag], f"{flag} does not apply to Swarm services: remove it")
    return spec if len(findings.problems) == before else None


def _health(findings: Findings, keys: Mapping[str, Node]) -> HealthCheck:
    node = keys.get("health")
    if node is not None and "swarm" in keys:
        findings.problem(node, "health does not apply to Swarm services: use docker service update --health-cmd")
    return read_health(findings, node, Placeholders(findings, ("address", "container", "name")))


def _connection(findings: Findings, keys: Mapping[str, Node], folder: str) -> dict[str, str]:
    endpoint, tls = LOCAL, ""
    if "endpoint" in keys:
        endpoint = text(findings, "docker endpoint", keys["endpoint"], show=False) or LOCAL
        if problem := endpoint_problem(endpoint):
            findings.problem(keys["endpoint"], problem)
    if "tls" in keys:
        tls = str(Path(folder, text(findings, "docker tls (a folder of certificates)", keys["tls"]) or ""))
        if not endpoint.startswith("tcp://"):
            findings.problem(keys["tls"], "docker tls needs endpoint: tcp://HOST:PORT")
    return {"endpoint": endpoint, "tls": tls}


def _parse_capabilities(findings: Findings, keys: Mapping[str, Node]) -> Capabilities:
    node = keys.get("self_healing_s")
    if "swarm" not in keys:
        for key in filter(keys.__contains__, _SWARM_ONLY):
            findings.problem(keys[key], f"{key} applies to Swarm services only: remove it")
        return CONTAINERS
    seconds = None if node is None else number(findings, "self_healing_s", node, 1, 86_400)
    return msgspec.structs.replace(
        CONTAINERS,
        replica_restart=False,
        async_rollout=True,
        stepped=False,
        progress_deadline_s=600,
        self_healing_s=seconds or SWARM_HEALING_S,
    )


def _name(findings: Findings, field: str, node: Node) -> str:
    name = text(findings, f"docker {field}", node, longest=255)
    if name is None:
        return ""
    name = name.removeprefix("/")  # as `docker inspect` prints it
    if not _NAME.fullmatch(name):
        findings.problem(node, f"invalid docker {field}: {quoted(node)}; expected letters, digits, '_', '.' and '-'")
    return name
