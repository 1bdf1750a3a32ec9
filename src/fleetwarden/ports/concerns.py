"""The port for stored concerns. `controllers.state.concerns` writes them, together with their notices."""

from collections.abc import Sequence
from typing import Protocol

from fleetwarden.domain.concerns import Concern, Topic
from fleetwarden.domain.identifiers import Micros


class Concerns(Protocol):
    """One row for each topic and name."""

    def get(self, topic: Topic, name: str) -> Concern | None:
        """Return the concern, open or closed."""

    def open(self, *topics: Topic) -> Sequence[Concern]:
        """Return the open concerns of these topics, or of all, oldest first."""

    def put(self, concern: Concern) -> None:
        """Insert or replace it."""

    def forget(self, topic: Topic, name: str) -> None:
        """Delete the concern, if there is one."""

    def prune(self, before: Micros) -> None:
        """Delete the concerns that were closed before this time."""
