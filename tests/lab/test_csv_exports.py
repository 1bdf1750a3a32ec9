"""CSV files in the forms that Grafana and spreadsheets save."""

from zoneinfo import ZoneInfo

import pytest

from fleetwarden.domain.errors import Misconfigured
from fleetwarden.lab.csv_recordings import parse_csv, read_csv

PLAIN = '"Time","jobs"\n2026-11-02 08:00:00,1.5\n2026-11-02 08:01:00,\n2026-11-02 08:02:00,1500\n'


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
@pytest.mark.parametrize(
    "text",
    [
        "sep=,\r\n" + PLAIN,
        PLAIN.replace(",", ";").replace(".", ","),
        PLAIN.replace(",", "\t"),
        PLAIN.replace("jobs", 'sum(queue{a=""b""})'),
        PLAIN.replace("1500", '"1,500"').replace(",\n", ",null\n"),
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
        ("20261101,1\n20261102,1", "YYYYMMDD"),
        ("46328.0,1\n46328.04,1", "day numbers"),
    ],
)
def test_an_ambiguity_is_named(text, reason):
    with pytest.raises(Misconfigured, match=reason):
        parse_csv(text, "", ["jobs"])


def test_local_times_across_the_end_of_summer_time():
    read = parse_csv("2026-10-25 02:30,1\n2026-10-25 02:45,1\n2026-10-25 02:00,1", "", ["a"], ZoneInfo("Europe/Berlin"))
    assert read.times[2] - read.times[0] == 1800e6
    assert "Europe/Berlin" in read.notes[0]
