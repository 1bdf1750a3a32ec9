"""Types for writing a substrate provider.  Register it in the entry-point group `fleetwarden.substrates`."""

from fleetwarden.domain.fleet import Capabilities, SubstrateSpec, VersionSpec
from fleetwarden.domain.parsing.nodes import Findings, Node
from fleetwarden.domain.reconciliation.recovery import Judgement, judge
from fleetwarden.domain.registry.substrates import InvalidService, ParseContext
from fleetwarden.ports.substrates import Substrate, SubstrateContext, SubstrateProvider

__all__ = [
    "Capabilities",
    "Findings",
    "InvalidService",
    "Judgement",
    "Node",
    "ParseContext",
    "Substrate",
    "SubstrateContext",
    "SubstrateProvider",
    "SubstrateSpec",
    "VersionSpec",
    "judge",
]
