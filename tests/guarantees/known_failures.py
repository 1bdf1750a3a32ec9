"""Violations that the product still has. Remove an entry with its fix: a test fails once its example passes."""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import dataclass

from tests.guarantees.oracle import RELEASES
from tests.guarantees.story import COMPOSE, FOREVER, Event, Shape, Story, single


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


def _crashes_after_migration(events):
    return any(
        (release.value, release.service) == ("migrates", fault.service) and fault.at + fault.lasts_s >= release.at
        for release in events
        for fault in events
        if fault.kind in ("crash", "crash_all", "failing_starts", "recovery", "hang")
    )


KNOWN = (
    KnownFailure(
        "a release that migrates and then crashes is taken back",
        "worse_than_twin",
        "after a return to an older schema",
        _crashes_after_migration,
        single(COMPOSE, Shape("db", volume=True), (3, "release", 0, "migrates"), (20, "failing_starts", 60)),
    ),
    KnownFailure(
        "a service that is down does not take a newer release",
        "worse_than_twin",
        "which has a newer release",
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
)


def cause_of(story, finding):
    """The known failure behind a finding, or ""."""
    needed = story.dependencies(finding.service) if finding.rule == "worse_than_twin" else ()
    events = [event for event in story.events if event.service in (finding.service, *needed, "")]
    matching = (each for each in KNOWN if each.rule == finding.rule and re.search(each.pattern, finding.text))
    return next((each.cause for each in matching if each.fits(events)), "")
