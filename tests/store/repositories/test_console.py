"""Console sessions and chart segments."""

from msgspec.structs import replace

from fleetwarden.domain.identifiers import SECOND
from fleetwarden.ports.console import ChartSegment, ConsoleSession, Flash


def test_sessions_are_replaced_in_place_and_the_oldest_is_evicted(store):
    def run(tx):
        made = [ConsoleSession(digest=f"d{n}", token_digest="t", ends_at=tx.now() + n * SECOND) for n in (1, 2, 3)]
        for session in made:
            tx.console_sessions.add(session, keep=2)
        for session in made:
            tx.console_sessions.update(replace(session, flash=Flash(text="done", good=True, until=1)))
        tx.console_sessions.delete("d3")
        return [tx.console_sessions.get(session.digest) for session in made]

    assert [session and session.flash.text for session in store.transact("sessions", run)] == [None, "done", None]


def test_a_session_whose_end_was_moved_to_the_past_is_not_active(store):
    def run(tx):
        made = [ConsoleSession(digest=f"d{n}", token_digest="t", ends_at=tx.now() + 60 * SECOND) for n in (1, 2)]
        for session in made:
            tx.console_sessions.add(session, keep=2)
        tx.console_sessions.update(replace(made[0], ends_at=1))
        return [session.digest for session in tx.console_sessions.active()]

    assert store.transact("sessions", run) == ["d2"]


def test_a_segment_is_never_overwritten_and_old_ones_are_pruned(store):
    def run(tx):
        for starts_at, value in ((1, 1), (5, 2), (5, 3), (9, None)):
            tx.charts.add(ChartSegment(service="web", starts_at=starts_at, series={"ready": [(0.5, value)]}))
        return tx.charts.prune(5), [segment.series["ready"] for segment in tx.charts.of("web", 0)]

    assert store.transact("charts", run) == (1, [[(0.5, 2)], [(0.5, None)]])
