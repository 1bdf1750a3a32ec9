"""A release is compared with the ports of its predecessor."""

import pytest

from fleetwarden.domain.actions import Revision
from fleetwarden.domain.fleet import Listening
from fleetwarden.domain.watches.serving import regression


@pytest.mark.parametrize(
    ("before", "published", "after", "expected"),
    [
        ({}, (), {}, ""),
        ({80: 200}, (), {80: 404}, ""),
        ({80: 200}, (), {8080: 200}, ""),
        ({80: 200}, (), {443: 0}, ""),
        ({80: 503}, (), {80: 500}, ""),
        ({5432: 0}, (5432,), {5432: 0}, ""),
        ({80: 200, 9090: 200}, (80,), {80: 200}, ""),
        ({80: 200, 41234: 404}, (), {80: 200}, ""),
        ({8080: 200, 9113: 200}, (), {80: 200, 9113: 200}, ""),
        ({8080: 200, 9113: 200}, (), {9113: 200}, "does not listen on port 8080"),
        ({80: 200}, (), {80: 599}, "does not answer on port 80"),
        ({80: 200}, (), {}, "does not listen on any port"),
        ({80: 200}, (80,), {8080: 200}, "does not listen on port 80"),
        ({22: 0, 3000: 200}, (), {22: 0}, "does not listen on port 3000"),
        ({25: 0, 143: 0}, (25, 143), {1: 0}, "does not listen on any of the ports 25 and 143"),
        ({80: 302, 9090: 200}, (), {80: 502, 9090: 200}, "answers with HTTP 502 on port 80"),
        ({80: 200}, (), {8080: 500}, "answers with HTTP 500 on port 8080"),
    ],
)
def test_regression(before, published, after, expected):
    assert regression(Listening(revision=Revision(version="1"), ports=before, published=published), after) == expected
