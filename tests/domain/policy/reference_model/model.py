"""What policy should answer, written down slowly: every rule looked at, every use counted, every window walked.

Shares no code with the product, not even the standard library's glob matcher that the product builds on: it reads the
policy as the plain mapping that a file holds.  If the two differ, one of them is wrong, and this one can be read.
"""

from collections.abc import Mapping, Sequence
from datetime import UTC, datetime, timedelta
from functools import lru_cache
from typing import Any, NamedTuple
from zoneinfo import ZoneInfo

TIERS = ("auto", "auto_notify", "approval_required", "forbidden")
OBSERVING = ("diagnose", "notify", "noop")
SHIPPED_TIER = "approval_required"
SHIPPED_RATE = {"max": 3, "window_s": 3600}
SHIPPED_BLAST = {"max_targets": 3, "window_s": 3600}
BLOCKS = ("rate_limit", "blast_radius", "maintenance_window")
NARROWING = ("group", "source", "substrate", "direction")
WEEK = ("mon", "tue", "wed", "thu", "fri", "sat", "sun")
Entry = tuple[str, Mapping[str, Any]]  # a rule, after its source


class Use(NamedTuple):
    """An allowed decision of the ledger: its number, what it was about, and when."""

    number: int
    kind: str
    target: str
    at: int
    dry_run: bool


class Expected(NamedTuple):
    """The answer.  `source` is None where the model does not say which rule is named."""

    verdict: str
    code: str
    queued_by: tuple[str, ...]
    source: str | None
    rate_used: int | None
    blast_targets: int | None
    window_open: bool | None


class Bound(NamedTuple):
    """One rule that binds, with its limits filled up."""

    tier: str
    source: str
    rate: Mapping[str, int] | None
    blast: Mapping[str, int] | None
    window: Any


@lru_cache(maxsize=100_000)
def glob(pattern: str, text: str) -> bool:
    """Whether the pattern takes the whole text: `*` any text, `?` one character, `[ab]` and `[!ab]` one of a set."""
    if not pattern:
        return not text
    if pattern[0] == "*":
        return glob(pattern[1:], text) or (bool(text) and glob(pattern, text[1:]))
    if not text:
        return False
    if pattern[0] == "?":
        return glob(pattern[1:], text[1:])
    if pattern[0] == "[":
        end = pattern.index("]", 2)
        members = pattern[1:end]
        wanted = text[0] not in chars(members[1:]) if members[0] == "!" else text[0] in chars(members)
        return wanted and glob(pattern[end + 1 :], text[1:])
    return pattern[0] == text[0] and glob(pattern[1:], text[1:])


def chars(members: str) -> set[str]:
    """The characters of a set: each by itself, or a range such as a-z."""
    found, rest = set(), members
    while rest:
        if len(rest) > 2 and rest[1] == "-":
            found |= {chr(code) for code in range(ord(rest[0]), ord(rest[2]) + 1)}
            rest = rest[3:]
        else:
            found.add(rest[0])
            rest = rest[1:]
    return found


@lru_cache(maxsize=100_000)
def literal(pattern: str) -> tuple[bool, int]:
    """Whether nothing in it is wild, and how many of its characters stand for themselves."""
    exact, count, rest = True, 0, pattern
    while rest:
        if rest[0] == "[":
            exact, rest = False, rest[rest.index("]", 2) + 1 :]
            continue
        exact, count, rest = exact and rest[0] not in "*?", count + (rest[0] not in "*?"), rest[1:]
    return exact, count


def personal(rule: Mapping[str, Any]) -> bool:
    return "caller" in rule or "team" in rule


def matches(rule: Mapping[str, Any], request: Mapping[str, Any]) -> bool:
    for name in NARROWING:
        if name in rule and rule[name] != request[name]:
            return False
    if personal(rule):
        names, teams = (request["requested_by"], request["token"]), request["teams"]
        if request["source"] not in ("api", "operator") or not any(
            glob(rule.get("caller", "*"), name) for name in names
        ):
            return False
        if "team" in rule and not any(glob(rule["team"], team) for team in teams):
            return False
    return glob(rule.get("kind", "*"), request["kind"]) and glob(rule.get("target", "*"), request["target"])


def rank(rule: Mapping[str, Any], selectors: Sequence[str] = (*NARROWING, "caller", "team")) -> list[Any]:
    """How specific a rule is: by target, kind, number of selectors, caller and team."""
    target, kind, caller, team = (literal(rule.get(name, "*")) for name in ("target", "kind", "caller", "team"))
    return [target, kind, sum(name in rule for name in selectors), caller, team]


def strictness(rule: Mapping[str, Any]) -> int:
    return TIERS.index(rule["tier"])


def beats(one: Mapping[str, Any], other: Mapping[str, Any]) -> bool:
    """Whether `one` decides before `other`, which stands before it in the same source."""
    return (rank(one), strictness(one)) > (rank(other), strictness(other))


