"""Grouping of notices into messages, and their due times."""

import msgspec
import pytest

from fleetwarden.domain.identifiers import SECOND
from fleetwarden.domain.messages.grouping import (
    LINES_MAX,
    PER_WINDOW_MAX,
    WINDOW,
    Delivery,
    Fields,
    RoutedNotice,
    fold,
    retry_after,
)
from fleetwarden.wording.layout import message_of

NOW = 1_000_000 * SECOND


def told(entry: int, subject: str = "web", severity: str = "error", kind: str = "gate", text: str = "") -> RoutedNotice:
    summary = text or f"{subject} news"
    return RoutedNotice(entry=entry, at=NOW + entry, severity=severity, subject=subject, kind=kind, summary=summary)


def numbered(rows: list[Delivery], first: int = 1) -> list[Delivery]:
    return [msgspec.structs.replace(row, seq=place) for place, row in enumerate(rows, first)]


def test_the_same_kind_about_the_same_subject_is_one_message_with_a_count() -> None:
    news = [told(1), told(2), told(3, text="another sentence"), told(4, subject="api"), told(5, kind="worker")]
    web, api, worker = fold("oncall", [], news, NOW)
    assert (web.count, web.first_entry, web.last_entry, web.not_before) == (3, 1, 3, NOW + WINDOW)
    assert [(line.summary, line.count) for line in web.lines] == [("web news", 2), ("another sentence", 1)]
    assert (api.subject, api.count, worker.kind) == ("api", 1, "worker")


def test_a_group_leads_with_its_most_severe_notice_also_when_it_is_full() -> None:
    news = [told(entry, severity="info", text=f"step {entry}") for entry in range(LINES_MAX)]
    [group] = fold("oncall", [], [*news, told(20, text="it failed"), told(21, severity="warning", text="late")], NOW)
    assert (group.severity, group.count, len(group.lines)) == ("error", LINES_MAX + 2, LINES_MAX)
    assert [line.summary for line in group.lines[:2]] == ["it failed", "step 0"]


def test_the_title_of_an_actions_progress_is_its_latest_state():
    steps = [told(1, severity="info", text="web: it goes ahead"), told(2, severity="info", text="web: it is done")]
    [group] = fold("oncall", [], [msgspec.structs.replace(each, fields=Fields(kind="action")) for each in steps], NOW)
    assert message_of(group, "plane").title == "[info] web: it is done (and 1 more)"


def test_what_waits_is_joined_and_what_was_tried_is_left_as_it_is() -> None:
    [first] = numbered(fold("oncall", [], [told(1)], NOW))
    [joined] = fold("oncall", [first], [told(2, severity="error")], NOW + SECOND)
    assert (joined.seq, joined.count, joined.not_before) == (1, 2, first.not_before)
    tried = msgspec.structs.replace(first, attempts=1)
    [fresh] = fold("oncall", [tried], [told(2)], NOW + SECOND)
    assert (fresh.seq, fresh.count) == (0, 1)


def test_a_critical_notice_goes_at_once_behind_what_was_said_of_its_subject_before() -> None:
    [before] = numbered(fold("oncall", [], [told(1)], NOW))
    flushed, critical = fold("oncall", [before], [told(2, severity="critical")], NOW + SECOND)
    assert (flushed.seq, flushed.not_before) == (1, NOW + SECOND)
    assert (critical.seq, critical.not_before) == (0, NOW + SECOND)
    sent = msgspec.structs.replace(critical, seq=2, state="delivered", attempts=1)
    [again] = fold("oncall", [sent], [told(3, severity="critical")], NOW + 2 * SECOND)
    assert again.not_before == NOW + SECOND + WINDOW  # the same within the window waits for its end, and no longer


@pytest.mark.parametrize("severity", ["error", "critical"])
def test_a_storm_is_a_bounded_number_of_messages_and_none_is_uncounted(severity: str) -> None:
    news = [told(n, subject=f"s{n}", severity=severity) for n in range(10_000)]
    rows = fold("oncall", [], news, NOW)
    assert len(rows) == PER_WINDOW_MAX + 1
    assert sum(row.count for row in rows) == 10_000
    assert max(row.not_before for row in rows) <= NOW + WINDOW
    assert len(rows[-1].lines) == LINES_MAX
    more = fold("oncall", numbered(rows), [told(10_001, subject="late", severity=severity)], NOW + SECOND)
    assert [(entry.seq, entry.count) for entry in more] == [(PER_WINDOW_MAX + 1, 10_000 - PER_WINDOW_MAX + 1)]


def test_a_target_that_fails_for_long_gets_no_pile_afterwards() -> None:
    rows: list[Delivery] = []
    for minute in range(60):
        now = NOW + minute * 60 * SECOND
        news = [told(1000 * minute + n, subject=f"s{minute}-{n}") for n in range(100)]
        for entry in fold("oncall", rows, news, now):
            if entry.seq:
                rows[entry.seq - 1] = entry
            else:
                rows.append(msgspec.structs.replace(entry, seq=len(rows) + 1))
    assert len(rows) == PER_WINDOW_MAX + 1
    assert sum(row.count for row in rows) == 6_000


def test_back_off_doubles_up_to_five_minutes() -> None:
    assert [retry_after(n) // SECOND for n in (1, 2, 3, 6, 7, 8, 20, 1000)] == [5, 10, 20, 160, 300, 300, 300, 300]


def test_a_message_says_how_many_and_shows_no_secret() -> None:
    news = [told(n, text=f"line {n}: password=CANARY{n} and\nmore") for n in range(12)]
    [row] = numbered(fold("oncall", [], news, NOW))
    message = message_of(row, "h1")
    assert message.title.startswith("[error] web: line 0")
    assert message.title.endswith("(and 11 more)")
    assert "CANARY" not in message.title + message.body
    lines = message.body.splitlines()
    assert len(lines) == LINES_MAX + 2
    assert lines[-2].startswith("and 2 more notices")
    assert lines[-1] == "-- fleetwarden on h1, 1970-01-12 13:46:40 UTC, message M-1"


def test_a_line_that_a_worse_one_has_overtaken_is_marked_as_earlier() -> None:
    news = [told(1, severity="info", text="web goes ahead"), told(2, text="web failed"), told(3, text="web is held")]
    [row] = numbered(fold("oncall", [], news, NOW))
    assert message_of(row, "h1").body.splitlines()[:3] == ["web failed", "Earlier: web goes ahead", "web is held"]


def test_a_message_names_its_help_unless_it_is_quiet_or_a_resolve():
    [row] = numbered(fold("oncall", [], [told(1, text="web: /srv/web went missing on the host")], NOW))
    assert message_of(row, "h1").body.splitlines()[-2] == "Help: fleetwarden docs missing-data-folder"
    linked = message_of(row, "h1", console="https://plane.example/")
    assert linked.body.splitlines()[-2] == "Help: https://plane.example/help/missing-data-folder"
    assert linked.fields == message_of(row, "h1").fields
    resolve = msgspec.structs.replace(row, fields=Fields(resolved=True))
    quiet = msgspec.structs.replace(row, fields=Fields(title="web lacks its folder"))
    assert "Help" not in message_of(quiet, "h1").body + message_of(resolve, "h1").body
