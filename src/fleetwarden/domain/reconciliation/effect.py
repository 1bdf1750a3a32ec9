"""The effect of a request beyond its kind and parameters: what stops, whose data is replaced, and what ends. Pure.

The gate stores it in the request's evidence. Every dialog, approval and message shows that record, and a confirmation
or a grant covers no more than the record that was shown.
"""

from collections.abc import Iterable, Mapping

import msgspec
from msgspec.structs import replace

from fleetwarden.domain.actions import IMPACT, ActionRequest, Kind
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.protection.record import Companion, Protection
from fleetwarden.domain.reconciliation.impact import COMPANIONS, COPIES, MAY_STOP, target_of
from fleetwarden.domain.records import Record
from fleetwarden.domain.releases.applications import application_of
from fleetwarden.domain.releases.history import History, Release
from fleetwarden.domain.releases.rollback_decision import changed_servers
from fleetwarden.domain.releases.versions import SNAPSHOT
from fleetwarden.domain.rollouts.reservations import selector_of
from fleetwarden.domain.sentences import listed

FACT = "effect"


class Effect(Record, omit_defaults=True):
    """What a request will do. Unless a comment says otherwise, a field lists services."""

    moves: tuple[str, ...] = ()  # they get another version
    stops: tuple[str, ...] = ()  # all their replicas stop for a copy or a restore
    may_stop: tuple[str, ...] = ()  # they stop too if the deploy's examination finds a database among them
    restores: tuple[str, ...] = ()  # their data is replaced, and the present data is kept as a copy
    snapshots: tuple[str, ...] = ()  # the ids of the copies that replace it
    copied_at: Micros = 0  # the time of that data, if a release has taken those copies
    unrestored: tuple[str, ...] = ()  # the places that those copies lack
    changed_servers: tuple[str, ...] = ()  # they now have another image than at the time of those copies
    updated_since: tuple[str, ...] = ()  # they use that data, and keep a version from after those copies
    ends_override_of: str = ""  # another person, whose override the request replaces
    overrules: tuple[str, ...] = ()  # the other people who have skipped this version, or paused the updates
    failed_at: Micros = 0  # when the requested version last failed on this service

    def beyond(self, shown: Effect) -> str:
        """Say what this effect does that the shown one does not, or return ""."""
        stops = [each for each in self.stops if each not in (*shown.stops, *shown.may_stop)]
        moves = [each for each in self.moves if each not in shown.moves]
        restores = [each for each in self.restores if each not in shown.restores]
        is_other_copy = not restores and not set(self.snapshots) <= set(shown.snapshots)
        is_other_override = self.ends_override_of not in ("", shown.ends_override_of)
        overruled = [each for each in self.overrules if each not in shown.overrules]
        clauses = (
            f"stop {listed(stops)}" if stops else "",
            f"change the version of {listed(moves)}" if moves else "",
            f"replace the data of {listed(restores)}" if restores else "",
            "restore another copy" if is_other_copy else "",
            f"replace the override of {self.ends_override_of}" if is_other_override else "",
            f"overrule the skip or pause by {listed(overruled)}" if overruled else "",
        )
        more = [each for each in clauses if each]
        return f"it would now also {', and '.join(more)}" if more else ""


def effect_in(request: ActionRequest) -> Effect | None:
    """Return the effect that the gate has stored with the request, if it has one."""
    stored = request.evidence.facts.get(FACT)
    return None if stored is None else msgspec.convert(stored, Effect)


def with_effect(request: ActionRequest, effect: Effect) -> ActionRequest:
    return request.with_fact(FACT, msgspec.json.decode(msgspec.json.encode(effect)))


