"""Assemble the scaling contract of a fleet's services."""

from collections.abc import Mapping

from fleetwarden.domain.contract.authority import Catalogue, ContractProblem, check
from fleetwarden.domain.contract.parser import CountBounds, Declared, assemble
from fleetwarden.domain.errors import Problem
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.parsing.nodes import Findings, Node


def _bounds_of(service: Service) -> CountBounds | None:
    """Return the service's replica bounds, or None if it has neither `scaling:` nor `unit:`."""
    if service.scaling is None and service.unit is None:
        return None
    if service.scaling is not None:
        low, high = service.scaling.min, service.scaling.max
    else:
        low, high = service.replicas, service.replicas
    return CountBounds(
        service=service.name,
        low=low,
        high=high,
        controller_mode=service.controller_mode,
        unit=service.unit,
        depends_on=service.depends_on,
    )


def contract_of(
    found: Findings, keys: Mapping[str, Node], services: Mapping[str, Service], declared: Declared
) -> tuple[Catalogue, Mapping[str, str]]:
    """Build the contract catalogue, and the reason for each service whose count is pinned.

    Findings go to `found`. Cross-record violations are warnings: the file stays active, but those units do not scale.
    """
    elastic = [bounds for service in services.values() if (bounds := _bounds_of(service)) is not None]
    catalogue = assemble(declared, elastic)
    pinned: dict[str, str] = {}
    for problem in check(catalogue):
        for name in problem.units:
            pinned.setdefault(name, f"{problem.about}: {problem.reason}")
        found.warnings.append(_to_problem(problem, keys, services))
    return catalogue, pinned


def _to_problem(problem: ContractProblem, keys: Mapping[str, Node], services: Mapping[str, Service]) -> Problem:
    kind, _, name = problem.about.partition(" ")
    node = keys.get(f"{kind}s")
    if kind == "unit" and (service := services.get(name)) is not None:
        file, _, line = service.source.split(",")[0].rpartition(":")
        if service.unit is not None:
            file, line = service.unit.file, str(service.unit.line)
        return Problem(file, int(line or 0), f"{name}: scaling contract: {problem.reason}: its count is unchanged")
    place = None if node is None or not node.mapping else node.get(name)
    where = place or node
    stopped = f" (held: {', '.join(problem.units[:5])})" if problem.units else ""
    message = f"scaling contract: {problem.about}: {problem.reason}{stopped}"
    return Problem("" if where is None else where.file, 0 if where is None else where.line, message)
