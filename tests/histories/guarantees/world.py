"""The interface of a world: one story's fleet under a plane, beside a twin of that fleet without one."""

from dataclasses import dataclass
from typing import Protocol


@dataclass(frozen=True)
class Build:
    """A version of a service. `behaviour` is one of `story.BUILDS`, or "moves"."""

    number: int = 1
    behaviour: str = "good"
    schema: int = 0

    @property
    def tag(self):
        return f"{self.number}-{self.behaviour}-{self.schema}"

    @classmethod
    def of(cls, tag):
        number, behaviour, schema = tag.split("-")
        return cls(int(number), behaviour, int(schema))


@dataclass(frozen=True)
class Run:
    """A live replica. `ready` is the platform's verdict where it has a health check, and else whether it responds."""

    build: Build
    started_at: float
    ready: bool


@dataclass(frozen=True)
class Interruption:
    """The plane ended a run. `phase` is serving, saving, starting (it would have served) or failed (it would not)."""

    at: float
    service: str
    phase: str
    build: Build
    started_at: float
    crashes: int = 0  # of its build within the last 10 s, in runs that may be too brief for a sample


class World(Protocol):
    """It begins with every service ready on `Build()` and seen by the plane. Times are seconds since the epoch."""

    slack_s: float  # how late its own measurements can be
    killed_at: float  # when a plane was last killed and replaced at once, or 0
    messages: list[tuple[float, dict]]  # as a webhook for every notice receives them
    interruptions: list[Interruption]
    requests: dict[str, list[tuple[float, int]]]  # times and statuses; only with monitoring or a shape that listens
    twin: object  # its `up(shape, build)` releases with the platform's tool

    def now(self) -> float: ...

    def advance(self, until: float) -> None:
        """Let some time pass, at most until then."""

    def begin(self, event, build: Build | None) -> None:
        """Stage an event on both fleets. `build` is that of a release or a revert."""

    def end(self, event) -> None: ...

    def tagged(self, shape) -> Build | None:
        """The build under its followed tag on the engine, where that is known."""

    def runs(self, service: str, *, twin: bool = False) -> list[Run]: ...

    def jobs(self) -> list[Build]:
        """The build of each run of a migration job. Only for a story that has one."""

    def installed(self, service: str) -> list[Build]:
        """The builds that `docker compose start` would run. Only in a simulated world."""

    def copies(self, service: str) -> list[tuple[Build, int]]:
        """For each stored snapshot, the build that its restore starts and its schema. Only for a story with one."""

    def lost_writes(self, service: str) -> list[tuple[float, Build]]:
        """The acknowledged writes that are in no listed copy and not live, and that no person has removed.

        Each has its time, and the build that took it. Only for a service with a snapshot.
        """

    def refused_link(self, incident: str) -> str:
        """The error that the console's first step leads to, or "". Only in a simulated world."""

    def get(self, path: str) -> dict:
        """GET below /api/fleet."""

    def command(self, *words: str) -> tuple[int, str]:
        """Run the CLI as an administrator, and return its exit code and output."""
