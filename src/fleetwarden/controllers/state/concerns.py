"""Open and close concerns in the caller's transaction, each with the notice that is due. No change costs no write."""

from collections.abc import Callable, Iterable

from msgspec.structs import replace

from fleetwarden.domain.concerns import Concern, Topic, closing, opening, transition
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.reasons import Reason
from fleetwarden.ports.stores import Store, Tx

CLOSED_KEPT: Micros = 90 * 86_400 * SECOND


def report(tx: Tx, found: Concern) -> bool:
    """Store what a loop has found, announce it if it is news, and return whether it was."""
    stored = tx.concerns.get(found.topic, found.name)
    concern, is_news = transition(stored, found, tx.now())
    if concern != stored:
        tx.concerns.put(concern)
    if is_news:
        tx.journal.notify(opening(concern))
    return is_news


def close(tx: Tx, topic: Topic, name: str, how: Reason | None = None, *, actor: str = "") -> None:
    """End a concern if it is open, and resolve its alert."""
    stored = tx.concerns.get(topic, name)
    if stored is None or not stored.is_open:
        return
    if stored.rule.ended is None:
        tx.concerns.put(replace(stored, is_open=False, since=tx.now()))
        tx.concerns.prune(tx.now() - CLOSED_KEPT)
    else:
        tx.concerns.forget(topic, name)
    if notice := closing(stored, how, actor):
        tx.journal.notify(notice)


class ConcernTracker:
    """Keeps some topics in line with the findings of a loop. A pass that finds no change does not touch the store."""

    def __init__(self, store: Store, topics: Iterable[Topic]) -> None:
        self._store = store
        self._topics = tuple(topics)
        self._open: dict[str, Concern] | None = None  # by key, as last found; None until read

    def update(self, found: Iterable[Concern], has_judged: Callable[[Concern], bool]) -> None:
        """Report what is found, and close the other concerns that this pass `has_judged`. Raises StoreUnavailable."""
        if self._open is None:
            stored = self._store.read(lambda tx: tx.concerns.open(*self._topics))
            self._open = {each.key: each for each in stored}
        current = {each.key: each for each in found}
        changed = [each for key, each in current.items() if each != self._open.get(key)]
        ended = [each for key, each in self._open.items() if key not in current and has_judged(each)]

        def write(tx: Tx) -> None:
            tx.lock_admission(exclusive=True)  # several planes may find the same
            for concern in changed:
                report(tx, concern)
            for concern in ended:
                close(tx, concern.topic, concern.name)

        if changed or ended:
            self._store.transact("concerns", write)
            self._open |= current
            for concern in ended:
                del self._open[concern.key]
