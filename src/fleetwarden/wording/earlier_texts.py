"""Hide the output that releases up to 0.5.0 wrote into their sentences.

The ledger is never rewritten, so a message can still quote such a sentence: the reason of a request that was made
before the upgrade, or a notice that was not yet delivered.
"""

from fleetwarden.domain.secrets.redaction import MASK

_LABELS = ("last output: ", "health check failed: ")


def masked(text: str) -> str:
    """Return the text up to where it quotes a program. Output can contain anything, so its end cannot be recognised."""
    for label in _LABELS:
        before, found, _ = text.partition(label)
        text = f"{before}{label}{MASK}" if found else text
    return text
