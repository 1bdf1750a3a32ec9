"""An image whose configuration the engine hides is not taken for one that keeps its data in place."""

import json
from types import SimpleNamespace

import pytest

from fleetwarden.adapters.substrates.docker.compose.compose_files import Declared
from fleetwarden.adapters.substrates.docker.data.data_paths import moved_data
from fleetwarden.adapters.substrates.docker.workloads.image_defaults import defaults_of

OLD = {"Env": ["DATA=/db/data"], "Volumes": {"/db/data": {}}}
MOVED = {"Env": ["DATA=/db/18"], "Volumes": {"/db": {}}}
VOLUME = {"Type": "volume", "Source": "/volumes/db", "Destination": "/db/data", "RW": True}


@pytest.mark.parametrize(
    ("old", "new", "mounts", "expected"),
    [
        (OLD, OLD, [VOLUME], ""),
        (OLD, MOVED, [VOLUME], "it drops the volume /db/data"),
        (OLD, None, [VOLUME], "the engine does not show its volumes"),
        (None, MOVED, [VOLUME], "the engine does not show the old image's volumes"),
        (None, OLD, [VOLUME], ""),
        (None, None, [], ""),
    ],
)
def test_unknown_defaults(old, new, mounts, expected):
    container = SimpleNamespace(inspection=json.dumps({"Config": OLD, "Mounts": mounts}))
    found = moved_data(container, old and defaults_of(old), Declared(), new)
    assert expected in found if expected else not found