def of_rollout(request: ActionRequest, histories: Mapping[str, History]) -> Effect:
    """Return the effect of a deploy or a rollback. `histories` are those of its application's members."""
    application, impact = application_of(request), request.evidence.facts.get(IMPACT, {})
    members = (request.target,) if application is None else application.names
    companions = msgspec.convert(impact.get(COMPANIONS, ()), tuple[Companion, ...])
    stopped = [*members, *(each.name for each in companions)]
    effect = Effect(moves=_names(members), failed_at=_failed_at(request, histories.get(request.target)))
    effect = replace(effect, may_stop=_names(impact.get(MAY_STOP, ())))
    if request.kind == Kind.DEPLOY:
        found_earlier = _stopped_by_last_deploys(histories.values()).difference(stopped)
        effect = replace(effect, may_stop=_names([*effect.may_stop, *found_earlier]))
    stops_together = application is not None and bool(application.stops_for_s)
    if request.kind == Kind.ROLLBACK and (SNAPSHOT in request.params or stops_together):
        return _with_restore(replace(effect, stops=_names(stopped)), request, histories, companions)
    if application is not None and request.kind == Kind.DEPLOY:
        stopped += [name for member in application.members for name in member.companions]
        return replace(effect, stops=_names(stopped)) if stops_together else effect
    own = (request.target, *(each.name for each in companions))
    return replace(effect, stops=_names(own)) if impact.get(COPIES) else effect


def _stopped_by_last_deploys(histories: Iterable[History]) -> set[str]:
    """Return the companions of each service's last deploy. They include servers that only a connection reveals."""
    names = set[str]()
    for history in histories:
        records = (each.protection for each in history.releases if each.is_deploy and each.protection is not None)
        names.update(each.name for each in next(records, Protection()).companions)
    return names


def _with_restore(
    effect: Effect, request: ActionRequest, histories: Mapping[str, History], present: Iterable[Companion]
) -> Effect:
    named = str(request.params.get(SNAPSHOT, ""))
    found = {name: _copied_by(history, request) for name, history in histories.items()}
    copied = {name: release for name, release in found.items() if release is not None}
    records = {name: release.protection or Protection() for name, release in copied.items()}
    companions = [each for record in records.values() for each in record.companions]
    owners = [name for name, release in copied.items() if release.snapshot or records[name].own_paths]
    owners += [request.target] if named else []
    servers = [each.name for each in (companions if copied else present) if each.is_server]
    return replace(
        effect,
        stops=_names([*effect.stops, *(each.name for each in companions)]),
        restores=_names([*owners, *servers]),
        snapshots=_names([named, *(release.snapshot for release in copied.values())]),
        copied_at=min((release.stopped_at for release in copied.values() if release.stopped_at), default=0),
        unrestored=_names(gap.name for release in copied.values() for gap in release.gaps),
        changed_servers=_names(each.name for each in changed_servers(companions, present)),
    )


def with_later_updates(effect: Effect, request: ActionRequest, histories: Iterable[History]) -> Effect:
    """Add the other services whose database server the request restores, and that were updated since its copy."""

    def is_later(release: Release) -> bool:
        companions = release.protection.companions if release.protection else ()
        uses_data = any(each.is_server and selector_of(request) in each.selectors for each in companions)
        return uses_data and release.runs and release.is_deploy and release.stopped_at > effect.copied_at

    others = (each for each in histories if each.service not in effect.moves)
    return replace(effect, updated_since=_names(each.service for each in others if any(map(is_later, each.releases))))


def _copied_by(history: History, request: ActionRequest) -> Release | None:
    """Return the member's release whose copy the rollback restores. A copy that a person has taken has none."""
    if history.service == request.target and (named := request.params.get(SNAPSHOT)):
        return next((each for each in history.releases if each.snapshot == named and each.is_deploy), None)
    application = application_of(request)
    parts = (each for each in history.releases if application and each.application == application.id)
    part = next((each for each in parts if each.is_deploy), None)
    return None if part is None else history.copied_before(part)


def _failed_at(request: ActionRequest, history: History | None) -> Micros:
    judged = () if history is None else history.candidates()
    release = next((each for each in judged if each.revision.matches(target_of(request))), None)
    return release.failure.at if release is not None and release.failure and release.has_failed else 0


def _names(names: Iterable[str]) -> tuple[str, ...]:
    return tuple(sorted(set(names) - {""}))
