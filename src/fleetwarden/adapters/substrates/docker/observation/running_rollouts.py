"""The rollouts that run on one engine, as of their latest turns.

The observer reads them, also without the store. A change of one of their containers wakes them, so none has to poll.
"""

from collections.abc import Callable, Collection, Mapping
from typing import NamedTuple

from fleetwarden.adapters.substrates.docker import labels
from fleetwarden.adapters.substrates.docker.spec import DockerSpec
from fleetwarden.domain.lifecycles import CompanionState
from fleetwarden.domain.rollout_state import Rollout


class _Running(NamedTuple):
    spec: DockerSpec
    rollout: Rollout
    wake: Callable[[], None] | None


class RunningRollouts:
    """Rollouts are known by the keys of their actions. Any thread may call its methods."""

    def __init__(self) -> None:
        self._running: dict[str, _Running] = {}

    def __contains__(self, key: str) -> bool:
        return key in self._running

    def track(self, key: str, spec: DockerSpec, rollout: Rollout, wake: Callable[[], None] | None) -> None:
        self._running[key] = _Running(spec, rollout, wake)

    def keep(self, running: Collection[str]) -> None:
        for key in [each for each in list(self._running) if each not in running]:
            self._running.pop(key, None)

    def spec_of(self, selector: str) -> DockerSpec | None:
        """Return the workload with this selector, if it has a rollout."""
        return next((each.spec for each in list(self._running.values()) if each.spec.selector == selector), None)

    def pausing(self, container_id: str) -> Rollout | None:
        """Return the rollout that has stopped this container as its companion, and will start it again."""
        for _, rollout, _ in list(self._running.values()):
            known = rollout.containers.get(container_id)
            if known is not None and known.is_companion and rollout.companions is not CompanionState.RUNNING:
                return rollout
        return None

    def wake(self, key: str) -> None:
        if (running := self._running.get(key)) is not None and running.wake is not None:
            running.wake()

    def wake_for(self, name: str, marks: Mapping[str, str]) -> None:
        """Wake the rollouts that have created a container with this name and these labels, or that replace it."""
        selectors = {spec.selector for spec in labels.specs_of(name, marks)}
        for key, running in list(self._running.items()):
            if key == marks.get(labels.ACTION) or running.spec.selector in selectors:
                self.wake(key)
