"""Retention: archives old sealed ledger ranges to files, then deletes the rows that nothing needs.

A file is durable before the store records it, and only recorded ranges are deleted, so a crash at any point loses
nothing. Work is done in short transactions, and a pass that reaches its limit asks for another.
"""

from collections.abc import Iterator
from functools import partial

import structlog

from fleetwarden.controllers.runtime.wakeups import Wakeups
from fleetwarden.controllers.state.sealed_ranges import sealed_page
from fleetwarden.domain.actions import LeaseFence
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.ledger import Seal
from fleetwarden.domain.policy.parser import read_override
from fleetwarden.domain.reconciliation.backoff import SPAN
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.ledger import LedgerItem
from fleetwarden.ports.retention import LedgerArchive
from fleetwarden.ports.stores import Store, Tx

log = structlog.get_logger(__name__)
CADENCE = "retention"
DAY: Micros = 86_400 * SECOND
FILE_ENTRIES_MAX = 100_000
PAGE = 500  # rows per transaction
PAGES_MAX = 100  # per pass


class RetentionController:
    """Keeps rows for `kept`, or for as long as a budget or a backoff can read them."""

    def __init__(
        self, store: Store, configuration: ConfigurationSource, archive: LedgerArchive, wakes: Wakeups, *, kept: Micros
    ) -> None:
        self._store = store
        self._configuration = configuration
        self._archive = archive
        self._wakes = wakes
        self._kept = kept

    def run(self, fence: LeaseFence | None) -> int:
        """Return the number of rows deleted. Raises Fenced, StoreUnavailable or, for a bad override, Misconfigured."""
        before = self._store.read(self._cutoff)
        previous, last = self._store.read(partial(_next_archive_range, before=before))
        if last is not None:
            self._archive.write(previous, last, self._items(0 if previous is None else previous.last, last.last))
            self._store.transact("archive", partial(_mark, fence=fence, seal=last))
            log.info("ledger archived", seal=last.number, digest=last.digest)
        deleted = self._prune(before, fence)
        if last is not None or deleted >= PAGE * PAGES_MAX:
            self._wakes.wake(CADENCE)
        return deleted

    def _cutoff(self, tx: Tx) -> Micros:
        """Return the start of the oldest day to keep. Using whole days gives one archive file a day."""
        policy = self._configuration.current().policy
        overrides = (read_override(override.id, override.rule, active=True) for override in tx.overrides.all())
        rules = [rule for rule in (policy.defaults, *policy.rules, *overrides) if rule is not None]
        windows = [limit.window_s for rule in rules for limit in (rule.rate_limit, rule.blast_radius) if limit]
        return (tx.now() - max(self._kept, SPAN, int(max(windows) * SECOND))) // DAY * DAY

    def _items(self, after: int, upto: int) -> Iterator[LedgerItem]:
        while after < upto:
            items, after = self._store.read(partial(sealed_page, after=after, sealed_to=upto, size=PAGE))
            yield from items

    def _prune(self, before: Micros, fence: LeaseFence | None) -> int:
        deleted = 0
        for table in self._store.read(lambda tx: tx.retention.tables()):
            after = 0
            while deleted < PAGE * PAGES_MAX:
                ids = self._store.read(partial(_expired, table=table, before=before, after=after))
                if ids:
                    delete = partial(_delete, fence=fence, table=table, before=before, ids=ids)
                    deleted += self._store.transact("prune", delete)
                if len(ids) < PAGE:
                    break
                after = ids[-1]
        while deleted < PAGE * PAGES_MAX:
            swept = self._store.transact("prune", partial(_sweep, fence=fence, before=before))
            deleted += swept
            if swept < PAGE:
                break
        return deleted


def _next_archive_range(tx: Tx, before: Micros) -> tuple[Seal | None, Seal | None]:
    """Return the last archived seal, and the last seal of the next archive file if a file is due."""
    previous, tip = tx.retention.archived(), tx.ledger.tip()
    after = 0 if previous is None else previous.last
    recent = tx.retention.first_seal_since(after, before)
    upto = recent.first - 1 if recent is not None else 0 if tip is None else tip.last
    seals = tx.ledger.seals(after, min(upto, after + FILE_ENTRIES_MAX))
    return previous, seals[-1] if seals else None


def _mark(tx: Tx, fence: LeaseFence | None, seal: Seal) -> None:
    if fence is not None:
        tx.leases.check(fence)
    tx.retention.mark_archived(seal)


def _expired(tx: Tx, table: str, before: Micros, after: int) -> list[int]:
    return list(tx.retention.expired(table, before, after=after, limit=PAGE))


def _sweep(tx: Tx, fence: LeaseFence | None, before: Micros) -> int:
    tx.lock_admission(exclusive=True)
    if fence is not None:
        tx.leases.check(fence)
    return tx.retention.sweep(before, limit=PAGE)


def _delete(tx: Tx, fence: LeaseFence | None, table: str, before: Micros, ids: list[int]) -> int:
    if fence is not None:
        tx.leases.check(fence)
    return tx.retention.delete(table, before, ids)
