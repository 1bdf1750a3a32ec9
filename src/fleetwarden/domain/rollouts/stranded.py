"""Describe the services that stay stopped for a snapshot while their rollouts cannot go on. Pure."""

from collections.abc import Collection

from fleetwarden.domain.actions import OutboxRecord
from fleetwarden.domain.lifecycles import DataState
from fleetwarden.domain.releases.applications import application_of
from fleetwarden.domain.rollout_state import Rollout, Stage
from fleetwarden.domain.rollouts.stops import companions_of

_UNTOUCHED_BY_RELEASE = (DataState.UNCHANGED, DataState.COPIED, DataState.RESUMED)


def stranded_services(records: Collection[OutboxRecord]) -> list[str]:
    """Return a sentence for each stopped service, with the command that starts it or a warning not to.

    The members of an application share their data, so none may start once any of them has touched the data.
    """
    rollouts = [(each, each.rollout) for each in records if each.rollout is not None]
    touched = {_data_owner(record) for record, rollout in rollouts if _may_have_touched_data(rollout)}
    sentences = []
    for record, rollout in rollouts:
        name, replicas = record.request.target, [each for each in rollout.stopped if each not in rollout.replaced]
        if replicas and _data_owner(record) in touched:
            sentences.append(f"{name} may be stopped. Do not start it: its data may be half restored or migrated")
        elif replicas:
            companions = (each.name for each in companions_of(rollout).values() if each.was_running)
            containers = " ".join([*companions, *replicas])
            sentences.append(f"{name} is stopped for a snapshot. To start it, run `docker start {containers}`")
    return sorted(sentences)


def _data_owner(record: OutboxRecord) -> object:
    application = application_of(record.request)
    return record.key if application is None else application.id


def _may_have_touched_data(rollout: Rollout) -> bool:
    if rollout.jobs or rollout.replacing:
        return True
    if rollout.release:
        return rollout.data not in _UNTOUCHED_BY_RELEASE
    is_past_copy = bool(rollout.stopped) and rollout.stage in (Stage.JOBS, Stage.REPLACE)  # another member restores
    return rollout.is_one_way or is_past_copy
