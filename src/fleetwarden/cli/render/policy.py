"""Render `policy explain` and `policy test` as text or JSON."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from msgspec.structs import replace

from fleetwarden.cli.context import Call
from fleetwarden.domain.identifiers import plain
from fleetwarden.presentation.labels import counted, verdict_word

if TYPE_CHECKING:
    from fleetwarden.app.config.policy_test import Tried
    from fleetwarden.domain.policy.explain import Considered, Explained

__all__ = ["show_explained", "show_tried"]


def show_explained(call: Call, explained: Explained, body: dict[str, Any]) -> None:
    """The ruling first, then every rule that matches, the deciding one first."""
    ruling = explained.ruling
    if call.as_json:
        call.show_json(
            body
            | {
                "verdict": ruling.verdict.value,
                "code": ruling.code,
                "reason": ruling.reason,
                "rule": ruling.rule,
                "source": ruling.rule_source,
                "policy_digest": ruling.policy_digest,
                "numbers": dict(ruling.numbers),
                "considered": [plain(candidate) for candidate in explained.considered],
            }
        )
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
    verdict, reason = verdict_word(ruling.verdict.value), ruling.reason.removesuffix(": approve or reject it")
    screen.line(reason if reason.startswith(verdict) else f"{verdict}: {reason}", indent=2)
    if ruling.approvers is not None:
        screen.line(f"it needs {explained.approvers}", indent=2)
    for warning in body["warnings"]:
        screen.line(f"! {warning}", indent=2, tone="warn")
    screen.line()
    finals = (each for each in explained.considered[1:] if each.final)
    overruled = any((each.rule, each.source) == (ruling.rule, ruling.rule_source) for each in finals)
    for place, candidate in enumerate(explained.considered, 1):
        why = f"it cannot loosen the final rule at {ruling.rule_source}"
        _show_rule(call, place, replace(candidate, role="binds", why=why) if overruled and place == 1 else candidate)
    screen.line()
    if body["overrides_of_a_plane"]:
        screen.line("Freezes and other live state are not considered, and budgets are assumed unused.", indent=2)
    else:
        screen.line("Files only: overrides, freezes, used budgets and other live state are not considered.", indent=2)


def _show_rule(call: Call, place: int, considered: Considered) -> None:
    screen = call.screen
    screen.line(
        f"{place}. {considered.source}  {considered.rule}",
        indent=2,
        tone="good" if considered.role == "decides" else "",
    )
    screen.line(f"   {considered.role}: {considered.why}", indent=5)
    for name, limit in considered.limits.items():
        screen.line(f"   {name} {_value(limit)}", indent=5)
    if considered.role != "decides":
        result = "the same verdict" if considered.compared == "same" else f"{considered.compared}, {considered.reason}"
        screen.line(f"   as the only rule: {result}", indent=5)


def _value(limit: Any) -> str:
    value, source = limit["value"], limit["source"]
    text = ", ".join(f"{name} {part}" for name, part in value.items()) if isinstance(value, dict) else str(value)
    return f"{text} ({source})"


def show_tried(call: Call, tried: Tried) -> None:
    """Each case that failed as FILE:LINE, then how many there were."""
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
