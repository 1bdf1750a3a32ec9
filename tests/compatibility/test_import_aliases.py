"""Every type reachable from a public signature of 0.1.0 is importable from the module that defined it then."""

import pickle
from importlib import import_module
from pathlib import Path

import pytest

from fleetwarden import _compat

RELEASED = dict(line.split(" ", 1) for line in Path(__file__).with_name("84207a2-types.txt").read_text().splitlines())


@pytest.mark.parametrize("path", RELEASED)
def test_released_types_are_importable(path):
    assert [name for name in RELEASED[path].split() if not hasattr(import_module(path), name)] == []


def test_every_renamed_name_resolves_to_the_current_object():
    for path, names in _compat.RENAMED.items():
        released, current = (import_module(f"fleetwarden.{name}") for name in (path, _compat.MOVED.get(path, path)))
        assert all(getattr(released, old) is getattr(current, new) for old, new in names.items())


def test_every_form_of_import_works_and_an_unknown_name_is_still_an_error():
    from fleetwarden.controllers import gate
    from fleetwarden.domain.policy import Ruling, engine

    starred = {}
    exec("from fleetwarden.controllers.gate import *", starred)
    assert starred["Answer"] is gate.Answer
    assert Ruling is engine.Ruling is pickle.loads(b"cfleetwarden.domain.policy\nRuling\n.")
    with pytest.raises(ImportError):
        exec("from fleetwarden.domain.policy import Nothing")
