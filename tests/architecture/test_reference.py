"""The CLI, settings and HTTP references match the code."""

from __future__ import annotations

import re
import runpy

from fleetwarden.web.application import API
from fleetwarden.web.routes import events, external
from fleetwarden.web.routes.records import LISTED
from tests.architecture.test_docs import without_names
from tests.architecture.test_style import ROOT

HTTP = (ROOT / "docs" / "reference" / "http.md").read_text(encoding="utf-8")
ROUTE_TABLE = HTTP.partition("\n## Routes\n")[2].partition("\n#")[0]


def test_generated_pages_are_up_to_date() -> None:
    for path, text in runpy.run_path(str(ROOT / "scripts" / "reference.py"))["pages"]():
        assert path.read_text(encoding="utf-8") == text, f"{path.name} is stale: run `make docs`"


def test_the_route_table_lists_exactly_the_api_routes() -> None:
    served = {
        (method, without_names(route.path))
        for router in (*API, events.router, external.gates)
        for route in router.routes
        for method in route.methods
    }
    assert set(re.findall(r"`([A-Z]+) (/\S+)`", without_names(ROUTE_TABLE))) == served


def test_the_route_table_names_every_filter_and_state_of_a_list() -> None:
    for resource in LISTED:
        [row] = [line for line in ROUTE_TABLE.splitlines() if line.startswith(f"| `GET /{resource.topic}`")]
        assert {*resource.filters, *resource.state_names} <= set(re.findall(r"\w+", row)), resource.topic
