"""The rollouts that run on one engine, as of their latest turns. The observer reads these, also without the store."""

from collections.abc import Collection

from fleetwarden.domain.lifecycles import CompanionState
from fleetwarden.domain.rollout_state import Rollout


class RunningRollouts:
    """Rollouts are known by the keys of their actions. Any thread may call its methods."""

    def __init__(self) -> None:
        self._stored: dict[str, Rollout] = {}

    def __contains__(self, key: str) -> bool:
        return key in self._stored

    def track(self, key: str, rollout: Rollout) -> None:
        self._stored[key] = rollout

    def keep(self, running: Collection[str]) -> None:
        for key in [each for each in list(self._stored) if each not in running]:
            self._stored.pop(key, None)

    def has_paused(self, container_id: str) -> bool:
        """Whether a rollout has stopped this container as its companion, and will start it again."""
        pausing = (each for each in list(self._stored.values()) if each.companions is not CompanionState.RUNNING)
        found = (each.containers.get(container_id) for each in pausing)
        return any(each is not None and each.is_companion for each in found)
