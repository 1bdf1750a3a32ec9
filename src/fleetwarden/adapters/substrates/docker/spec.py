"""The `docker:` block of a service, and its parser."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import ClassVar, Self

import msgspec

from fleetwarden.domain.fleet import Capabilities, ObservedService, VersionSpec
from fleetwarden.domain.identifiers import JsonValue
from fleetwarden.domain.parsing.nodes import Findings, Node
from fleetwarden.domain.parsing.values import quoted, text, word
from fleetwarden.domain.records import Record
from fleetwarden.domain.registry.substrates import read_host

__all__ = ["DockerSpec", "read_docker", "selectors_of"]

_NAME = re.compile(r"[A-Za-z0-9_.-]+")
_COMPOSE = "com.docker.compose."
_EXPECTED = "expected either {container: NAME} or {compose: {project: NAME, service: NAME}}"


class DockerSpec(Record):
    """Selects one container by name, or the replicas of a Compose service."""

    container: str = ""
    project: str = ""
    service: str = ""
    host: str = ""

    substrate: ClassVar[str] = "docker"
    # Not self-healing: a restart policy ignores health checks.  The observer reports a container that the engine is
    # restarting as starting.
    capabilities: ClassVar[Capabilities] = Capabilities(adopts=True, replica_restart=True, replicas_max=1_000)
    versions: ClassVar[Mapping[str, VersionSpec]] = {}
    env: ClassVar[Mapping[str, str]] = {}

    @property
    def selector(self) -> str:
        """The selection as text; see `selectors_of`."""
        return f"container {self.container}" if self.container else f"Compose service {self.project}/{self.service}"

    def identity(self, version: str, observed: ObservedService | None) -> Mapping[str, JsonValue]:
        uid = "" if observed is None else observed.uid
        return {"host": self.host, "selector": self.selector, "version": version, "uid": uid}

    def definition(self, version: str) -> str:  # noqa: ARG002 -- containers are defined outside the registry
        return ""

    def with_host(self, host: str) -> Self:
        return msgspec.structs.replace(self, host=host)


def selectors_of(name: str, labels: Mapping[str, str]) -> list[str]:
    """The selectors that match a container.

    `compose run` containers are not replicas.  Nor is a container that only inherits the project and service labels
    from an image that Compose built: it lacks the `oneoff` label.
    """
    specs = [DockerSpec(container=name.removeprefix("/"))]
    if labels.get(f"{_COMPOSE}oneoff") == "False":
        project, service = labels.get(f"{_COMPOSE}project", ""), labels.get(f"{_COMPOSE}service", "")
        specs.append(DockerSpec(project=project, service=service))
    return [spec.selector for spec in specs]


def read_docker(findings: Findings, node: Node) -> DockerSpec | None:
    """Parse the block, or record at least one problem and return None."""
    before = len(findings.problems)
    keys = findings.keys(node, ("container", "compose", "endpoint", "host"), ("swarm",)) if node.mapping else {}
    if len(findings.problems) == before and ("container" in keys) == ("compose" in keys):
        findings.problem(node, f"docker: {_EXPECTED}")
    if "endpoint" in keys:
        word(findings, "docker endpoint", keys["endpoint"], ["local"])
    names = {"container": keys["container"]} if "container" in keys else {}
    if (compose := keys.get("compose")) is not None:
        names = findings.keys(compose, ("project", "service")) if compose.mapping else {}
        if len(names) < 2:
            findings.problem(compose, "docker compose: expected {project: NAME, service: NAME}")
    values = {field: _name(findings, field, value) for field, value in names.items()}
    spec = DockerSpec(**values, host=read_host(findings, keys.get("host")))
    return spec if len(findings.problems) == before else None


def _name(findings: Findings, field: str, node: Node) -> str:
    name = text(findings, f"docker {field}", node, longest=255)
    if name is None:
        return ""
    name = name.removeprefix("/")  # as `docker inspect` prints it
    if not _NAME.fullmatch(name):
        findings.problem(node, f"invalid docker {field}: {quoted(node)}; expected letters, digits, '_', '.' and '-'")
    return name
