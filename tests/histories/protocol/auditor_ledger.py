"""Check the ledger of every second history with the offline verifier.

Despite crashes and rollbacks, exactly the ledger's rows are entered, each with the digest of its content, and each
approval's state matches its last event.
"""

from pathlib import Path

from fleetwarden.ledger_verifier import Verifier, of_sqlite

__all__ = ["ledger_findings"]


def ledger_findings(database: Path) -> list[str]:
    """The violations found, if any."""
    verifier = Verifier()
    for item in of_sqlite(database):
        verifier.take(item)
    return [f"the ledger: {entry}" for entry in verifier.end().told]
