"""The core branches on capabilities, never on the name or type of a substrate."""

import ast

import pytest

from fleetwarden.app.plugins.substrates import BUILT_IN
from tests.architecture.test_style import PACKAGE, modules, name_of, parsed

ALLOWED = (
    "adapters/substrates/",
    "testing/",
    "actuation.py",  # public exports
    "observation.py",
    "domain/fleet.py",  # ProcessSpec and Service.process
    "app/plugins/substrates.py",  # the list of built-in providers
    "app/uninstall.py",  # assembles a command that exists only for Docker
    "app/storage/docker_state.py",  # migrates a stored format that exists only for Docker
    "app/settings/validators.py",  # the values of FLEET_ACTUATOR
)
PACKAGES = tuple(f"fleetwarden.adapters.substrates.{name}" for name in BUILT_IN)


def names_a_substrate(node):
    match node:
        case ast.Constant(value=str(text)):
            return text in BUILT_IN
        case ast.Attribute(attr="process"):
            return ast.unparse(node.value) != "compiler"  # SQLAlchemy's
        case ast.ImportFrom(module=module, names=names):
            return module.startswith(PACKAGES) or any(alias.name == "ProcessSpec" for alias in names)
    return False


def test_the_core_names_no_substrate():
    core = [path for path in modules() if not path.relative_to(PACKAGE).as_posix().startswith(ALLOWED)]
    assert [
        f"{name_of(path)}:{node.lineno}" for path in core for node in ast.walk(parsed(path)) if names_a_substrate(node)
    ] == []


@pytest.mark.parametrize(
    "source", ["service.substrate == 'docker'", "service.process.host", f"from {PACKAGES[0]} import x"]
)
def test_the_check_finds_a_violation(source):
    assert any(map(names_a_substrate, ast.walk(ast.parse(source))))
