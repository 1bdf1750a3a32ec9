"""Everything that waits for a person, each thing once: an approval that is an incident's step appears with that."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Any, NamedTuple

from fleetwarden.domain.concerns import Topic
from fleetwarden.domain.next_steps import DECISIONS, Verb
from fleetwarden.ports.stores import Page
from fleetwarden.web.console import cards
from fleetwarden.web.console.components import Card
from fleetwarden.web.console.steps import Steps, buttons_of
from fleetwarden.web.console.visit import Visit

Item = Mapping[str, Any]
INCIDENTS_MAX = 200
_TITLES: Mapping[str, str] = {  # of the concerns whose topic is our own term
    Topic.SHORTFALL: "too few replicas for its load",
    Topic.NO_SIGNAL: "its load cannot be measured",
    Topic.NOT_PLACED: "replicas are missing",
    Topic.PRESUMED_JOB: "taken for a job that has finished",
    Topic.DRIFT: "changed outside fleetwarden",
    Topic.UNPROTECTED: "data without a copy",
    Topic.UPDATE_PASSED_OVER: "a version that it will not take",
    Topic.REPOSITORY_FAILS: "a registry cannot be checked",
}


class _Entry(NamedTuple):
    """A card is made only if it is shown, since that costs further reads.

    `has_own_card` means that the service's page shows this in another way.
    """

    service: str
    card: Callable[[], Card]
    has_own_card: bool = False


def outages_first(approvals: Sequence[Item]) -> list[Item]:
    return sorted(approvals, key=lambda approval: approval["evidence"].get("status") != "down")


class Inbox:
    """The entries, most urgent first. Reading them raises StoreUnavailable."""

    def __init__(self, visit: Visit) -> None:
        self._visit = visit
        plane, caller = visit.plane, visit.caller
        incidents = plane.components.incidents.views.page(caller, Page(state="open", limit=INCIDENTS_MAX))["items"]
        incidents.sort(key=_urgency)
        first_steps = [step for incident in incidents for step in incident["next_steps"][:1]]
        covered = {ref for incident in incidents for ref in Steps(visit, incident).approvals()}
        covered |= {step["ref"] for step in first_steps if step["verb"] == Verb.SETTLE}
        unknown = plane.administration.unknown(caller)["items"] if visit.status["outcome_unknown"] else ()
        approvals = outages_first([each for ref, each in visit.pending.items() if ref not in covered])
        of_incidents = [_Entry(each["service"], partial(self._incident, each), True) for each in incidents]
        urgent = sum(each["state"] == "open" for each in incidents)
        self._entries = [
            *of_incidents[:urgent],
            *(_Entry(e["target"], partial(cards.unknown_card, visit, e)) for e in unknown if e["id"] not in covered),
            *(_Entry(each["target"], partial(self._approval_card, each)) for each in approvals),
            *(
                _Entry(each.approval["target"], partial(cards.held_card, visit, each))
                for each in plane.stories.held_grants(caller)
            ),
            *(
                _Entry(each["service"] or "", partial(self._concern_card, each), each["topic"] == Topic.DRIFT)
                for each in plane.components.incidents.views.concerns(caller)["items"]
                if each["topic"] != Topic.UNKNOWN_OUTCOME  # which has its card above
            ),
            *of_incidents[urgent:],
        ]
        if visit.breakers and not any(map(_clears_breaker, incidents)):
            self._entries.insert(0, _Entry("", partial(cards.breaker_card, visit)))

    def __len__(self) -> int:
        return len(self._entries)

    def cards(self, limit: int, offset: int = 0) -> list[Card]:
        entries = self._entries[offset : offset + limit]
        self._visit.learn_names(each.service for each in entries)
        return [each.card() for each in entries]

    def cards_of(self, service: str, limit: int) -> list[Card]:
        """Return the cards about one service, other than those of its incident and its drift."""
        own = [each for each in self._entries if each.service == service and not each.has_own_card]
        return [each.card() for each in own[:limit]]

    def _incident(self, incident: Item) -> Card:
        is_declared = self._visit.plane.fleet.declares(incident["service"])
        steps = Steps(self._visit, incident)
        card = cards.incident_card(incident, steps.cards(), with_logs=is_declared)
        return replace(card, buttons=[*steps.later_writes(), *card.buttons])

    def _concern_card(self, concern: Item) -> Card:
        name, step = concern["service"] or "", concern["step"]
        is_declared = self._visit.plane.fleet.declares(name)
        buttons = [] if step is None else buttons_of(self._visit, Verb(step["verb"]), name)
        command = step["command"] if step and not buttons else ""
        buttons = buttons or buttons_of(self._visit, Verb.EXPLAIN, name)  # the service's page has its other actions
        topic = _TITLES.get(concern["topic"]) or concern["topic"].replace("_", " ")
        return Card(
            id=f"concern-{concern['key']}",
            tone="warn" if concern["severity"] == "warning" else "bad",
            title=f"{name}: {topic}" if name else topic.capitalize(),
            page=concern["link"] or (f"/services/{name}" if is_declared else ""),
            at=concern["since"],
            lines=[concern["text"]],
            command=command,
            help_for=[concern["text"]],
            buttons=buttons,
        )

    def _approval_card(self, approval: Item) -> Card:
        visit, name = self._visit, approval["target"]
        wanted = [name] if "version" in approval["params"] else []
        return cards.approval_card(
            approval, visit.plane.components.updates.operations.of(visit.caller, wanted).get(name)
        )


def _clears_breaker(incident: Item) -> bool:
    return any(step["verb"] == Verb.CLEAR_BREAKER for step in incident["next_steps"][:1])


def _urgency(incident: Item) -> tuple[bool, bool, bool]:
    only_to_read = all(step["verb"] not in DECISIONS for step in incident["next_steps"])
    return incident["state"] != "open", not _clears_breaker(incident), only_to_read
