"""A printed block reads back as the values that it was made from."""

import pytest

from fleetwarden.adapters.files.yaml_tree import parse
from fleetwarden.app.config.yaml_text import block_lines


@pytest.mark.parametrize(
    "value",
    ["1e3", "-1e+3", "08", "0o7", "null", "25%", "größe", 'sum(q{a="b"})\n  / 2 # half', 1e-05, -1, [{"a": 1}], {}],
)
def test_a_value_survives_printing(value):
    entries = {"1e3": value, "again": value}
    assert parse("\n".join(block_lines("block", entries)), "printed").plain() == {"block": entries}
