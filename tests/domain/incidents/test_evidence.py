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
