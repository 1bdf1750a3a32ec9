"""Approval quorums: how many approvers are required, and from which teams.

A rule may set teams and a count. Teams default to the service's owner, or to anyone with the role if it has none. An
empty team list deliberately means that nobody can approve, so the request can only be rejected or expire. Invalid input
must never weaken a quorum. Roles and tokens are checked elsewhere.
"""

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from fleetwarden.domain.actions import ActionApproval, Needed, Vote
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.identifiers import JsonValue, name_problem
from fleetwarden.domain.parsing.nodes import Findings, Node
from fleetwarden.domain.parsing.values import quoted, whole
from fleetwarden.domain.records import Record

COUNT_MAX = 20
TEAMS_MAX = 20


class Approvers(Record):
    """A rule's `approvers:`.  `teams` None: the owning team; (): nobody.  `count` is 1 to 20 different people.

    `also` are the blocks of further rules that a request must satisfy as well.
    """

    teams: tuple[str, ...] | None = None
    count: int = 1
    also: tuple[Approvers, ...] = ()


class Progress(NamedTuple):
    """The votes that count and those required, summed over an approval's quorums."""

    given: int
    required: int

    @property
    def met(self) -> bool:
        return self.given >= self.required

    def __str__(self) -> str:
        return f"{self.given} of {self.required} required approvers"


def read_approvers(findings: Findings, node: Node) -> Approvers | None:
    """Parse a block such as `{teams: [dba], count: 2}`, or return None with the problems in `findings`."""
    example = "such as {teams: [dba], count: 2}"
    if not node.mapping:
        findings.problem(node, f"approvers: {quoted(node)} is not a mapping with teams and count, {example}")
        return None
    before = len(findings.problems)
    parts = findings.keys(node, ("teams", "count"))
    if not parts and len(findings.problems) == before:
        findings.problem(node, f"approvers is empty: give teams, count or both, {example}")
    teams = _read_team_list(findings, parts["teams"]) if "teams" in parts else None
    count = whole(findings, "approvers.count", parts["count"], 1, COUNT_MAX) if "count" in parts else 1
    if len(findings.problems) > before or count is None:
        return None
    return Approvers(teams=teams, count=count)


def _read_team_list(findings: Findings, node: Node) -> tuple[str, ...]:
    if not node.is_list:
        findings.problem(node, f"approvers.teams: {quoted(node)} is not a list of teams (write [] for nobody)")
        return ()
    if len(node.items()) > TEAMS_MAX:
        findings.problem(node, f"approvers.teams: {len(node.items())} teams, the limit is {TEAMS_MAX}")
    named: list[str] = []
    for item in node.items():
        if not isinstance(item.value, str):
            findings.problem(item, f"approvers.teams: {quoted(item)} is not a valid team name")
        elif problem := name_problem(item.value):
            findings.problem(item, f"approvers.teams: {problem}")
        elif item.value in named:
            findings.problem(item, f"approvers.teams: {item.value!r} appears twice")
        else:
            named.append(item.value)
    return tuple(named)


def read_teams(names: Iterable[str]) -> tuple[str, ...]:
    """Validate an identity's teams, and return them in order without duplicates. Raises Misconfigured."""
    teams = tuple(dict.fromkeys(names))
    for name in teams:
        if problem := name_problem(name):
            raise Misconfigured(f"invalid team name: {problem}")
    if len(teams) > TEAMS_MAX:
        raise Misconfigured(f"{len(teams)} teams for one identity", hint=f"at most {TEAMS_MAX}")
    return teams


def combined(deciding: Approvers | None, finals: Sequence[Approvers | None]) -> Approvers | None:
    """Combine the deciding rule's approvers with those of matching final rules.

    The count is the maximum and the teams are the intersection. If that is empty, nobody can approve.
    """
    blocks = [block for block in finals if block is not None]
    if not blocks:
        return deciding
    if deciding is not None:
        blocks = [deciding, *blocks]
    lists = [block.teams for block in blocks if block.teams is not None]
    teams = tuple(name for name in lists[0] if all(name in other for other in lists[1:])) if lists else None
    return Approvers(teams=teams, count=max(block.count for block in blocks))


