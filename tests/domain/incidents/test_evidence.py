"""A message quotes the line of output that explains the failure."""

import pytest

from fleetwarden.domain.incidents.evidence import cause_and_output
from fleetwarden.domain.incidents.model import Incident, IncidentKind, Output

ERROR = "Error: the database is of another version"


@pytest.mark.parametrize(
    ("last", "quoted"),
    [("See the guide at https://example.org/upgrade", ERROR), ("cannot bind port 80", "cannot bind port 80")],
)
def test_an_error_is_quoted_in_place_of_the_link_below_it(last, quoted):
    output = Output(service="search", replica="1", ended="exited with code 1", lines=(ERROR, last))
    incident = Incident(opened_at=1, kind=next(iter(IncidentKind)), title="search is down", output=output)
    assert cause_and_output(incident)[1] == quoted


def test_a_panic_is_quoted_in_place_of_the_shutdown_that_follows_it():
    panic = "PANIC:  could not locate a valid checkpoint record"
    lines = (
        panic,
        "LOG:  startup process was terminated",
        "LOG:  aborting startup",
        "LOG:  database system is shut down",
    )
    output = Output(service="db", replica="1", ended="exited with code 1", lines=lines)
    incident = Incident(opened_at=1, kind=IncidentKind.DOWN, title="db is down", output=output)
    assert cause_and_output(incident)[1] == panic


@pytest.mark.parametrize(
    "lines",
    [
        ("Unexpected EOF reading the dump", "[info] 3 keys read", "[info] 0 expired"),
        ("ERROR: the migration failed", "10:01 FATAL: half migrated", "10:02 FATAL: half migrated"),
    ],
    ids=["a report follows", "a crash loop follows"],
)
def test_an_error_is_quoted_before_the_lines_that_only_follow_from_it(lines):
    output = Output(service="db", replica="1", ended="exited with code 1", lines=("starting", *lines))
    incident = Incident(opened_at=1, kind=IncidentKind.DOWN, title="db is down", output=output)
    assert cause_and_output(incident)[1] == f"{lines[0]} | {lines[-1]}"
