"""Simulated voters of several teams under quorum rules, in every twelfth history.

They use their own random stream. They vote twice, on their own requests, for the wrong team, after a rejection and
after expiry. The auditor receives each response.
"""

from functools import partial
from random import Random
from typing import TYPE_CHECKING

from fleetwarden.domain.actions import ActionApproval, Tier
from fleetwarden.domain.lifecycles import ApprovalState
from fleetwarden.domain.policy.approvers import Approvers
from fleetwarden.domain.policy.rules import Rule

if TYPE_CHECKING:
    from collections.abc import Mapping

    from tests.histories.protocol.history import History
    from tests.histories.protocol.plane import SimPlane

__all__ = ["Voters"]

TEAMS = {"alice": ("blue",), "bob": ("blue", "green"), "olga": ("green",)}
CALM = ("carol", "dave", "erin")  # members of both teams, who answer during convergence
BOTH = ("blue", "green")
CHANCE = 0.35  # share of world events that are votes


class Voters:
    """`busy`: whether this history has voters."""

    def __init__(self, history: History) -> None:
        self._history = history
        self._rng = Random(history.plan.seed ^ 0x707E5)
        self.busy = history.plan.voters
        self.chance = CHANCE

    def rules(self, tier: Tier, special: Mapping[str, Tier]) -> list[Rule]:
        """Build an approver rule for each service, and report it to the auditor."""
        rng, history = self._rng, self._history
        count = rng.choice((1, 2, 2, 3))
        teams = rng.choice((None, None, ("blue",), BOTH, BOTH) + ((),) * (not history.calm and rng.random() < 0.3))
        owners = {service.name: service.owner for service in history.plan.services}
        history.journal.event("approvers", count=count, teams=teams, owners=owners)
        approvers = Approvers(teams=teams, count=count)
        return [
            Rule(kind="*", target=name, tier=special.get(name, tier), approvers=approvers, where=f"policy.yml:{line}")
            for line, name in enumerate(owners, 5)
        ]

    def teams(self, person: str) -> tuple[str, ...]:
        """The voter's teams."""
        return TEAMS.get(person, BOTH) if self.busy else ()

    def act(self) -> bool:
        """Maybe vote; return whether a vote was cast."""
        rng, history = self._rng, self._history
        if not self.busy or rng.random() >= self.chance or not history.planes:
            return False
        plane, by = rng.choice(history.planes), rng.choice(list(TEAMS))
        no = rng.random() < 0.12
        history.people.spawn(plane, "vote", lambda: self._vote(plane, by, no=no))
        return True

    def _vote(self, plane: SimPlane, by: str, *, no: bool) -> None:
        """Vote on an open approval, or sometimes on an ended one."""
        rng, history = self._rng, self._history
        found = history.engine.read(lambda tx: tx.approvals.in_state(ApprovalState.PENDING, ApprovalState.GRANTED))
        if found:
            approval = rng.choice(list(found))
            if no:
                history.people.say_no(plane, approval, by)
            else:
                history.people.grant(plane, approval, by)

    def answer(self, plane: SimPlane, approval: ActionApproval) -> None:
        """Grant with a full quorum, during convergence."""
        people = self._history.people
        for by in CALM if self.busy else CALM[:1]:
            people.attempt(partial(people.grant, plane, approval, by))
