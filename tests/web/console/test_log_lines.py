"""Output is always text, and a log's stated range is searched and downloaded whole."""

import json

from fleetwarden.adapters.substrates.docker.observation.logs import _unframed
from fleetwarden.adapters.substrates.log_streams import timed_lines
from fleetwarden.adapters.substrates.process.capture import tail
from fleetwarden.app.fleet.logs import LINES_SEARCHED, _shown
from fleetwarden.ports.evidence import LOG_BYTES_MAX, InstanceEvidence, LogQuery, RawLog
from fleetwarden.testing import a_service
from fleetwarden.web.console.log_lines import html_of


def shown(lines, contains="", most=LINES_SEARCHED, **facts):
    log = RawLog(replica=InstanceEvidence(id="0", status="alive"), lines=lines, **facts)
    return _shown(a_service("web"), log, LogQuery(lines_max=LINES_SEARCHED), contains, most)


def test_a_search_finds_every_match_in_megabytes_of_output(tmp_path):
    levels = ["error" if number in (500, 2900) else "info" for number in range(3000)]
    (path := tmp_path / "log").write_text("".join(json.dumps({"level": e, "x": "y" * 3000}) + "\n" for e in levels))
    lines, cut = tail(path, LINES_SEARCHED + 1, LOG_BYTES_MAX)
    found = shown([line.text for line in lines], "ERROR")
    assert (len(lines), cut, len(found.lines), found.has_earlier, found.problems) == (3000, False, 2, False, [])


def test_whatever_is_cut_says_so():
    found = shown(["a" * 9000 + " end", "b" * 20_000 + " end"], "end", too_large=True)
    assert [len(line.text) for line in found.lines] == [9004]
    assert ("16 MiB" in found.problems[0], "first 16,384 characters" in found.problems[1]) == (True, True)
    assert shown(["b" * 20_000]).lines[0].cut == 20_000 - 16_384
    assert shown(["x", "x", "x"], "x", most=2).has_earlier


def test_a_search_cannot_confirm_a_secret_and_colours_cannot_reveal_one():
    lines = ["\x1b[31mpassword\x1b[0m=hunter2secret", "Authorization: " + "k" * 6000]
    assert shown(lines, "hunter2").lines == []
    assert [line[1:3] for line in shown(lines).lines] == [("password=***", ""), ("Authorization: ***", "")]


def test_output_is_never_markup():
    assert html_of("a <B>", found="<b") == "a <mark>&lt;B</mark>&gt;"
    assert html_of("<i> x", "\x1b[1;31m<i>\x1b[0m x") == '<span class="red">&lt;i&gt;</span> x'


def test_an_engines_frames_are_joined_wherever_the_chunks_end():
    at = "2027-01-06T05:00:00.000000001Z"
    lines = [f"{at} line {number}\n".encode() for number in range(3)]
    framed = b"".join(b"\1\0\0\0" + len(line).to_bytes(4) + line for line in lines)
    for stream in (framed, b"".join(lines)):
        for size in (1, 7, 50, 999):
            chunks = [stream[start : start + size] for start in range(0, len(stream), size)]
            assert timed_lines(_unframed(chunks)) == (["line 0", "line 1", "line 2"], [at] * 3, False)
