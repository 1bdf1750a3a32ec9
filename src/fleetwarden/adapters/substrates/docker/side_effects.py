"""The side effects of each kind of action on containers, for its impact."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

from fleetwarden.adapters.substrates.docker.replicas import Replica
from fleetwarden.adapters.substrates.docker.spec import DockerSpec
from fleetwarden.domain.actions import Kind

__all__ = ["side_effects"]

_LOST = "files outside volumes are lost"
_ROLLBACK = (_LOST, "only the image is restored")
_CONTAINER: Mapping[str, tuple[str, ...]] = {Kind.DEPLOY: (_LOST,), Kind.ROLLBACK: _ROLLBACK}
_COMPOSE: Mapping[str, tuple[str, ...]] = {
    Kind.DEPLOY: (_LOST, "docker compose up returns to the image in its file"),
    Kind.ROLLBACK: _ROLLBACK,
    Kind.SCALE: ("the removed containers' files outside volumes are lost",),
}


def side_effects(
    spec: DockerSpec, replicas: Sequence[Replica], followers: Collection[str]
) -> Mapping[str, tuple[str, ...]]:
    effects = _CONTAINER if spec.container else _COMPOSE
    notes = ["the job runs again"] if any(replica.job for replica in replicas) else []
    if followers:
        more = f" and {len(followers) - 5} more" if len(followers) > 5 else ""
        notes.append(f"{', '.join(sorted(followers)[:5])}{more} must restart afterwards")
    kinds = (Kind.RESTART, Kind.START, Kind.DEPLOY, Kind.ROLLBACK) if notes else ()
    return {**effects, **{kind: (*effects.get(kind, ()), *notes) for kind in kinds}} if notes else effects