def within(name: str, one: Mapping[str, Any], other: Mapping[str, Any]) -> bool:
    """Whether one rule's pattern for `name` is the other's, or a special case of it."""
    narrow, wide = one.get(name, "*"), other.get(name, "*")
    return narrow == wide or not literal(wide)[1] or (literal(narrow)[1] >= literal(wide)[1] and glob(wide, narrow))


def within_services(one: Mapping[str, Any], other: Mapping[str, Any]) -> bool:
    repeated = all(one.get(name) == other[name] for name in ("group", "substrate") if name in other)
    return literal(one.get("target", "*"))[0] or (repeated and within("target", one, other))


def within_callers(one: Mapping[str, Any], other: Mapping[str, Any]) -> bool:
    return within("caller", one, other) and within("team", one, other)


def is_override(entry: Entry) -> bool:
    return entry[0].startswith("override:")


def in_order(entries: Sequence[Entry]) -> list[Entry]:
    return sorted(entries, key=lambda entry: (is_override(entry), rank(entry[1]), strictness(entry[1])), reverse=True)


def own_rules(matching: Sequence[Entry], request: Mapping[str, Any]) -> list[Entry]:
    """The caller's rules that no other displaces, the strictest first: the manual's "Several rules for one caller"."""
    own = in_order([entry for entry in matching if personal(entry[1])])

    def for_anyone(rule: Mapping[str, Any]) -> bool:
        return rule.get("caller", "*") == rule.get("team", "*") == "*"

    def displaces(upper: Entry, lower: Entry) -> bool:
        one, other = upper[1], lower[1]
        by_level = is_override(upper) and not is_override(lower)
        if not (by_level or (rank(one) > rank(other) and within_services(one, other))):
            return False
        if within_callers(one, other):
            return True
        bans = [rule for _, rule in own if rule["tier"] == "forbidden" and not for_anyone(rule)]
        if for_anyone(one) or any(within_callers(other, ban) for ban in bans):
            return False
        if other.get("caller", "*") == "*":  # a team's rule; the length of another team's name is no reason
            return by_level or rank(one)[:-1] > rank(other)[:-1]
        person = request["requested_by"]
        return one.get("caller") == request["token"] != person and glob(other["caller"], person)

    kept = [entry for place, entry in enumerate(own) if not any(displaces(upper, entry) for upper in own[:place])]
    return sorted(kept, key=lambda entry: -strictness(entry[1]))


def yields_to(own: Entry, general: Entry) -> bool:
    """Whether the general rule decides although the caller has one."""
    stricter = strictness(general[1]) > strictness(own[1])
    if is_override(own) != is_override(general):
        return is_override(general) and stricter
    closer = rank(general[1], NARROWING)[:3] > rank(own[1], NARROWING)[:3] or not within_services(own[1], general[1])
    return stricter and general[1]["tier"] in TIERS[2:] and closer


def most_specific(rules: Sequence[tuple[str, Mapping[str, Any]]]) -> tuple[str, Mapping[str, Any]] | None:
    found = None
    for source, rule in rules:
        if found is None or beats(rule, found[1]):
            found = source, rule
    return found


