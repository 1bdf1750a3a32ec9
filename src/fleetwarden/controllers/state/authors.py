"""The only record of who has set a service's goals, so that the actions that reach them are judged as that person's.

A command records its goals in its own transaction. A goal loses its author once an action has reached it, so later
repairs and edits of the files are the controller's again.
"""

from collections.abc import Collection, Sequence

import msgspec

from fleetwarden.controllers.state.application_reports import members_of
from fleetwarden.domain.actions import ActionRequest, Kind, OutboxRecord, Source
from fleetwarden.domain.fleet import Presence
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.policy.authors import (
    RUNNING,
    Aspect,
    Author,
    Goal,
    count_goal,
    goal_of,
    override_goals,
    version_goal,
)
from fleetwarden.domain.records import Record
from fleetwarden.domain.releases.history import FailureCause, Release
from fleetwarden.domain.releases.revisions import releases_edit
from fleetwarden.ports.stores import Tx


class Authorship(Record):
    goal: Goal
    author: Author
    at: Micros


def record_author(
    tx: Tx, service: str, author: Author, goals: Collection[Goal], *, still_wanted: Collection[Goal] = ()
) -> None:
    """Record the author of these goals. They replace other goals of their aspects, except those `still_wanted`."""
    if not goals:
        return
    aspects = {goal.aspect for goal in goals}
    others = [each for each in _stored(tx, service) if each.goal not in goals]
    kept = [each for each in others if each.goal.aspect not in aspects or each.goal in still_wanted]
    new = [Authorship(goal=goal, author=author, at=tx.now()) for goal in sorted(goals, key=str)]
    _store(tx, service, [*kept, *new])


def record_rollback_author(tx: Tx, service: str, release: Release, author: Author) -> None:
    """Record who has ended a release, on its service and on each other member of its application."""
    for name in sorted({service, *members_of(tx, release)}):
        record_author(tx, name, author, [_rollback_goal(release)])


def record_recall(tx: Tx, request: ActionRequest) -> None:
    """Record a person who rolls back one member as the author of the other members' rollbacks. Part of commit 1."""
    if request.kind != Kind.ROLLBACK or not request.is_manual:
        return
    history = tx.releases.of(request.target)
    if (left := history.rolling or history.current) is not None and left.application:
        record_rollback_author(tx, request.target, left, Author.of(request))


def authors_of(tx: Tx, request: ActionRequest, implied: Sequence[ActionRequest]) -> list[Author | None]:
    """Return the authors of a controller's request and of each implied kind, in that order.

    An entry is None if that request has no author.
    """
    if request.source == Source.DEPLOY_WATCH:
        goals = [_rollback_goal_of(tx, request), *(None for _ in implied)]
    elif request.source in (Source.RECONCILER, Source.FOLLOW) and not _follows_reboot(request):
        goals = [goal_of(each) for each in (request, *implied)]
    else:
        goals = [None] * (1 + len(implied))
    stored = _stored(tx, request.target) if any(goals) else []
    authors: dict[Goal | None, Author] = {each.goal: each.author for each in stored}
    return [authors.get(goal) or authors.get(goals[0]) for goal in goals]


def goals_reached(tx: Tx, record: OutboxRecord) -> None:
    """Forget the authors of the goals that a successful action has reached. Part of commit 2.

    An action that nobody has set off also ends the older goals of its aspect, since the service has moved on.
    """
    reached = _goals_reached_by(record.request)
    if not reached or not (stored := _stored(tx, record.request.target)):
        return
    main = reached[0]
    kept = [each for each in stored if each.goal not in reached]
    if all(each.goal != main for each in stored):
        kept = [each for each in kept if each.goal.aspect is not main.aspect or each.at >= record.prepared_at]
    if kept != stored:
        _store(tx, record.request.target, kept)


def _goals_reached_by(request: ActionRequest) -> list[Goal]:
    """Return the goals that the request reaches, with the goal of its own kind first."""
    goals = [goal] if (goal := goal_of(request)) else []
    if request.kind in (Kind.START, Kind.SCALE) and (replicas := request.params.get("replicas")):
        goals += [RUNNING, count_goal(replicas)]
    if request.revision is not None and (request.kind == Kind.START or releases_edit(request)):
        goals.append(version_goal(request.revision.version))
    return goals


def _rollback_goal_of(tx: Tx, request: ActionRequest) -> Goal | None:
    """Return the goal of a rollback request, or None if its release failed by itself."""
    release = tx.releases.of(request.target).of_rollback(request.key) if request.kind == Kind.ROLLBACK else None
    if release is None or release.cause not in (FailureCause.ABORTED, FailureCause.TOGETHER):
        return None
    return _rollback_goal(release)


def _rollback_goal(release: Release) -> Goal:
    """Return the goal of rolling back this release, which the members of an application share."""
    return Goal(aspect=Aspect.ROLLBACK, value=release.application or str(release.number))


def _follows_reboot(request: ActionRequest) -> bool:
    """Whether the request starts a service after a reboot, which counts as a repair."""
    return request.direction == "up" and request.evidence.facts.get("presence") == Presence.NOT_SINCE_BOOT


def _stored(tx: Tx, service: str) -> list[Authorship]:
    stored = tx.facts.get(_fact(service))
    if isinstance(stored, dict):
        return _from_0_4_0(tx, service, stored)
    return msgspec.convert(stored or [], list[Authorship])


def _from_0_4_0(tx: Tx, service: str, stored: dict[str, object]) -> list[Authorship]:
    """Read authorship as stored by 0.4.0, which recorded only the author of the last `override set`."""
    author = msgspec.convert({key: stored[key] for key in Author.__struct_fields__}, Author)
    return [
        Authorship(goal=goal, author=author, at=override.at)
        for override in tx.service_overrides.active([service])
        if override.id == stored["override"]
        for goal in override_goals(override.replicas, override.state)
    ]


def _store(tx: Tx, service: str, authorships: Sequence[Authorship]) -> None:
    tx.facts.put(_fact(service), msgspec.to_builtins(authorships))


def _fact(service: str) -> str:
    return f"override_author:{service}"  # the name dates from when only overrides had authors
