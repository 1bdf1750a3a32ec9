"""Words with a program's output, for the ledger and the API. A message gets output only if its target allows that."""

from collections.abc import Mapping

from msgspec.structs import replace

from fleetwarden.domain.actions import ActionRequest, Kind, Outcome
from fleetwarden.domain.failures import as_observed
from fleetwarden.domain.fleet import ObservedService, probe_output
from fleetwarden.domain.reasons import Reason
from fleetwarden.wording.speaker import Speaker, say


def with_output(text: str, output: str) -> str:
    """Return the text, followed by a program's last output if there is any."""
    return f"{text}; last output: {output}" if output else text


def in_full(reason: Reason | None, names: Mapping[str, str] | None = None) -> str:
    """Return the sentence of a reason with all the output that it quotes, or "" without a reason."""
    return "" if reason is None else with_output(Speaker(names, quotes=True).whole(reason), reason.output)


def observed_detail(seen: ObservedService) -> str:
    """Return the detail of an observation, with the output of the health check that its replicas fail."""
    output = probe_output(seen.instances)
    return in_full(as_observed(seen.detail, output)) if output else seen.detail


def purpose_of(request: ActionRequest) -> str:
    """Return the reason of a request, with the output that has led to a repair."""
    return with_output(request.reason, repaired_output(request))


def repaired_output(request: ActionRequest) -> str:
    """Return the output of the failed health check for which a repair was requested, or ""."""
    is_repair = request.kind == Kind.RESTART and not request.is_manual
    replicas = request.evidence.facts.get("instances", ()) if is_repair else ()
    repaired = (each for each in replicas if str(request.params.get("replica", each.get("id"))) == each.get("id"))
    return next((str(each["output"]) for each in repaired if "output" in each), "")


def worded(outcome: Outcome) -> Outcome:
    """Return the outcome with its notes as a part of its detail."""
    if not outcome.notes:
        return outcome
    clauses = (outcome.detail, *map(say, outcome.notes))
    return replace(outcome, detail="; ".join(filter(None, clauses)), notes=())
