"""The report of a failing history: seed, violations, last steps and the command to replay it."""

import structlog

from tests.histories.protocol.history import Verdict

__all__ = ["quiet", "told"]

SHOWN = 60


def quiet() -> None:
    """Silence the product's log; a history keeps its own journal."""
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(50))


def told(verdict: Verdict) -> str:
    """Format a failing history."""
    return "\n".join(
        [
            f"seed {verdict.seed} ({verdict.figures['steps']} steps):",
            *(f"  {finding}" for finding in verdict.findings),
            f"its last {min(SHOWN, len(verdict.lines))} lines:",
            *verdict.lines[-SHOWN:],
            f"again, in full: python -m tests.histories.protocol --seed {verdict.seed}",
        ]
    )
