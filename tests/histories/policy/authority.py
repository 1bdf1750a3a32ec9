"""The test's own record of the policy, freezes, requests and votes, and what they permit.

Like the oracle, it imports nothing from the product.
"""

from collections import Counter
from dataclasses import dataclass, field
from typing import NamedTuple

KINDS = ("start", "stop", "scale", "restart", "deploy", "rollback")
UNLIMITED = 9999


class Effect(NamedTuple):
    """One kind of a change. Only a scale has a direction."""

    kind: str
    direction: str = ""

    def __str__(self):
        return f"{self.kind} {self.direction}".strip()


class Rule(NamedTuple):
    kind: str
    tier: str
    direction: str = ""
    limit: int | None = None  # actions in a window that outlasts the history
    votes: int = 1
    team: str = ""
    final: bool = False

    def matches(self, effect):
        return self.kind == effect.kind and self.direction in ("", effect.direction)


class Policy(NamedTuple):
    """At most one rule matches an effect, so that precedence within the file does not matter."""

    tier: str = "auto"
    rules: tuple[Rule, ...] = ()
    limit: int = UNLIMITED


class Vote(NamedTuple):
    person: str
    token: str
    teams: tuple[str, ...]


@dataclass
class Request:
    """An open request: an operator's own, or a controller's that awaits approval."""

    kind: str
    params: dict = field(default_factory=dict)
    word: str = ""  # the command that was declared when it was made
    person: str = ""  # empty for a controller
    break_glass: bool = False
    votes: list[Vote] = field(default_factory=list)


@dataclass
class Authority:
    policy: Policy = field(default_factory=Policy)
    runtime_rule: Rule | None = None
    freezes: list[tuple[str, float]] = field(default_factory=list)  # the kind or "*", and the end
    requests: dict[str, Request] = field(default_factory=dict)
    revoked: set[str] = field(default_factory=set)
    spent: Counter = field(default_factory=Counter)  # a lower bound, by effect
    now_s: float = 0.0

    def rules_for(self, effect):
        """The rules that decide: the runtime rule, which cannot loosen a final one, or else the file's."""
        written = [rule for rule in self.policy.rules if rule.matches(effect)]
        if self.runtime_rule is not None and self.runtime_rule.matches(effect):
            return [self.runtime_rule, *(rule for rule in written if rule.final)]
        return written

    def objection(self, effect, request):
        """Why the effect may not happen now, or None."""
        rules = self.rules_for(effect) or [Rule(effect.kind, self.policy.tier)]
        if any(rule.tier == "forbidden" for rule in rules):
            return "forbidden"
        frozen = any(kind in ("*", effect.kind) and end_s > self.now_s for kind, end_s in self.freezes)
        if frozen and not request.break_glass:
            return "frozen"
        limit = self.policy.limit if rules[-1].limit is None else rules[-1].limit
        spent = sum(times for charged, times in self.spent.items() if rules[-1].matches(charged))
        if limit == 0 or (spent >= limit and not request.break_glass):
            return "over its rate limit"
        for rule in rules:
            if rule.tier == "approval_required" and len(self.approvers(request, rule.team)) < rule.votes:
                return "not approved"
        return None

    def approvers(self, request, team=""):
        """The people whose votes count now."""
        valid = (vote for vote in request.votes if vote.token not in self.revoked and vote.person != request.person)
        return {vote.person for vote in valid if not team or team in vote.teams}
