"""Screens say a thing whole, and once."""

import pytest

from fleetwarden.cli.render.approvals import changes
from fleetwarden.cli.render.records import show_record
from tests.cli.answers import approval, execution
from tests.cli.conftest import Paper, Shell


@pytest.mark.parametrize("group", [(), ("policy",), ("db",)])
def test_help_cuts_no_summary_off(shell: Shell, group: tuple[str, ...]) -> None:
    assert "..." not in shell(*group, "--help").out.partition("\n\n")[2]


@pytest.mark.parametrize("earlier", [[], [execution(state="recovery_pending")]])
def test_the_history_of_an_execution_is_shown_where_it_adds_something(paper: Paper, earlier: list[object]) -> None:
    show_record(paper.screen, {**execution(), "history": [*earlier, execution()], "captured": None}, None)
    assert ("history" in paper.lines) == bool(earlier)


def test_a_rollback_says_which_processes_it_replaces() -> None:
    asked = approval(
        kind="rollback_service", params={"version": "1.0"}, evidence={"instances": [{"pid": 7}, {"pid": 8}]}
    )
    assert changes(asked) == "version 1.0 replaces 2 replicas, pids 7 8"
