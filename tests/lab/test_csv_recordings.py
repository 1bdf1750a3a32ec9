"""CSV files of samples: what is written comes back, and every line that is wrong is named with its number."""

import math
from collections.abc import Sequence
from datetime import UTC, datetime
from itertools import pairwise
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from fleetwarden.domain.errors import Misconfigured
from fleetwarden.lab.csv_recordings import PROBLEMS_SHOWN, parse_csv, read_csv
from fleetwarden.lab.recordings import Recording

ROWS = st.lists(
    st.tuples(st.integers(1, 10_000), st.one_of(st.none(), st.floats(0, 1e9), st.integers(0, 10**6))), min_size=1
)


def problems(text: str, *signals: str) -> list[tuple[int, str]]:
    with pytest.raises(Misconfigured) as caught:
        parse_csv(text, "load.csv", signals or ("q",))
    assert all(one.file == "load.csv" for one in caught.value.problems)
    return [(one.line, one.reason) for one in caught.value.problems]


def same(one: float, other: float | None) -> bool:
    return math.isnan(one) if other is None else one == other


@given(ROWS, st.sampled_from(["\n", "\r\n"]), st.sampled_from(["", "\ufeff"]), st.booleans())
def test_values_round_trip_and_an_empty_cell_is_a_gap(
    rows: list[tuple[int, float | None]], ending: str, mark: str, iso: bool
) -> None:
    at, lines, times = 1_790_000_000, ["time,q"], []
    for gap, value in rows:
        at += gap
        times.append(at * 1_000_000)
        stamp = f"{_iso(at)}" if iso else str(at)
        lines.append(f"{stamp},{'' if value is None else repr(value)}")
    found = parse_csv((mark + ending.join(lines)).removeprefix("\ufeff"), "load.csv", ["q"])
    assert list(found.times) == times
    assert all(same(read, value) for read, (_, value) in zip(found.values["q"], rows, strict=True))


def _iso(at: int) -> str:
    return datetime.fromtimestamp(at, UTC).isoformat().replace("+00:00", "Z")


@given(
    st.lists(st.sampled_from(["ok", "x,1", "{at},abc", "{at},1_0", "{at}", "{at},1,2", "5,1", "{at},0x1f"]), min_size=1)
)
def test_every_bad_line_is_named_and_no_good_one(kinds: list[str]) -> None:
    lines, bad = ["time,q", "999,1", "1000,1"], []
    for number, kind in enumerate(kinds, start=4):
        lines.append(kind.format(at=1000 + number) if kind != "ok" else f"{1000 + number},7")
        bad += [number] if kind != "ok" else []
    text = "\n".join(lines)
    if not bad:
        assert len(parse_csv(text, "load.csv", ["q"]).times) == len(kinds) + 2
        return
    told = problems(text)
    assert [line for line, _ in told if line] == bad[:PROBLEMS_SHOWN]
    assert (len(bad) > PROBLEMS_SHOWN) == any("more line" in reason for _, reason in told)


@given(st.text(max_size=200), st.sampled_from([("q",), ("q", "cpu")]))
def test_any_file_gives_a_recording_or_a_clear_error(text: str, signals: tuple[str, ...]) -> None:
    times: Sequence[int]
    try:
        times = parse_csv(text, "load.csv", signals).times
    except Misconfigured as refusal:
        told, times = str(refusal), []
    else:
        told = "load.csv"
    assert "load.csv" in told
    assert all(later > earlier for earlier, later in pairwise(times))


@pytest.mark.parametrize(
    ("text", "signals", "line", "words"),
    [
        ("when,q\n1,2\n", ["q"], 1, "such as time,q"),
        ("time,q,q\n1,2,3\n", ["q"], 1, "appears twice"),
        ("time,value\n1,2\n", ["q", "cpu"], 1, "no column q"),
        ("time,q\n1790000000000000,5\n", ["q"], 2, "seconds or milliseconds"),
        ("time,q\n1,5\n1,6\n2,5\n2,6\n", ["q"], 3, "2 of 2 times repeat: export one series"),
        ("time,q\n2,5\n1,6\n3,7\n", ["q"], 4, "not earlier than the line before"),
        ("time,q\n1,many\n", ["q"], 2, "leave the cell empty"),
        ("time,q\n1,1e999\n", ["q"], 2, "invalid number"),
        ("time,q\n1969-12-31T23:59:59Z,1\n", ["q"], 2, "before 1970"),
        ('time,q\n1,"5\n', ["q"], 2, "invalid CSV"),
        ("time,q,replicas\n1,5,2.5\n", ["q"], 2, "invalid replica count"),
    ],
)
def test_refusals_say_where_and_why(text: str, signals: list[str], line: int, words: str) -> None:
    [(where, why)] = problems(text, *signals)
    assert (where, words in why) == (line, True), why


def test_several_columns_a_plain_value_column_and_no_header_at_all() -> None:
    wide = parse_csv("Time,other,cpu,q,Replicas\n10,x,0.5,7,3\n25,y,,8,4\n", "load.csv", ["q", "cpu"])
    assert (list(wide.values["q"]), wide.values["cpu"][0], wide.replicas) == ([7, 8], 0.5, [3, 4])
    assert math.isnan(wide.values["cpu"][1])
    for text in ("timestamp,value\n10,7\n25,8\n", "10,7\n25,8\n", "\n10,7\n\n25,8\n"):
        assert list(parse_csv(text, "load.csv", ["q"]).values["q"]) == [7, 8]
    odd = parse_csv("time,q\n10,NaN\n25,-1\n40,+Inf\n", "load.csv", ["q"])
    assert [str(one) for one in odd.values["q"]] == ["nan", "-1.0", "inf"]  # what a source said; judged later


def test_unreadable_files_are_reported(tmp_path: Path) -> None:
    for path, words in ((tmp_path / "none.csv", "does not exist"), (tmp_path, "not a regular file")):
        with pytest.raises(Misconfigured, match="cannot be read") as caught:
            read_csv(path, ["q"])
        assert words in str(caught.value)
    good = tmp_path / "good.csv"
    good.write_bytes("\ufefftime,q\r\n1,2\r\n3,4\r\n".encode())
    found: Recording = read_csv(good, ["q"])
    assert (list(found.times), list(found.values["q"])) == ([1_000_000, 3_000_000], [2, 4])


def test_a_line_of_spaces_is_empty_and_a_time_at_the_end_of_the_calendar_is_named() -> None:
    assert len(parse_csv("0,1\n15,2\n  \n", "load.csv", ["q"]).times) == 2
    with pytest.raises(Misconfigured, match="1 invalid line"):
        parse_csv("0,1\n9999-12-31T23:59:59-23:00,2\n", "load.csv", ["q"])


@pytest.mark.parametrize(
    ("rows", "values", "line"),
    [
        ("60,1 120,2 120,3 120,4 180,5", [1, 4, 5], 4),
        ("60,1 60,2 120,3", [2, 3], 3),
        ("180,5 120,2 120,3 60,1", [1, 3, 5], 4),
        ("60,1 120,2 120, 180,5", [1, 2, 5], 4),
    ],
)
def test_a_repeated_time_keeps_its_last_value_with_a_note(rows, values, line):
    recording = parse_csv("\n".join(["time,q", *rows.split()]), "load.csv", ["q"])
    assert (list(recording.values["q"]), len(recording.times)) == (values, len(values))
    assert recording.notes == (f"1 time is repeated, first in line {line}: the last value in the file is kept",)