def is_open(window: Any, now: int) -> bool:
    block = {"hours": window} if isinstance(window, str) else window
    start, end = block["hours"].split("-")
    local = datetime.fromtimestamp(now // 1_000_000, UTC).astimezone(ZoneInfo(block.get("zone", "UTC")))
    clock = f"{local.hour:02d}:{local.minute:02d}"
    if start < end:
        inside, opened = start <= clock < end, local.date()
    elif clock >= start:
        inside, opened = True, local.date()
    else:
        inside, opened = clock < end, local.date() - timedelta(days=1)
    listed = WEEK[opened.weekday()] in block.get("days", WEEK) and opened.isoformat() not in block.get("except", ())
    return inside and listed


def malformed(request: Mapping[str, Any]) -> bool:
    kind, params = request["kind"], request["params"]
    if request["source"] == "reconciler" and kind not in ("restart_service", "scale_service", "deploy_service"):
        return True
    if kind == "scale_service":
        count = params.get("replicas")
        return isinstance(count, bool) or not isinstance(count, int) or count < 0
    if kind == "restart_service":
        return bool(set(params) - {"replica"})
    return kind == "deploy_service" and not params.get("version")


def binding(
    policy: Mapping[str, Any], overrides: Mapping[str, Mapping[str, Any]], request: Mapping[str, Any]
) -> list[Bound]:
    """What binds: the deciding rule first, then each other matching final rule, the file's by rank, then the stored."""
    stored = [(f"override:{name}", rule) for name, rule in overrides.items() if matches(rule, request)]
    written = [(f"policy.yml rule {place}", rule) for place, rule in enumerate(policy["rules"], 1)]
    written = [(source, rule) for source, rule in written if matches(rule, request)]
    defaults = policy["defaults"]
    general = next(iter(in_order([entry for entry in (*stored, *written) if not personal(entry[1])])), None)
    own = own_rules([*stored, *written], request)
    if own and general is not None and yields_to(own[0], general):
        own = []
    decides = own[0] if own else general
    if decides is None:
        if "tier" in defaults:
            decides = "defaults of policy.yml", {"tier": defaults["tier"]}
        elif request["kind"] in OBSERVING:
            decides = "shipped default", {"tier": "auto"}
        else:
            decides = "shipped default", {"tier": SHIPPED_TIER}
    finals = []
    rest = [entry for entry in written if entry[1].get("final")]
    while rest:
        first = most_specific(rest)
        assert first is not None
        rest.remove(first)
        finals.append(first)
    finals += [entry for entry in stored if entry[1].get("final")]
    usual = {"rate_limit": SHIPPED_RATE, "blast_radius": SHIPPED_BLAST, "maintenance_window": None} | {
        name: defaults[name] for name in BLOCKS if name in defaults
    }
    if request["kind"] in OBSERVING:
        usual = dict.fromkeys(BLOCKS)
    inherited = usual | dict(general[1] if general else {})
    bounds = [
        Bound(
            rule["tier"], source, *(rule.get(name, (inherited if personal(rule) else usual)[name]) for name in BLOCKS)
        )
        for source, rule in [
            decides,
            *(each for each in own[1:] if each not in finals),
            *(rule for rule in finals if rule[0] != decides[0]),
        ]
    ]
    if own and general is not None and is_override(general) and not is_override(decides):
        bounds.append(Bound(general[1]["tier"], general[0], *map(general[1].get, BLOCKS)))
    return bounds


def decide(  # noqa: C901, PLR0912 - the list of checks from top to bottom, as a person would read it out
    policy: Mapping[str, Any],
    overrides: Mapping[str, Mapping[str, Any]],
    request: Mapping[str, Any],
    uses: Sequence[Use],
    situation: Mapping[str, Any],
    now: int,
    waives: frozenset[str],
    own: int | None,
) -> Expected:
    """`overrides`: those that are switched on, by id.  `own`: the decision whose own use is not counted in the rate."""

    def answer(verdict: str, code: str, queued: tuple[str, ...] = (), source: str | None = None) -> Expected:
        return Expected(verdict, code, queued, source, rate_used, blast_targets, window_open)

    rate_used: int | None = None
    blast_targets: int | None = None
    window_open: bool | None = None
    observing = request["kind"] in OBSERVING
    if malformed(request):
        return answer("deny", "structure", source="built in")
    if (situation.get("freezes") or situation.get("freeze_file")) and not observing:
        return answer("deny", "freeze", source="freeze")
    bounds = binding(policy, overrides, request)
    strictest = bounds[0]
    for bound in bounds[1:]:
        if TIERS.index(bound.tier) > TIERS.index(strictest.tier):
            strictest = bound
    tier = strictest.tier
    asked: list[tuple[str, str | None]] = []
    if tier == "forbidden":
        return answer("deny", "tier", source=strictest.source)
    source: str | None = strictest.source
    if tier == "approval_required":
        asked.append(("tier", strictest.source))
    elif request["kind"] == "deploy_service" and request["params"].get("irreversible"):
        tier = "approval_required"
        asked.append(("tier", "built in"))

    def counted(limit: Mapping[str, int]) -> list[Use]:
        begin = now - limit["window_s"] * 1_000_000
        return [
            use for use in uses if use.kind == request["kind"] and use.dry_run == request["dry_run"] and use.at > begin
        ]

    rates = [
        (sum(use.target == request["target"] and use.number != own for use in counted(bound.rate)), bound.rate["max"])
        for bound in bounds
        if bound.rate is not None
    ]
    if len(bounds) == 1 and rates:
        rate_used = min(rates[0])
    if any(used >= most for used, most in rates):
        return answer("deny", "rate")
    if situation.get("storm") and not observing:
        return answer("deny", "storm", source="built in")
    if situation.get("min_healthy") and not observing:
        asked.append(("min_healthy", "built in"))
    blasts = [
        (len({request["target"], *(use.target for use in counted(bound.blast))}), bound.blast["max_targets"])
        for bound in bounds
        if bound.blast is not None
    ]
    if len(bounds) == 1 and blasts:
        blast_targets = blasts[0][0]
    if any(targets > most for targets, most in blasts):
        asked.append(("blast", None))
    if tier != "approval_required":
        windows = [bound.window for bound in bounds if bound.window is not None]
        if windows:
            window_open = all(is_open(window, now) for window in windows)
            if not window_open:
                asked.append(("window", None))
    unanswered = [(code, where) for code, where in asked if code not in waives]
    if unanswered:
        return answer("queue_approval", unanswered[0][0], tuple(code for code, _ in unanswered), unanswered[0][1])
    return answer("allow_notify" if tier == "auto_notify" else "allow", "ok", source=source)
