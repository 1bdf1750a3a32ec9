"""Violations that the product still has. Remove an entry with its fix: a test fails once its example passes."""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import dataclass

from tests.guarantees.oracle import HARMLESS, RELEASES
from tests.guarantees.simulated.application import EXITS, MIGRATION_S
from tests.guarantees.story import COMPOSE, FOREVER, SWARM, Event, Shape, Story, single


@dataclass(frozen=True)
class KnownFailure:
    """It explains a finding of this `rule` whose text matches, if the events of its service fit."""

    cause: str
    rule: str
    pattern: str
    fits: Callable[[Story, list[Event]], bool]
    example: Story


def _is_held_for_its_health(_, events):
    """Something other than a release that crashed, and its rollback, keeps it down."""
    causes = (event for event in events if event.kind not in RELEASES or event.value == "mute" or event.kind == "edit")
    return any(event.kind in RELEASES for event in events) and any(each.kind not in HARMLESS for each in causes)


def _keeps_failing_after_migration(story, events):
    """One crash is not enough, if the platform restarts it. Swarm itself kills a start that outlasts its checks."""
    for release in (each for each in events if each.value == "migrates"):
        shape = story.shape(release.service)
        later = [each.kind for each in events if each.service == shape.name and each.at + each.lasts_s >= release.at]
        crashes = later.count("crash") + later.count("crash_all")
        killed = story.platform == SWARM and shape.start_period_s < MIGRATION_S
        inherited = any(each.service == shape.name and each.at > release.at and each.value in EXITS for each in events)
        if (
            killed
            or inherited
            or crashes > shape.restart_policy
            or {"failing_starts", "recovery", "hang"}.intersection(later)
        ):
            return True
    return False


KNOWN = (
    KnownFailure(
        "a release that migrates and then keeps failing is taken back",
        "worse_than_twin",
        "after a return to an older schema",
        _keeps_failing_after_migration,
        single(COMPOSE, Shape("db", volume=True), (3, "release", 0, "migrates"), (20, "failing_starts", 60)),
    ),
    KnownFailure(
        "a service that is down for another cause than a failed release does not take a newer one",
        "worse_than_twin",
        "which has a newer release",
        _is_held_for_its_health,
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
        lambda _, events: any(event.kind == "registry_outage" and event.lasts_s == FOREVER for event in events),
        single(COMPOSE, Shape("web"), (3, "registry_outage", FOREVER), (20, "release", 0, "good")),
    ),
)


def cause_of(story, finding):
    """The known failure behind a finding, or ""."""
    needed = story.dependencies(finding.service) if finding.rule == "worse_than_twin" else ()
    events = [event for event in story.events if event.service in (finding.service, *needed, "")]
    matching = (each for each in KNOWN if each.rule == finding.rule and re.search(each.pattern, finding.text))
    return next((each.cause for each in matching if each.fits(story, events)), "")
