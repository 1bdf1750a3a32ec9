"""Policy rules, their precedence and their index.

Source takes precedence over specificity: override, file, built-in, defaults. Within a source the most specific matching
rule wins, then the stricter, then the earlier. Matching `final` rules always apply as well. Rules that select a caller
are ranked apart from the general ones, and `document.deciding_rule` chooses between the two. This module only selects
among validated rules; budgets, windows and approvers are evaluated elsewhere.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field

from fleetwarden.domain.actions import ActionRequest, Tier
from fleetwarden.domain.globs import Glob
from fleetwarden.domain.identifiers import JsonValue
from fleetwarden.domain.oidc import fold
from fleetwarden.domain.policy import approvers as approver_rules
from fleetwarden.domain.policy.approvers import Approvers
from fleetwarden.domain.policy.budgets import BlastRadius, RateLimit
from fleetwarden.domain.specs.windows import MaintenanceWindow

SHIPPED_NAME = "shipped default"
_ANY = Glob("*")
SHIPPED_RATE = RateLimit(max=3, window_s=3600)
SHIPPED_BLAST = BlastRadius(max_targets=3, window_s=3600)
STRICTNESS = {tier: place for place, tier in enumerate(Tier)}  # Tier is declared loosest first
Specificity = tuple[bool, int, bool, int, int, tuple[bool, int], tuple[bool, int]]
SELECTORS = ("group", "source", "substrate", "direction", "caller", "team")  # besides kind and target
OLD_SECRET = ".old"  # noqa: S105  ends the name of a rotated token's previous secret, which keeps the token's rules


@dataclass(frozen=True, slots=True, kw_only=True)
class VerifiedOn:
    """The services on one of which a version must have passed its watch before it is deployed. `target` is a glob."""

    target: str = "*"
    group: str = ""

    def matches(self, service: str, group: str) -> bool:
        return self.group in ("", group) and Glob(self.target).matches(service)

    def plain(self) -> dict[str, JsonValue]:
        return {"target": self.target, **({"group": self.group} if self.group else {})}

    def __str__(self) -> str:
        group = f"group {self.group}" if self.group else ""
        return group if group and self.target == "*" else " in ".join(filter(None, (self.target, group)))


@dataclass(frozen=True, slots=True, kw_only=True)
class Rule:
    """One rule. `kind` and `target` are globs, and an empty selector matches everything.

    `where` is its displayed source: `policy.yml:9`, `override:ID` or `shipped default`. A limit or window of None
    inherits the default; one that is set replaces the default entirely.
    """

    kind: str = "*"
    target: str = "*"
    group: str = ""
    source: str = ""
    substrate: str = ""
    direction: str = ""
    caller: str = ""  # a glob for a token's name or its person
    team: str = ""  # a glob for any of the caller's teams
    tier: Tier
    rate_limit: RateLimit | None = None
    blast_radius: BlastRadius | None = None
    window: MaintenanceWindow | None = None
    approvers: Approvers | None = None
    verified_on: VerifiedOn | None = None
    max_pending: int | None = None
    final: bool = False
    where: str = ""
    kind_glob: Glob = field(init=False, repr=False, compare=False)
    target_glob: Glob = field(init=False, repr=False, compare=False)
    caller_glob: Glob = field(init=False, repr=False, compare=False)
    team_glob: Glob = field(init=False, repr=False, compare=False)
    selectors: int = field(init=False, repr=False, compare=False)
    words: str = field(init=False, repr=False, compare=False)

    def __post_init__(self) -> None:
        put = object.__setattr__  # the dataclass is frozen
        put(self, "kind_glob", Glob(self.kind))
        put(self, "target_glob", Glob(self.target))
        put(self, "caller_glob", Glob(_fold_if_email(self.caller), sets=False) if self.caller else _ANY)
        put(self, "team_glob", Glob(self.team) if self.team else _ANY)
        put(self, "selectors", sum(bool(getattr(self, name)) for name in SELECTORS))
        put(self, "words", _describe_rule(self))

    @property
    def specificity(self) -> Specificity:
        """The sort key for precedence: the more specific rule has the greater key.

        It compares the target (exact or not, then its literal characters), the kind in the same way, the number of
        selectors, the caller and the team.
        """
        kind, target = self.kind_glob, self.target_glob
        caller, team = ((glob.exact, glob.literals) for glob in (self.caller_glob, self.team_glob))
        return target.exact, target.literals, kind.exact, kind.literals, self.selectors, caller, team

    @property
    def per_caller(self) -> bool:
        return bool(self.caller or self.team)

    def has_services_of(self, other: Rule) -> bool:
        """Whether the rule is for the other's services, or for some of them. Both match the same request."""
        return self.target_glob.exact or (
            self.target_glob.narrows(other.target_glob)
            and other.group in ("", self.group)
            and other.substrate in ("", self.substrate)
        )

    def names_caller(self, request: ActionRequest) -> bool:
        """Whether `caller` and `team` match. They never match a controller."""
        names = (request.requested_by, *request.aliases, request.token, request.token.removesuffix(OLD_SECRET))
        return (
            request.is_manual
            and (not self.caller or any(map(self.names, filter(None, names))))
            and (not self.team or any(map(self.team_glob.matches, request.teams)))
        )

    def singles_out_token(self, request: ActionRequest) -> bool:
        """Whether a rule that names the caller does so by the token alone."""
        return not any(map(self.names, (request.requested_by, *request.aliases)))

    def names(self, name: str) -> bool:
        """Whether `caller` matches this name of a token or person."""
        return self.caller_glob.matches(name) or self.caller_glob.matches(_fold_if_email(name))

    def matches(self, request: ActionRequest) -> bool:
        return (
            self.kind_glob.matches(request.kind)
            and self.target_glob.matches(request.target)
            and (not self.selectors or self.selects(request))
        )

    def selects(self, request: ActionRequest) -> bool:
        """Whether the selectors other than kind and target match."""
        return (
            (not self.group or self.group == request.group)
            and (not self.source or self.source == request.source)
            and (not self.substrate or self.substrate == request.substrate)
            and (not self.direction or self.direction == request.direction)
            and (not self.per_caller or self.names_caller(request))
        )

    def plain(self) -> dict[str, JsonValue]:
        """Return the rule in policy file syntax, with its source."""
        written: dict[str, JsonValue] = {"kind": self.kind, "target": self.target}
        for name in SELECTORS:
            if value := getattr(self, name):
                written[name] = value
        written["tier"] = self.tier.value
        written |= _limits_and_window_as_json(self.rate_limit, self.blast_radius, self.window)
        if self.approvers is not None:
            written["approvers"] = approver_rules.plain(self.approvers)
        if self.verified_on is not None:
            written["verified_on"] = self.verified_on.plain()
        if self.max_pending is not None:
            written["max_pending"] = self.max_pending
        return written | {"final": self.final, "where": self.where}