def either(blocks: Sequence[Approvers | None]) -> Approvers | None:
    """The approvers for a member of several teams: any that a team's rule names, and the highest count."""
    given = [block for block in blocks if block is not None]
    lists = [block.teams for block in given if block.teams is not None]
    teams = tuple(sorted({name for names in lists for name in names})) if all(lists) else ()
    return Approvers(teams=teams if lists else None, count=max(block.count for block in given)) if given else None


def each_of(blocks: Iterable[Approvers | None]) -> Approvers | None:
    """Approvers that satisfy every block. Blocks with the same teams become one, with the highest count."""
    counts: dict[tuple[str, ...] | None, int] = {}
    for part in (part for block in blocks if block is not None for part in (block, *block.also)):
        teams = part.teams and tuple(sorted(part.teams))
        counts[teams] = max(part.count, counts.get(teams, 0))
    parts = [Approvers(teams=teams, count=counts[teams]) for teams in sorted(counts, key=str)]
    return Approvers(teams=parts[0].teams, count=parts[0].count, also=tuple(parts[1:])) if parts else None


def needed_for(approvers: Approvers | None, owner: str) -> Needed:
    """Return the quorum for a request whose target belongs to the team `owner` ("" for none)."""
    block, owners = approvers or Approvers(), (owner,) if owner else None
    parts = [
        Approvers(teams=owners if part.teams is None else part.teams, count=part.count) for part in (block, *block.also)
    ]
    most = max((part.count for part in parts if part.teams is not None), default=0)
    parts = [part for part in parts if part.teams is not None or part.count > most]  # any team's votes meet the others
    merged = each_of(parts) if block.also else parts[0]
    assert merged is not None
    first, *also = (
        Needed(count=part.count, teams=part.teams or (), nobody=part.teams == ()) for part in (merged, *merged.also)
    )
    return replace(first, also=tuple(also))


def vote_problem(needed: Needed, teams: Iterable[str]) -> str | None:
    """Return why a member of these teams cannot approve, or None."""
    if any(part.nobody for part in needed.parts):
        return "the policy names nobody who could approve it (an empty list of teams, or rules with no team in common)"
    accepted = dict.fromkeys(team for part in needed.parts for team in part.teams)
    if all(part.teams for part in needed.parts) and not accepted.keys() & set(teams):
        return f"it needs an approver of team {' or '.join(accepted)}"
    return None


def progress(needed: Needed, voters: Sequence[Iterable[str]]) -> Progress:
    """Return how many of the needed votes have been given. `voters` has the teams of each vote in favour."""
    given = sum(min(part.count, sum(not vote_problem(part, teams) for teams in voters)) for part in needed.parts)
    return Progress(given, sum(part.count for part in needed.parts))


def progress_of(approval: ActionApproval) -> Progress:
    return progress(approval.needed, [vote.teams for vote in approval.votes if vote.decision == "approved"])


def counted(approval: ActionApproval, needed: Needed, *, self_approval: bool) -> list[Vote]:
    """The votes in favour that count towards this quorum."""
    return [
        vote
        for vote in approval.votes
        if vote.decision == "approved"
        and vote_problem(needed, vote.teams) is None
        and (self_approval or vote.by != approval.request.requested_by)
    ]


def describe_approvers(approvers: Approvers) -> str:
    """Describe the approvers for a rule summary."""
    if approvers.teams == ():
        return "approvers nobody"
    of = "the owning team" if approvers.teams is None else f"team {' or '.join(approvers.teams)}"
    first = f"{approvers.count} approver{'s' if approvers.count > 1 else ''} of {of}"
    return " and ".join((first, *map(describe_approvers, approvers.also)))


def describe_needed(needed: Needed) -> str:
    """Who must approve, or "" if any one approver can."""
    if any(part.nobody for part in needed.parts):
        return "nobody can approve it"
    texts = [
        f"{part.count} approver{'s' * (part.count > 1)}" + (f" of team {' or '.join(part.teams)}" if part.teams else "")
        for part in needed.parts
    ]
    return "" if needed == Needed() else "it needs " + " and ".join(texts)


def plain(approvers: Approvers) -> dict[str, JsonValue]:
    """Return the block in policy file syntax, with any further ones under `also`."""
    teams: dict[str, JsonValue] = {} if approvers.teams is None else {"teams": list(approvers.teams)}
    also: dict[str, JsonValue] = {"also": [plain(each) for each in approvers.also]} if approvers.also else {}
    return {**teams, "count": approvers.count, **also}
