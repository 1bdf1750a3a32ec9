"""Enumerate one request for each way in which the rules of some policies can match. Pure.

Requests that match the same rules get the same constraints, so these few stand for all that anybody could make.
"""

from collections.abc import Callable, Collection, Iterator, Sequence
from functools import lru_cache
from itertools import combinations, product
from typing import Any

from msgspec.structs import replace

from fleetwarden.domain.actions import OBSERVING_KINDS, ActionRequest, Kind, Source
from fleetwarden.domain.errors import Refused
from fleetwarden.domain.globs import Glob, examples
from fleetwarden.domain.policy.commands import COMMAND_KINDS
from fleetwarden.domain.policy.rules import Rule

CASES_MAX = 200_000
TEAMS_MAX = 3  # of one caller
_DISTINCT_KINDS = {*OBSERVING_KINDS, Kind.DEPLOY, *COMMAND_KINDS}  # the engine treats these in their own way
_ANYBODY = ActionRequest(kind="", target="", source=Source.OPERATOR, requested_by="", key="")


def representatives(rules: Sequence[Rule]) -> Iterator[ActionRequest]:
    """Yield one request for each way in which the rules can match. Raise Refused if there are more than `CASES_MAX`."""
    cases = {(frozenset(range(len(rules))), ""): _ANYBODY}  # by the rules that match so far, and their own treatment
    for name, values, accepts in _selectors(rules):
        matching = {value: {n for n, rule in enumerate(rules) if accepts(rule, value)} for value in values}
        narrowed: dict[tuple[frozenset[int], str], ActionRequest] = {}
        for (numbers, treatment), request in cases.items():
            for value in values:
                key = (numbers & matching[value], treatment + _treatment(name, value))
                if key not in narrowed:
                    narrowed[key] = replace(request, **{name: value})
            _require_few(len(narrowed))
        cases = narrowed
    count = 0
    for (numbers, _), request in cases.items():
        for each in with_callers(request, [rules[number] for number in sorted(numbers)]):
            _require_few(count := count + 1)
            yield each


def with_callers(request: ActionRequest, rules: Sequence[Rule], teams_max: int = TEAMS_MAX) -> Iterator[ActionRequest]:
    """Yield the request as from each kind of person, token and membership that these rules tell apart."""
    if not request.is_manual:
        yield request
        return
    names = _examples(frozenset(rule.caller_glob for rule in rules if rule.caller))
    teams = (
        _examples(frozenset(rule.team_glob for rule in rules if rule.team)) if any(each.team for each in rules) else []
    )
    memberships = [each for size in range(teams_max + 1) for each in combinations(teams, size)]
    for person, token, membership in product(names, names, memberships):
        yield replace(request, requested_by=person, token=token, teams=membership)


def _selectors(rules: Sequence[Rule]) -> Iterator[tuple[str, Collection[str], Callable[[Rule, Any], bool]]]:
    """Yield each field of a request but its caller, with its distinct values and whether a rule accepts a value."""
    kinds = [*Kind, *COMMAND_KINDS, *_examples(frozenset(rule.kind_glob for rule in rules))]
    yield "kind", kinds, lambda rule, kind: rule.kind_glob.matches(kind)
    targets = [*_examples(frozenset(rule.target_glob for rule in rules)), ""]  # a command on the fleet has none
    yield "target", targets, lambda rule, target: rule.target_glob.matches(target)
    yield "source", [Source.OPERATOR, *Source], lambda rule, source: rule.source in ("", source)
    for name in ("group", "substrate", "direction"):
        values = sorted({"", *(getattr(rule, name) for rule in rules)})
        yield name, values, lambda rule, value, name=name: getattr(rule, name) in ("", value)  # type: ignore[misc]


def _treatment(name: str, value: str) -> str:
    """Return a mark for a value that matters even where it matches the same rules as another."""
    is_distinct = value in _DISTINCT_KINDS if name == "kind" else name == "source" and value in ("operator", "api")
    return f"{value} " if is_distinct else ""


@lru_cache(maxsize=256)
def _examples(globs: frozenset[Glob]) -> list[str]:
    try:
        return examples(sorted(globs, key=lambda glob: glob.pattern), CASES_MAX)
    except ValueError as error:
        raise _too_many() from error


def _require_few(count: int) -> None:
    if count > CASES_MAX:
        raise _too_many()


def _too_many() -> Refused:
    message = f"the rules tell more than {CASES_MAX:,} kinds of request apart, which is too many to compare"
    return Refused(message, code="too_many_cases", hint="review the change yourself, with fleetwarden policy test")
