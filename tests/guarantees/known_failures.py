"""Violations that the product still has. Remove an entry with its fix: a test fails once its example passes."""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import dataclass

from tests.guarantees.oracle import RELEASES
from tests.guarantees.story import COMPOSE, FOREVER, PROCESS, SWARM, Event, Shape, Story, single


@dataclass(frozen=True)
class KnownFailure:
    """It explains a finding of this `rule` whose text matches, if the events of its service fit."""

    cause: str
    rule: str
    pattern: str
    fits: Callable[[list[Event]], bool]
    example: Story


def _releases(least):
    return lambda events: sum(event.kind in RELEASES for event in events) >= least


KNOWN = (
    KnownFailure(
        "a service that is down does not follow its registry",
        "worse_than_twin",
        "which it has not followed",
        _releases(1),
        single(
            COMPOSE,
            Shape("web", released_by="follow"),
            (3, "hang"),
            (99, "release", 0, "good"),
            needs_approval=("restart",),
        ),
    ),
    KnownFailure(
        "a deploy that cannot pull its image is retried without an open incident",
        "restless",
        r"got \['deploy_service'",
        lambda events: any(event.kind == "registry_outage" and event.lasts_s == FOREVER for event in events),
        single(COMPOSE, Shape("web"), (3, "registry_outage", FOREVER), (20, "release", 0, "good")),
    ),
    KnownFailure(
        "a failed release that serves again is never kept",
        "stale_incident",
        r" failed, (\d+) of \1 ready",
        _releases(1),
        single(SWARM, Shape("web", released_by="hand"), (3, "outside_release", 0, "good"), (74, "crash")),
    ),
    KnownFailure(
        "a container's earlier configuration is lost when the plane restarts",
        "bad_step",
        "configuration_changed",
        lambda events: any(event.kind == "edit" for event in events),
        single(COMPOSE, Shape("web", released_by="hand"), (3, "edit", FOREVER), (300, "vote", 0, "reject")),
    ),
    KnownFailure(
        "a service does not grow during a rollout",
        "not_scaled",
        "",
        _releases(1),
        single(PROCESS, Shape("web", 2, pause_s=600, autoscaled=True), (3, "release", 0, "good"), (37, "load", 0, 60)),
    ),
    KnownFailure(
        "a later release leaves an earlier one without a verdict",
        "unsettled",
        r"runs \d",
        _releases(2),
        single(COMPOSE, Shape("web", 3, pause_s=600), (3, "release", 0, "good"), (74, "release", 0, "crash")),
    ),
)


def cause_of(story, finding):
    """The known failure behind a finding, or ""."""
    events = [event for event in story.events if event.service in (finding.service, "")]
    matching = (each for each in KNOWN if each.rule == finding.rule and re.search(each.pattern, finding.text))
    return next((each.cause for each in matching if each.fits(events)), "")
