"""Journal entries for votes and overrides that were refused for lack of authority."""

from collections.abc import Iterator
from contextlib import contextmanager, suppress

from fleetwarden.app.auth.identity import Caller
from fleetwarden.domain.errors import Refused, Retryable
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.ports.stores import Page, Store, Tx

TOPIC = "refusal"
REPEAT_AFTER = 3600 * SECOND  # a repeated attempt adds nothing to the ledger before then
COMPARED_MAX = 100


@contextmanager
def journaling_refusals(store: Store, caller: Caller, service: str, attempt: str) -> Iterator[None]:
    """Journal a refusal within the block, and raise it. `attempt` completes "NAME may not"."""
    try:
        yield
    except Refused as error:
        summary, code = f"{caller.person} may not {attempt}: {error.message}", error.code

        def write(tx: Tx) -> None:
            recent = tx.journal.list(
                Page(kind=TOPIC, target=service, since=tx.now() - REPEAT_AFTER, limit=COMPARED_MAX)
            )
            if all(entry.summary != summary for entry in recent):
                detail = {"code": code, "token": caller.token}
                tx.journal.write(
                    topic=TOPIC,
                    actor=caller.person,
                    subject=service,
                    severity="warning",
                    summary=summary,
                    detail=detail,
                )

        with suppress(Retryable):  # the caller needs to hear of the refusal, not of the store
            store.transact("refusal", write)
        raise
