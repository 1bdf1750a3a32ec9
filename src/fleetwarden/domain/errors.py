"""The exception hierarchy, organised by how the caller should react.

- Refused: do not repeat the request unchanged.
- Conflict: re-read and decide again.
- Retryable: the same call may succeed later.
- OutcomeUnknown: it may have happened; observe, never repeat.
- Misconfigured: an operator must change a file or setting.

Every error that crosses a layer is one of these. Adapters wrap and chain driver exceptions so that callers never depend
on them. Messages state what failed, why, and how to fix it.
"""

from collections.abc import Iterable

import msgspec


class FleetError(Exception):
    """Base class of all errors. `code` is stable and machine-readable; the optional `hint` suggests a fix."""

    code = "error"

    def __init__(self, message: str, *, code: str | None = None, hint: str = "") -> None:
        super().__init__(message)
        self.message = message
        self.hint = hint
        if code is not None:
            self.code = code

    def __str__(self) -> str:
        return f"{self.message} ({self.hint})" if self.hint else self.message


class Refused(FleetError):
    """Rejected by policy, a fence or a precondition. Retrying the same request will not help."""

    code = "refused"


class Fenced(Refused):
    """The writer's lease is no longer the newest one.  It must stop writing and start over with a new lease."""

    code = "fenced"


class NotCalled(Refused):
    """The side effect definitely did not start (missed start window, freeze). Safe to settle as failed."""

    code = "not_called"


class NotFound(Refused):
    """The named resource does not exist."""

    code = "not_found"


class Conflict(FleetError):
    """A concurrent change won. Re-read and decide again."""

    code = "conflict"


class IllegalMove(Conflict):
    """The transition is not in the lifecycle table, or the record has left the expected state."""

    code = "illegal_move"


class TargetBusy(Conflict):
    """Another record of the same target is open.  Propose again on a later pass."""

    code = "target_busy"


class OutboxConflict(Conflict):
    """The same idempotency key came with another request."""

    code = "outbox_conflict"


class StaleRevision(Conflict):
    """The expected revision is no longer the latest. Re-read and decide again on a later pass."""

    code = "stale_revision"


class Retryable(FleetError):
    """A transient failure with no side effect. The call may be retried a bounded number of times."""

    code = "retryable"


class Throttled(Retryable):
    """The server has asked for a pause."""

    def __init__(self, message: str, retry_after_s: float = 0.0) -> None:  # a copy passes only the message
        super().__init__(message)
        self.retry_after_s = retry_after_s


class StoreUnavailable(Retryable):
    """The store cannot be read or written. Must never be treated as an empty result."""

    code = "store_unavailable"


class OutcomeUnknown(FleetError):
    """An operation may or may not have taken effect. Look for evidence; never repeat it blindly."""

    code = "outcome_unknown"


class Problem(msgspec.Struct, frozen=True, order=True):
    """One finding in a file: where (file, 1-based line; 0 = the file as a whole), and why."""

    file: str
    line: int
    reason: str

    def __str__(self) -> str:
        return f"{self.file}:{self.line}  {self.reason}" if self.line else f"{self.file}  {self.reason}"


class Misconfigured(FleetError):
    """A file, a setting or an argument is wrong.  Changes nothing; names every problem found."""

    code = "misconfigured"

    def __init__(self, message: str, problems: Iterable[Problem] = (), *, hint: str = "") -> None:
        super().__init__(message, hint=hint)
        self.problems = tuple(problems)

    def __str__(self) -> str:
        return "\n".join([super().__str__(), *(f"  {problem}" for problem in self.problems)])