@dataclass(frozen=True, slots=True, kw_only=True)
class Defaults:
    """Values used when no rule matches, or when a rule omits a limit or window.

    `where` is the source of the explicit values. Those named in `shipped` come from the built-in policy.
    """

    tier: Tier = Tier.APPROVAL_REQUIRED
    rate_limit: RateLimit = SHIPPED_RATE
    blast_radius: BlastRadius = SHIPPED_BLAST
    window: MaintenanceWindow | None = None
    where: str = SHIPPED_NAME
    shipped: frozenset[str] = frozenset({"tier", "rate_limit", "blast_radius"})

    def source_of(self, part: str) -> str:
        """Where `tier`, `rate_limit` or `blast_radius` comes from."""
        return SHIPPED_NAME if part in self.shipped else self.where

    def plain(self) -> dict[str, JsonValue]:
        return {"tier": self.tier.value} | _limits_and_window_as_json(self.rate_limit, self.blast_radius, self.window)


class RuleIndex:
    """One source's rules, indexed by the literal parts of their target patterns.

    Built once per policy. A lookup costs one dictionary read per prefix length and per possible position of a core in
    the target, plus matching the candidates.
    """

    def __init__(self, rules: Iterable[Rule]) -> None:
        self.rules = ranked(rules)
        self._exact: dict[str, _Bucket] = {}
        self._begin: dict[str, _Bucket] = {}  # patterns that begin with literal text, by that text
        self._core: dict[str, _Bucket] = {}  # the others, by their longest literal run; "" for none
        for rank, rule in enumerate(self.rules):
            glob = rule.target_glob
            if glob.exact:
                self._exact.setdefault(glob.pattern, _Bucket()).add(rank, rule)
            elif glob.prefix:
                self._begin.setdefault(glob.prefix, _Bucket()).add(rank, rule)
            else:
                self._core.setdefault(glob.core, _Bucket()).add(rank, rule)
        self._begin_lengths = tuple(sorted({len(text) for text in self._begin}, reverse=True))
        self._core_lengths = tuple(sorted({len(text) for text in self._core}, reverse=True))

    def __bool__(self) -> bool:
        return bool(self.rules)

    def best(self, request: ActionRequest) -> Rule | None:
        """The rule of this source that decides, or None if none matches."""
        none = lowest = len(self.rules)
        exact = self._exact.get(request.target)
        if exact is not None:
            lowest = exact.lowest(request, lowest)
        if lowest == none:  # an exact target beats every pattern
            for bucket in self._pattern_buckets(request.target):
                lowest = bucket.lowest(request, lowest)
        return self.rules[lowest] if lowest < none else None

    def matching(self, request: ActionRequest) -> tuple[Rule, ...]:
        """Every matching rule, the deciding one first."""
        found: list[int] = []
        exact = self._exact.get(request.target)
        if exact is not None:
            found.extend(exact.every(request))
        for bucket in self._pattern_buckets(request.target):
            found.extend(bucket.every(request))
        return tuple(self.rules[rank] for rank in sorted(found))

    def for_target(self, target: str) -> Iterator[Rule]:
        """Yield the rules whose target pattern matches, whatever else they select, in no particular order."""
        for bucket in filter(None, (self._exact.get(target), *self._pattern_buckets(target))):
            yield from (rule for rule in bucket.rules() if rule.target_glob.matches(target))

    def _pattern_buckets(self, target: str) -> Iterator[_Bucket]:
        """Every bucket that can hold a pattern for `target`, each once."""
        size = len(target)
        for length in self._begin_lengths:
            if length <= size and (bucket := self._begin.get(target[:length])) is not None:
                yield bucket
        for length in self._core_lengths:
            places = {target[at : at + length] for at in range(size - length + 1)}
            yield from (self._core[core] for core in places if core in self._core)


