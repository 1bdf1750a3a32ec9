"""Which services of a Compose project share the variable of their version."""

import pytest

from fleetwarden.adapters.substrates.docker.compose.tag_edits import tag_variable


@pytest.mark.parametrize(
    ("image", "found"),
    [
        ("localhost/app:${VERSION:-release}", ("localhost/app", "VERSION")),
        ('"localhost:5000/app:v$VERSION-alpine"', ("localhost:5000/app", "VERSION")),
        ("${REGISTRY:-localhost:5000}/app:${VERSION}", ("${REGISTRY:-localhost:5000}/app", "VERSION")),
        ("${REGISTRY:-localhost}/app:1.2", ("", "")),
        ("localhost:${PORT}/app", ("", "")),
    ],
)
def test_only_a_variable_in_the_tag_counts(image, found):
    assert tag_variable({"compose.yml": f"services:\n  web:\n    image: {image}\n".encode()}, "web") == found
