"""Render an event's remediation log: one row per step, with its full result and related ids."""

from collections.abc import Mapping, Sequence
from typing import Any

from fleetwarden.cli.terminal import Screen
from fleetwarden.wording.labels import TONES, act
from fleetwarden.wording.times import localised, shown, spelled

Item = Mapping[str, Any]
_IDS = ("decision", "action", "approval", "failure_gap")
_SAID = frozenset({"at", "kind", "outcome", "reason", "playbook", "step", "ok", "steps", "answered_by", *_IDS})
_GONE: tuple[object, ...] = (None, "", [], {})


def show_log(screen: Screen, entries: Sequence[Item], now: Any) -> None:
    """Print the steps under the playbook's name."""
    names = [str(entry["answered_by"]) for entry in entries if entry.get("answered_by")]
    screen.line(f"remediation, by the playbook {names[0]}" if names else "remediation")
    rows = [
        (shown(entry.get("at"), now), str(entry.get("kind", "")), _word(entry), localised(_describe_step(entry), now))
        for entry in entries
    ]
    screen.table(("TIME", "STEP", "OUTCOME", "MESSAGE"), rows, tones=TONES, indent=2)


def _word(entry: Item) -> str:
    return str(entry.get("outcome", "")).replace("_", " ")


def _describe_step(entry: Item) -> str:
    steps = entry.get("steps") or ()
    parts = [" → ".join(_step(step) for step in steps)] if steps else []
    ids = ", ".join(str(entry[name]) for name in _IDS if entry.get(name))
    reason = str(entry.get("reason") or "")
    parts += [f"{ids}: {reason}" if ids and reason else ids or reason]
    others = ((key, value) for key, value in entry.items() if key not in _SAID and value not in _GONE)
    parts += [f"{key.replace('_', ' ')} {value}" for key, value in others]
    return "; ".join(part for part in parts if part)


def _step(step: Item) -> str:
    """Return a step's label, such as `confirm`, `wait 1 min` or `decide restart`."""
    kind = str(step.get("kind", ""))
    if kind == "wait":
        return f"wait {spelled(float(step.get('wait_s') or 0))}"
    return f"{kind} {act(step.get('action'))}" if kind == "decide" else kind