class _Bucket:
    """Rules that share a target key, by exact kind, each list in rank order."""

    __slots__ = ("_any_kind", "_by_kind")

    def __init__(self) -> None:
        self._by_kind: dict[str, list[tuple[int, Rule]]] = {}
        self._any_kind: list[tuple[int, Rule]] = []

    def add(self, rank: int, rule: Rule) -> None:
        into = self._by_kind.setdefault(rule.kind, []) if rule.kind_glob.exact else self._any_kind
        into.append((rank, rule))

    def lowest(self, request: ActionRequest, below: int) -> int:
        """The smallest rank under `below` that matches, else `below`."""
        target = request.target
        for rank, rule in self._by_kind.get(request.kind, ()):
            if rank >= below:
                break
            if rule.target_glob.matches(target) and (not rule.selectors or rule.selects(request)):
                below = rank
                break
        for rank, rule in self._any_kind:
            if rank >= below:
                break
            if rule.matches(request):
                return rank
        return below

    def rules(self) -> Iterator[Rule]:
        for entries in (*self._by_kind.values(), self._any_kind):
            yield from (rule for _, rule in entries)

    def every(self, request: ActionRequest) -> Iterator[int]:
        for entries in (self._by_kind.get(request.kind, ()), self._any_kind):
            for rank, rule in entries:
                if rule.matches(request):
                    yield rank


def ranked(rules: Iterable[Rule]) -> tuple[Rule, ...]:
    """Sort one source's rules by precedence: specificity, strictness, then file order."""
    return tuple(sorted(rules, key=lambda rule: (rule.specificity, STRICTNESS[rule.tier]), reverse=True))


def best(rules: Sequence[Rule], request: ActionRequest) -> Rule | None:
    """Return the deciding rule, if any, among rules too few to index, such as overrides."""
    matching = ranked(rule for rule in rules if rule.matches(request))
    return matching[0] if matching else None


def _fold_if_email(name: str) -> str:
    """Fold the case of an e-mail address for comparison; leave any other name unchanged."""
    return fold(name) if "@" in name else name


def _describe_rule(rule: Rule) -> str:
    parts = [f"{rule.kind} {rule.target}"]
    parts += [f"{name} {getattr(rule, name)}" for name in SELECTORS if getattr(rule, name)]
    parts.append(rule.tier.value)
    if rule.rate_limit is not None:
        parts.append(f"rate {rule.rate_limit.max} per {rule.rate_limit.window_s} s")
    if rule.blast_radius is not None:
        parts.append(f"blast {rule.blast_radius.max_targets} targets per {rule.blast_radius.window_s} s")
    if rule.window is not None:
        parts.append(f"window {rule.window.words()}")
    if rule.approvers is not None:
        parts.append(approver_rules.describe_approvers(rule.approvers))
    if rule.verified_on is not None:
        parts.append(f"verified on {rule.verified_on}")
    if rule.max_pending is not None:
        parts.append(f"{rule.max_pending} pending at most")
    if rule.final:
        parts.append("final")
    return ", ".join(parts)


def _limits_and_window_as_json(
    rate: RateLimit | None, blast: BlastRadius | None, window: MaintenanceWindow | None
) -> dict[str, JsonValue]:
    blocks: dict[str, JsonValue] = {}
    if rate is not None:
        blocks["rate_limit"] = {"max": rate.max, "window_s": rate.window_s}
    if blast is not None:
        blocks["blast_radius"] = {"max_targets": blast.max_targets, "window_s": blast.window_s}
    if window is not None:
        blocks["maintenance_window"] = window.plain()
    return blocks
