"""When a quiet target's report is due."""

from datetime import UTC, datetime
from zoneinfo import ZoneInfo

import pytest

from fleetwarden.domain.identifiers import SECOND
from fleetwarden.domain.messages.agenda import Agenda, Ending, ReportLine, Topic, Waiting, is_report_due
from fleetwarden.domain.messages.lines import Line
from fleetwarden.wording import stories
from fleetwarden.wording.speaker import Speaker

MINUTE = 60 * SECOND
WATCHED = (Waiting(ending=Ending.VERDICT, service="db", ref=1, at=0),)


def line(topic=Topic.UPDATED, at=0, service="web"):
    reason = Line.LINE_AS_TEXT.of(title=f"{service} alone", line=f"{service} {topic}")
    return ReportLine(topic=topic, service=service, at=at, reason=reason)


def report(lines):
    return stories.report(lines, Speaker())


def moment(text):
    return int(datetime.fromisoformat(text).timestamp()) * SECOND


@pytest.mark.parametrize(
    ("agenda", "updating", "due_after_min"),
    [
        (Agenda(lines=(line(),)), False, 1),
        (Agenda(lines=(line(), line(at=5 * MINUTE))), False, 6),
        (Agenda(lines=(line(),)), True, 120),
        (Agenda(lines=(line(),), waiting=WATCHED), False, 120),
        (Agenda(lines=(line(Topic.ROUTINE),)), False, 24 * 60),
    ],
)
def test_a_report_follows_the_last_verdict(agenda, updating, due_after_min):
    times = (due_after_min * MINUTE - 1, due_after_min * MINUTE)
    assert [is_report_due(agenda, now, report_at="", zone=UTC, updating=updating) for now in times] == [False, True]


@pytest.mark.parametrize(
    ("oldest", "report_at", "due"),
    [
        ("2027-01-04T03:00+01:00", "08:00", "2027-01-04T08:00+01:00"),
        ("2027-01-04T08:00+01:00", "08:00", "2027-01-05T08:00+01:00"),
        ("2027-03-27T09:00+01:00", "08:00", "2027-03-28T08:00+02:00"),
        ("2027-03-27T09:00+01:00", "02:30", "2027-03-28T03:30+02:00"),  # the clocks skip that time
    ],
)
def test_a_daily_report_keeps_to_the_local_time(oldest, report_at, due):
    agenda, zone = Agenda(lines=(line(at=moment(oldest)),), waiting=WATCHED), ZoneInfo("Europe/Berlin")
    times = (moment(due) - 1, moment(due))
    assert [is_report_due(agenda, now, report_at=report_at, zone=zone, updating=True) for now in times] == [False, True]


def test_frequent_routine_news_is_one_line_and_does_not_postpone_the_report():
    agenda = Agenda().with_line(line(Topic.ROUTINE, at=1)).with_line(line(Topic.ROUTINE, at=2))
    assert [each.at for each in agenda.lines] == [1]


@pytest.mark.parametrize(
    ("topics", "title"),
    [
        ([Topic.AVAILABLE, Topic.UPDATED, Topic.UPDATED, Topic.ROUTINE], "2 updated, 1 available"),
        ([Topic.HELD, Topic.HELD, Topic.REPAIRED], "2 updates held, 1 repaired"),
        ([Topic.UPDATED, Topic.ROUTINE], "web alone"),
    ],
)
def test_the_title_of_a_report_counts_its_news(topics, title):
    assert report([line(topic) for topic in topics]).title == title


def test_a_long_report_counts_what_it_leaves_out():
    text = report([line(service=f"s{number}") for number in range(130)])
    assert (text.title, text.details[-1]) == ("130 updated", "and 30 more")


def test_the_lines_that_wait_for_a_person_lead_a_report():
    held = line(Topic.HELD, service="zebra")
    assert report([*(line(service=f"s{number}") for number in range(130)), held]).details[0] == "zebra held"
