"""A generated MCP fleet registry has keys for other tools."""

import pytest

from tests.domain.registry.test_parser import fleet

GENERATED = """version: 1
defaults: {transport: streamable-http, container_port: 8000}
services:
  - {name: notes, package: notes, console_script: notes, image: "localhost/notes:1", host_port: 8200, profiles: [small]}
  - {name: mail, package: mail, container_port: 8000, replicas: 2}
"""


def test_it_loads_with_one_warning_that_names_the_unused_keys():
    found = fleet(GENERATED)
    assert (found.problems, {name: each.replicas for name, each in found.services.items()}) == (
        (),
        {"notes": 1, "mail": 2},
    )
    [warning] = found.warnings
    assert warning.reason.endswith("defaults, package, console_script, image, host_port, profiles, container_port")


@pytest.mark.parametrize(
    ("good", "bad", "reason"),
    [
        ("replicas: 2", "replcias: 2", "unknown key 'replcias'"),
        ("transport: streamable-http", "mode: dry_run", "defaults.mode: not supported"),
    ],
)
def test_a_key_that_was_meant_for_the_plane_is_still_an_error(good, bad, reason):
    [problem] = fleet(GENERATED.replace(good, bad)).problems
    assert reason in problem.reason
