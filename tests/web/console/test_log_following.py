"""A log is one stream in the order of time, and is followed by position."""

from types import SimpleNamespace

import pytest

from fleetwarden.adapters.substrates.process.capture import tail
from fleetwarden.app.auth.identity import local_admin
from fleetwarden.app.fleet.logs import LINES_SEARCHED, ReplicaLogs, in_time_order
from fleetwarden.ports.evidence import LOG_BYTES_MAX, InstanceEvidence, RawLog
from fleetwarden.testing import a_configuration, a_fleet, a_service
from fleetwarden.web.console.pages.logs import _last_positions, _text


class Reader:
    """Follows the files of a folder, one for each replica. With `timed`, each line begins with a platform's time."""

    def __init__(self, folder, *, timed=False):
        files = SimpleNamespace(current=lambda: a_configuration(a_fleet(a_service("web"))))
        self.folder, self.timed, self.after = folder, timed, {}
        self.logs = ReplicaLogs(files, None, None, lambda _: self)

    def write(self, replica, text):
        with (self.folder / replica).open("a") as file:
            file.write(text)

    def read_logs(self, _, query):
        for path in sorted(self.folder.glob(query.replica or "*")):
            lines, _ = tail(path, query.lines_max + 1, LOG_BYTES_MAX)
            facts = {"lines": [each.text for each in lines], "positions": [each.position for each in lines]}
            if self.timed:
                facts = {"lines": [each.text[21:] for each in lines], "times": [each.text[:20] for each in lines]}
            yield RawLog(replica=InstanceEvidence(id=path.name, status="alive"), **facts)

    def news(self):
        self.read = list(self.logs.following(local_admin(), "web", self.after))
        self.after = _last_positions(self.read, self.after)
        return [line.text for _, _, line in in_time_order(self.read)]


@pytest.mark.parametrize("timed", [False, True])
def test_a_repeated_line_is_new_each_time(tmp_path, timed):
    reader = Reader(tmp_path, timed=timed)
    for second, count in enumerate((100, 30, 0, 2500, 1)):
        reader.write("0", f"2027-01-06T05:00:0{second}Z refused\n" * count)
        assert (len(reader.news()), reader.read[0].has_earlier) == (count, False)


def test_only_a_line_that_was_unfinished_is_sent_again(tmp_path):
    reader = Reader(tmp_path)
    reader.write("0", "one\ntwo\nmigrating")
    assert reader.news() == ["one", "two", "migrating"]
    reader.write("0", " done\nthree\n")
    assert (reader.news(), reader.news()) == (["migrating done", "three"], [])


def test_lines_that_were_written_too_fast_are_reported_as_missing(tmp_path):
    reader = Reader(tmp_path)
    reader.write("0", "first\n")
    reader.news()
    reader.write("0", "flood\n" * (LINES_SEARCHED + 10))
    assert (len(reader.news()), reader.read[0].has_earlier) == (LINES_SEARCHED, True)


def test_replicas_are_merged_by_the_times_that_their_lines_begin_with(tmp_path):
    reader = Reader(tmp_path)
    reader.write("0", "2027-01-06T05:00:01Z a\n  trace\n2027-01-06T05:00:04Z d\n")
    reader.write("1", "[2027-01-06 06:00:02+01:00] b\n2027-01-06T05:00:03Z c\n")
    assert [line.split()[-1] for line in reader.news()] == ["a", "trace", "b", "c", "d"]
    assert [line[:5] for line in "".join(_text("web", reader.read)).splitlines()] == [f"web#{n}" for n in "00110"]
