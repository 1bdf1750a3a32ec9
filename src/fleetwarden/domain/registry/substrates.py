"""The interface through which the registry parses and validates substrate blocks."""

from collections.abc import Sequence
from typing import Protocol, runtime_checkable

from fleetwarden.domain.fleet import Capabilities, Service, SubstrateSpec
from fleetwarden.domain.identifiers import host_problem
from fleetwarden.domain.parsing.nodes import Findings, Node
from fleetwarden.domain.parsing.values import text
from fleetwarden.domain.records import Record


class ParseContext(Record):
    """The service around a block, with the override layer applied."""

    folder: str  # absolute path of the configuration folder
    replicas: int
    version: str


class InvalidService(Record):
    """A service to reject.  `key` is the key of its block whose line is reported; "" reports the entry's."""

    service: str
    reason: str
    key: str = ""


class SubstrateParser(Protocol):
    """The part of a substrate provider that does no I/O."""

    name: str  # the fleet.yml key, the FLEET_ACTUATOR value and the policy selector
    capabilities: Capabilities

    def parse(self, node: Node, findings: Findings, context: ParseContext, /) -> SubstrateSpec | None:
        """Parse one block, or record at least one problem and return None."""

    def validate(self, services: Sequence[Service], /) -> Sequence[InvalidService]:
        """Check this substrate's services, given in file order, against each other."""


@runtime_checkable
class ScalingAdvisor(Protocol):
    """Optional part of a `SubstrateSpec`."""

    def scaling_advice(self) -> Sequence[tuple[str, str]]:
        """Return a (warning, remedy) pair for each obstacle to autoscaling this workload."""


@runtime_checkable
class UsageAdvisor(Protocol):
    """Optional part of a `SubstrateSpec`."""

    def usage_advice(self, signal: str) -> Sequence[tuple[str, str]]:
        """Warnings about a signal that the substrate measures itself, each with its remedy."""


def read_host(findings: Findings, node: Node | None) -> str:
    """Parse the optional `host:` key of a block."""
    if node is None:
        return ""
    host = text(findings, "host", node)
    if host is not None and (problem := host_problem(host)):
        findings.problem(node, f"host: {problem}")
    return host or ""
