"""The engine's streams of JSON lines are read in pieces of any size."""

import json
from itertools import batched

import pytest

from fleetwarden.adapters.substrates.docker.client.engine import json_lines


@pytest.mark.parametrize("size", [16, 512, 2**23])
def test_a_huge_event_is_read_whole_between_small_ones(size):
    """A reader that scans its whole line again after each piece would need minutes for the smallest pieces."""
    events = [{"Action": "die"}, {"label": "x" * 2**22}, {"Action": "start"}]
    stream = "\r\n\n".join(map(json.dumps, events)).encode()
    assert list(json_lines(map(bytes, batched(stream, size, strict=False)))) == events
