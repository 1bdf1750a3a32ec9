"""The dotted paths of JSON signals and of event mappings."""

import pytest

from fleetwarden.domain.parsing.dotted_paths import value_at

DOCUMENT = {"items": [{"id": 7}], "host.name": "a"}


@pytest.mark.parametrize(("path", "value"), [("items.0.id", 7), ("items.#", 1), (r"host\.name", "a"), (".", DOCUMENT)])
def test_a_path_is_followed(path, value):
    assert value_at(DOCUMENT, path) == value


@pytest.mark.parametrize(("path", "step"), [("items.1.id", "1"), ("host.name", "host"), ("items.0.id.x", "x")])
def test_the_missing_step_is_named(path, step):
    with pytest.raises(KeyError, match=step):
        value_at(DOCUMENT, path)
