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


def _crashes_after_migration(events):
    return any(
        (release.value, release.service) == ("migrates", fault.service) and fault.at + fault.lasts_s >= release.at
        for release in events
        for fault in events
        if fault.kind in ("crash", "crash_all", "failing_starts", "recovery", "hang")
    )


KNOWN = (
    KnownFailure(
        "a stop or pause by hand cancels a rollout",
        "unsettled",
        r"runs (\d)-[^(]*, (?!\1)\d-[^(]*$",
        lambda events: _releases(1)(events) and any(event.kinds & {"stop", "stop_one", "pause"} for event in events),
        single(COMPOSE, Shape("web", 3, released_by="hand", pause_s=600), (3, "release", 0, "good"), (40, "stop", 30)),
    ),
    KnownFailure(
        "a rollback can restore a release that never passed its watch",
        "worse_than_twin",
        "after a return to a bad release",
        _releases(2),
        single(
            COMPOSE,
            Shape("web", probed_by=""),
            (34, "failing_starts", 400, "times_out"),
            (211, "release", 0, "crash"),
            (245, "release", 0, "good"),
        ),
    ),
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
    needed = story.dependencies(finding.service) if finding.rule == "worse_than_twin" else ()
    events = [event for event in story.events if event.service in (finding.service, *needed, "")]
    matching = (each for each in KNOWN if each.rule == finding.rule and re.search(each.pattern, finding.text))
    return next((each.cause for each in matching if each.fits(events)), "")
