"""Builds an actuator call's outcome, including every side effect that was started.

`partial` means that some changes were made and some failed. Any other refusal code means that nothing changed. Unknown
means that signals were sent but their effect was not observed.
"""

from collections.abc import Iterable

from fleetwarden.adapters.substrates.process.termination import Termination
from fleetwarden.domain.actions import Outcome
from fleetwarden.domain.errors import FleetError, NotCalled
from fleetwarden.domain.identifiers import JsonValue

DEADLINE = "deadline"  # code for a step skipped at the deadline


class OutcomeBuilder:
    """Collects what one call does to `service`."""

    def __init__(self, service: str) -> None:
        self._service = service
        self._started: dict[int, int] = {}
        self._version = ""
        self._ended: list[int] = []
        self._killed: list[int] = []
        self._removed: list[int] = []
        self._remaining: list[int] = []
        self._notes: list[str] = []
        self._failures: list[tuple[str, str]] = []

    @property
    def failed(self) -> bool:
        """Whether any step failed or any process survived termination."""
        return bool(self._failures or self._remaining)

    @property
    def started(self) -> bool:
        """Whether any process was spawned."""
        return bool(self._started)

    def start(self, index: int, pid: int, version: str = "") -> None:
        """Record a spawned process."""
        self._started[index] = pid
        self._version = version

    def end(self, ending: Termination) -> None:
        """Record a termination attempt."""
        self._ended += [pid for pid in ending.signalled if pid not in ending.remaining]
        self._killed += [pid for pid in ending.killed if pid not in ending.remaining]
        if ending.complete:
            return
        pids = _listed(ending.remaining)
        if ending.signalled:
            self._remaining += ending.remaining
        elif ending.trouble:
            self._failures.append(("not_permitted", ending.trouble))
        else:
            self._failures.append((DEADLINE, f"the deadline passed before pid {pids} could be ended"))

    def remove(self, indices: Iterable[int]) -> None:
        """Record removed slots."""
        self._removed += indices

    def note(self, text: str) -> None:
        """Add an informational note."""
        self._notes.append(text)

    def fail(self, error: FleetError) -> None:
        """Record a failed step."""
        self._failures.append((error.code, str(error)))

    def late(self, what: str) -> None:
        """Record a step that was skipped because the deadline had passed."""
        self._failures.append((DEADLINE, f"{what}: the deadline had passed"))

    def outcome(self, done: str) -> Outcome:
        """Build the outcome. `done` is the message for full success.

        Raises NotCalled if the deadline passed before anything was started.
        """
        changed = bool(self._started or self._ended or self._removed or self._remaining)
        if self._failures and not changed and all(code == DEADLINE for code, _ in self._failures):
            raise NotCalled("; ".join(reason for _, reason in self._failures))
        parts = [done] if not self.failed else []
        parts += [reason for _, reason in self._failures]
        if self._remaining:
            parts.append(f"pid {_listed(self._remaining)} was signalled and had not ended when the time was up")
        parts += self._describe_effects() + self._notes
        detail = "; ".join(parts)
        if self._remaining:
            return Outcome(
                ok=False, unknown_outcome=True, code="still_ending", detail=detail, evidence=self._evidence()
            )
        if self._failures:
            code = "partial" if changed else self._failures[0][0]
            return Outcome(ok=False, code=code, detail=detail, evidence=self._evidence())
        return Outcome(ok=True, detail=detail, evidence=self._evidence())

    def _describe_effects(self) -> list[str]:
        effects = []
        if self._ended:
            killed = f" ({_listed(self._killed)} needed SIGKILL)" if self._killed else ""
            effects.append(f"ended pid {_listed(self._ended)}{killed}")
        if self._started:
            pairs = (f"{self._service}#{index} (pid {pid})" for index, pid in sorted(self._started.items()))
            effects.append(f"started {', '.join(pairs)}")
        return effects

    def _evidence(self) -> dict[str, JsonValue]:
        found: dict[str, JsonValue] = {
            "started": {str(index): pid for index, pid in sorted(self._started.items())},
            "ended": sorted(self._ended),
            "killed": sorted(self._killed),
            "removed": sorted(self._removed),
            "remaining": sorted(self._remaining),
            "failures": [code for code, _ in self._failures],
            "version": self._version,
        }
        return {name: value for name, value in found.items() if value}


def _listed(pids: tuple[int, ...] | list[int]) -> str:
    return ", ".join(str(pid) for pid in sorted(pids))
