"""Every way into an irreversible version requires approval."""

from __future__ import annotations

from typing import Any

import pytest

from fleetwarden.adapters.files.yaml_tree import parse
from fleetwarden.app.plugins.substrates import BUILT_IN
from fleetwarden.domain.actions import Evidence, Kind
from fleetwarden.domain.registry.parser import read_fleet
from fleetwarden.domain.rollouts.versions import irreversible
from fleetwarden.testing import a_request


def why(kind: Kind, *, ran: str, declared: str = "c", **fields: Any) -> str:
    process = "{command: [x], versions: {b: {}, c: {irreversible: true}}}"
    text = f"services: [{{name: web, version: {declared}, process: {process}}}]"
    web = read_fleet(parse(text, "fleet.yml"), None, "/etc/fleet", "sha256:0", parsers=BUILT_IN).services["web"]
    return irreversible(a_request(web, kind=kind, evidence=Evidence(facts={"version": ran}), **fields), web)


@pytest.mark.parametrize("kind", [Kind.START, Kind.RESTART, Kind.SCALE])
def test_what_would_start_it_because_the_earlier_version_is_not_listed_cannot_be_undone(kind: Kind) -> None:
    assert "version a is no longer listed" in why(kind, ran="a")
    assert [why(kind, ran=entry) for entry in ("", "b", "c")] == ["", "", ""]


def test_what_starts_nothing_asks_nobody() -> None:
    assert why(Kind.STOP, ran="a") == why(Kind.SCALE, ran="a", direction="down") == ""


def test_a_rollback_leaves_what_runs_whatever_is_declared_by_now() -> None:
    assert "version c, which it would leave" in why(Kind.ROLLBACK, ran="c", declared="b", params={"version": "b"})
