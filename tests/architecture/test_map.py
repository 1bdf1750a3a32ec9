"""The architecture page shows the real transition tables, and names files that exist."""

import re
from pathlib import Path

import pytest

from fleetwarden.domain import lifecycles

ROOT = Path(__file__).parents[2]
PAGE = (ROOT / "docs/development/architecture.md").read_text()


@pytest.mark.parametrize("table", ["RELEASE", "COURSE", "DATA", "DIRECTION", "OLD_COPY", "FAULT"])
def test_a_diagram_has_the_transitions_of_its_table(table):
    [diagram] = re.findall(rf"<!-- {table} -->\n```text\n(.*?)```", PAGE, re.DOTALL)
    rows = (re.findall(r"\w+", line.partition("#")[0]) for line in diagram.splitlines())
    shown = {row[0]: set(row[1:]) for row in rows if row}
    moves = getattr(lifecycles, table).moves
    assert shown == {state.name: {each.name for each in targets} for state, targets in moves.items()}


def test_every_named_file_exists():
    names = re.findall(r"`([\w/]+\.py)`", PAGE)
    assert names
    assert [name for name in names if not (ROOT / "src/fleetwarden" / name).exists()] == []
