"""The effect of a request in a few short lines, which the console, the CLI, MCP and messages all show."""

from collections.abc import Callable

from fleetwarden.domain.actions import IMPACT, ActionRequest, Kind
from fleetwarden.domain.identifiers import Micros, rfc3339
from fleetwarden.domain.protection.record import names_of
from fleetwarden.domain.reconciliation.effect import Effect, effect_in


def effect_lines(request: ActionRequest, time_of: Callable[[Micros], str] = rfc3339) -> dict[str, str]:
    """Return the lines by their terms: `with`, `stops`, `data`, `kept`, `ends` and `warning`. Each can stand alone."""
    effect = effect_in(request) or Effect()
    others = [each for each in effect.moves if each != request.target]
    moves = "it updates" if request.kind == Kind.DEPLOY else "it takes back"
    lines = {
        "with": f"{moves} {_all(others)} too" if others else "",
        "stops": _stops(effect) if effect.stops else "",
        "data": _restore(effect, time_of) if effect.restores else _protection(request, effect),
        "kept": "Later writes are kept in a separate copy" if effect.restores else "",
        "ends": effect.ends_override_of and f"it replaces the override that {effect.ends_override_of} has set",
        "warning": "; ".join(_warnings(effect, time_of)),
    }
    return {term: text for term, text in lines.items() if text}


def _stops(effect: Effect) -> str:
    verb = "stop" if effect.stops[1:] else "stops"
    text = f"{_all(effect.stops)} {verb} while the data is {'restored' if effect.restores else 'copied'}"
    others = [each for each in effect.may_stop if each not in effect.stops]
    return f"{text}; {_all(others)} may stop too, if the update can copy a database there" if others else text


def _restore(effect: Effect, time_of: Callable[[Micros], str]) -> str:
    state = time_of(effect.copied_at) if effect.copied_at else "the chosen copy"
    return f"the data of {_all(effect.restores)} returns to {state}"


def _protection(request: ActionRequest, effect: Effect) -> str:
    if request.kind == Kind.ROLLBACK:
        return "the present data is copied first" if effect.stops else ""
    impact = request.evidence.facts.get(IMPACT)
    return str(impact.get("data", "")) if isinstance(impact, dict) else ""


def _warnings(effect: Effect, time_of: Callable[[Micros], str]) -> list[str]:
    found = [f"{name} now has another image, and may not read the copy" for name in effect.changed_servers]
    found += [f"{name} was updated since, and may not work on the older data" for name in effect.updated_since]
    if effect.unrestored:
        found.append(f"{names_of(effect.unrestored)} had no copy, and is not restored")
    if effect.overrules:
        found.append(f"{_all(effect.overrules)} skipped this version, or paused the updates")
    if effect.failed_at:
        found.append(f"this version failed here at {time_of(effect.failed_at)}")
    return found


def _all(names: tuple[str, ...] | list[str]) -> str:
    """Name every service, however many there are: nobody can agree to "and 3 more"."""
    return " and ".join(filter(None, (", ".join(names[:-1]), names[-1])))
