"""Probing a deploy watch on every service once.  The baseline observes the same services without watches."""

from pathlib import Path

import pytest

from benchmarks.fleets import at_rest, cpu_s, report
from fleetwarden.controllers.state.watch_start import GRACE_S, open_watch
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.domain.watches.watch import WatchStatus
from fleetwarden.ports.stores import Page, Tx
from fleetwarden.ports.watches import WatchDraft

AT_ONCE = 500
POLL_S = 15
WINDOW_S = 300
ROUNDS = 3


def opened(tx: Tx, names: list[str]) -> None:
    now = tx.now()
    for name in names:
        draft = WatchDraft(
            service=name,
            action_seq=None,
            kind="restart_service",
            source="reconciler",
            grace_until=now + int(GRACE_S * SECOND),
            deadline=now + WINDOW_S * SECOND,
            poll=POLL_S * SECOND,
        )
        open_watch(tx, draft, None)


@pytest.mark.parametrize("size", [1_000, 10_000])
def test_a_round_of_probes(figures, tmp_path: Path, size: int) -> None:
    with at_rest(tmp_path, size) as bench:
        names = list(bench.files.current().fleet.services)
        services = list(bench.files.current().fleet.services.values())
        bench.observations.observe(services)
        for first in range(0, size, AT_ONCE):
            bench.store.transact("open", lambda tx, at=first: opened(tx, names[at : at + AT_ONCE]))

        def run() -> None:
            bench.clock.advance(POLL_S + 0.001)
            assert bench.watch() == size

        run()  # the first probes store their results
        ours_s, baseline_s = cpu_s(run, ROUNDS), cpu_s(lambda: bench.observations.observe(services), ROUNDS)
        [one] = bench.store.read(lambda tx: tx.watches.list(Page(target="s0")))
        assert (one.status, one.made) == (WatchStatus.RUNNING, ROUNDS + 1)
    report(figures, "Probing all watches once", size, ours_s, "observation alone", baseline_s)
