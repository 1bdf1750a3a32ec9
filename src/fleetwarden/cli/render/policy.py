"""Render `policy explain` and `policy test` as text or JSON."""

from collections.abc import Mapping, Sequence
from enum import Enum
from typing import Any

from fleetwarden.cli.context import Call
from fleetwarden.wording.labels import counted, verdict_word
lazy from fleetwarden.app.config.policy_test import Tried

_LEFT_OUT = "implied kinds, freezes, used budgets and backoff are not considered."


class Basis(Enum):
    """Where an explanation comes from, with the sentence that says so."""

    PLANE = "The running plane has answered, with implied kinds, freezes, used budgets and backoff."
    OVERRIDES = f"The files and the plane's overrides only: {_LEFT_OUT}"
    NO_PLANE = f"No plane answers, so only the files were read: overrides, {_LEFT_OUT}"
    FILES = f"Files only: overrides, {_LEFT_OUT}"


def show_explained(call: Call, body: Mapping[str, Any], basis: Basis) -> None:
    """Print an `ExplainedRuling`: the ruling, then every matching rule, with the deciding rule first."""
    if call.as_json:
        call.show_json(body)
        return
    request, screen = body["request"], call.screen
    selectors = [
        f"{name} {request[name]}"
        for name in ("group", "substrate", "source", "direction", "caller")
        if request.get(name)
    ]
    selectors += [f"team {team}" for team in request.get("teams", ())]
    selectors += [f"{name}={value}" for name, value in request.get("params", {}).items()]
    screen.line(f"{request.get('command') or request['kind']} {request['target']} ({', '.join(selectors)})", indent=2)
    verdict, reason = verdict_word(body["verdict"]), body["reason"]
    ruling = reason if reason.startswith(verdict) else f"{verdict}: {reason}"
    if body["deferred"]:
        screen.line(f"deferred: {body['deferred']}", indent=2)
    screen.line(f"after that, {ruling}" if body["deferred"] else ruling, indent=2)
    if body["approvers"]:
        screen.line(f"it needs {body['approvers']}", indent=2)
    for warning in body["warnings"]:
        screen.line(f"! {warning}", indent=2, tone="warn")
    screen.line()
    _show_rules(call, body["considered"], body)
    for implied in body["implied"]:
        screen.line(f"It also counts as {implied['kind']}, since {implied['why']}:", indent=2)
        _show_rules(call, implied["considered"], body)
    screen.line(basis.value, indent=2)


def _show_rules(call: Call, considered: Sequence[Mapping[str, Any]], ruling: Mapping[str, Any]) -> None:
    finals = (each for each in considered[1:] if each["final"])
    overruled = any((each["rule"], each["source"]) == (ruling["rule"], ruling["source"]) for each in finals)
    bound = {"role": "binds", "why": f"it cannot loosen the final rule at {ruling['source']}"}
    for place, candidate in enumerate(considered, 1):
        _show_rule(call, place, {**candidate, **bound} if overruled and place == 1 else candidate)
    call.screen.line()


def _show_rule(call: Call, place: int, rule: Mapping[str, Any]) -> None:
    screen, decides = call.screen, rule["role"] == "decides"
    screen.line(f"{place}. {rule['source']}  {rule['rule']}", indent=2, tone="good" if decides else "")
    screen.line(f"   {rule['role']}: {rule['why']}", indent=5)
    for name, limit in rule["limits"].items():
        screen.line(f"   {name} {_value(limit)}", indent=5)
    if not decides:
        result = "the same verdict" if rule["compared"] == "same" else f"{rule['compared']}, {rule['reason']}"
        screen.line(f"   as the only rule: {result}", indent=5)


def _value(limit: Any) -> str:
    value, source = limit["value"], limit["source"]
    text = ", ".join(f"{name} {part}" for name, part in value.items()) if isinstance(value, dict) else str(value)
    return f"{text} ({source})"


def show_tried(call: Call, tried: Tried) -> None:
    """Print the result of `policy test`: each failed case as FILE:LINE, then the counts."""
    count = len(tried.passed) + len(tried.failed)
    if call.as_json:
        failed, warnings = (
            [{"file": each.file, "line": each.line, "reason": each.reason} for each in problems]
            for problems in (tried.failed, tried.warnings)
        )
        shown = {"file": tried.file, "policy": tried.policy, "passed": list(tried.passed), "failed": failed}
        call.show_json(shown | ({"warnings": warnings} if warnings else {}))
        return
    for problem in tried.warnings:
        call.screen.line(str(problem), tone="warn")
    for problem in tried.failed:
        call.screen.line(str(problem), indent=4)
    call.screen.line("Files only: a freeze or other live state is considered only where a case describes it.")
    if tried.failed:
        call.screen.line(f"{len(tried.failed)} of {counted(count, 'case')} failed, by {tried.policy}", tone="bad")
    else:
        call.screen.line(f"{counted(count, 'case')} passed, by {tried.policy}", tone="good")
