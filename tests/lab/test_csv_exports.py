"""CSV files in the forms that Grafana and spreadsheets save."""

from zoneinfo import ZoneInfo

import pytest

from fleetwarden.domain.errors import Misconfigured
from fleetwarden.lab.csv_cells import DateOrder, DecimalMark, Notation
from fleetwarden.lab.csv_recordings import parse_csv, read_csv

PLAIN = '"Time","jobs"\n2026-11-02 08:00:00,1.5\n2026-11-02 08:01:00,\n2026-11-02 08:02:00,1500\n'


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
@pytest.mark.parametrize(
    "text",
    [
        "sep=,\r\n" + PLAIN,
        PLAIN.replace(",", ";").replace(".", ","),
        PLAIN.replace(",", "\t"),
        PLAIN.replace("jobs", 'sum(queue{a=""b""})'),
        PLAIN.replace("1500", '"1,500"').replace(",\n", ",null\n"),
        PLAIN.replace("jobs", "Aufträge"),
        PLAIN.replace(",", "|"),
        "Queue report, November\nDate,2026-11-03\n\n" + PLAIN.replace(",", ";"),
        PLAIN.replace(",", ";").replace("1.5", "1,5").replace("1500", "1.500,00"),
        PLAIN.replace(",", ";").replace("1.5", "1,5").replace("1500", "1\xa0500"),
        *(PLAIN.replace("2026-11-02", day) for day in ("02.11.2026", "2026/11/02", "2 Nov 2026", "2-Nov-26")),
        PLAIN.replace(":00,", ":00 UTC,"),
        "jobs,time\n1500,1793606520000\n,1793606460000\n1.5,1793606400000",
    ],
)
def test_an_export_equals_the_plain_file(tmp_path, text, encoding):
    (tmp_path / "a.csv").write_text(text, encoding)
    read = read_csv(tmp_path / "a.csv", ["jobs"])
    assert read.times == parse_csv(PLAIN, "", ["jobs"]).times
    assert str(read.values["jobs"]) == "[1.5, nan, 1500.0]"


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("0,1.50 K", "unformatted"),
        ("0,9%", "unformatted"),
        ("0;1,5\n1;1.500", "thousands or decimals"),
        ("0;1,500", "thousands or decimals"),
        ("time;jobs\n13.11.2026 08:00;500\n13.11.2026 08:01;1.250", ":3 .*--decimal-mark"),
        ("13.11.2026 08:00,1.250", "--decimal-mark"),
        ("2026-11-13T08:00:00.5Z\t1.250", "--decimal-mark"),
        ("time;host;jobs\n0;1.5;1.250", "--decimal-mark"),
        ('2026-11-13,"500,125"', "--decimal-mark"),
        ('0,1.250\n9,"12,5"', "--decimal-mark"),
        ("26-11-13,1", "--date-order dmy, mdy or ymd"),
        ("13.11.26 08:00,1", "--date-order dmy, mdy or ymd"),
        ("11/2/2026 8:00,1\n11/2/2026 8:01,1", "day first or month first"),
        ("46328.0,1\n46328.04,1\n46328.08,1\n46358.0,1", "day numbers"),
        ("time,jobs\n0,1\nTotal,1", "rows of totals"),
        ("20261101,1\n20261102,1", "YYYYMMDD"),
        ("46328.0,1\n46328.04,1", "day numbers"),
    ],
)
def test_an_ambiguity_is_named(text, reason):
    with pytest.raises(Misconfigured, match=reason):
        parse_csv(text, "", ["jobs"])


@pytest.mark.parametrize(
    ("first", "second", "order"),
    [
        ("11/2/2026 12:00 AM", "11/13/2026 1:00 PM", None),
        ("02/11/26 00:00", "13/11/26 13:00", DateOrder.DMY),
        ("26-11-02 00:00", "26-11-13 13:00", DateOrder.YMD),
        ("11/2/26 0:00", "11/13/26 13:00", None),
        ('"Nov 2, 2026"', '"November 13, 2026, 1:00:00 pm"', None),
        ("2/11/2026", "2026-11-13 13:00", DateOrder.DMY),
        ("11/2/2026", "2026-11-13 13:00", DateOrder.MDY),
    ],
)
def test_day_and_month_follow_from_the_file_or_the_option(first, second, order):
    read = parse_csv(f"{first},1\n{second},1", "", ["a"], Notation(date_order=order))
    assert read.times == parse_csv("2026-11-02,1\n2026-11-13 13:00,1", "", ["a"]).times


@pytest.mark.parametrize(
    ("text", "mark", "values"),
    [
        ("0;1,125\n9;12,5", None, [1.125, 12.5]),
        ("0;1.125\n9;12.5", None, [1.125, 12.5]),
        ("0;1.125\n9;1.250.000", None, [1125, 1_250_000]),
        ("2026-11-13,1.250\n2026-11-14,500", None, [1.25, 500]),
        ("13.11.2026;1.250\n14.11.2026;500", DecimalMark.COMMA, [1250, 500]),
        ("13.11.2026;1.250\n14.11.2026;500", DecimalMark.POINT, [1.25, 500]),
        ('0,"500,125"', DecimalMark.COMMA, [500.125]),
    ],
)
def test_the_decimal_mark_follows_from_the_file_or_the_option(text, mark, values):
    assert parse_csv(text, "", ["a"], Notation(decimal_mark=mark)).values["a"] == values


def test_local_times_across_the_end_of_summer_time():
    read = parse_csv(
        "2026-10-25 02:30,1\n2026-10-25 02:45,1\n2026-10-25 02:00,1", "", ["a"], Notation(ZoneInfo("Europe/Berlin"))
    )
    assert read.times[2] - read.times[0] == 1800e6
    assert "Europe/Berlin" in read.notes[0]


def test_an_export_with_a_column_for_each_time_is_refused():
    """At this width, comparing each heading with all others would take minutes."""
    heads = ",".join(f"c{number}" for number in range(200_000))
    with pytest.raises(Misconfigured, match="no column jobs"):
        parse_csv(f"time,{heads}\n1790000000{',1' * 200_000}\n", "wide.csv", ["jobs"])


@pytest.mark.parametrize("encoding", ["utf-16", "cp1252"])
def test_another_encoding_is_named_as_the_cause(tmp_path, encoding):
    (tmp_path / "a.csv").write_text(PLAIN.replace("jobs", "Aufträge"), encoding)
    with pytest.raises(Misconfigured, match=r"encoding is not UTF-8.*save it as UTF-8"):
        read_csv(tmp_path / "a.csv", ["jobs"])
