"""Style checks: function size, module names and docstrings, injected clocks, and no machine-specific paths."""

import ast
import re
import subprocess
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
PACKAGE = ROOT / "src" / "fleetwarden"
FUNCTION_LINES_MAX = 70
VAGUE_NAMES = {"utils", "util", "helpers", "helper", "common", "base", "manager", "managers", "misc"}

type_of_function = (ast.FunctionDef, ast.AsyncFunctionDef)


def name_of(path: Path) -> str:
    """Return the path relative to the repository root."""
    return path.relative_to(ROOT).as_posix()


def modules() -> list[Path]:
    """Every module of the package, migrations included."""
    return sorted(PACKAGE.rglob("*.py"))


@cache
def parsed(path: Path) -> ast.Module:
    """Parse a module. A syntax error fails the first test that reads it."""
    return ast.parse(path.read_text(encoding="utf-8"), filename=name_of(path))


@cache
def code_lines(path: Path) -> frozenset[int]:
    """Line numbers that hold code: not blank, not a comment, not a docstring."""
    docstrings: set[int] = set()
    for node in ast.walk(parsed(path)):
        body = getattr(node, "body", None)
        first = body[0] if isinstance(body, list) and body else None
        if isinstance(first, ast.Expr) and isinstance(first.value, ast.Constant) and isinstance(first.value.value, str):
            docstrings.update(range(first.lineno, (first.end_lineno or first.lineno) + 1))
    lines = enumerate(path.read_text(encoding="utf-8").split("\n"), 1)
    return frozenset(
        number
        for number, line in lines
        if line.strip() and not line.strip().startswith("#") and number not in docstrings
    )


def tracked_texts() -> Iterator[tuple[str, str]]:
    """Yield the name and text of every tracked text file, except vendored ones."""
    listed = subprocess.run(["git", "ls-files", "-z"], cwd=ROOT, capture_output=True, text=True, check=False)
    if listed.returncode != 0:
        pytest.skip("not a git checkout: there is no list of tracked files")
    for name in filter(None, listed.stdout.split("\0")):
        path = ROOT / name
        if "/static/" in name or "/vendor/" in name or not path.is_file():
            continue
        try:
            yield name, path.read_text(encoding="utf-8")
        except UnicodeDecodeError:
            continue


def test_a_function_stays_below_70_lines_of_code() -> None:
    long = {}
    for path in modules():
        for node in ast.walk(parsed(path)):
            if isinstance(node, type_of_function) and node.end_lineno - node.lineno >= FUNCTION_LINES_MAX:
                size = sum(1 for number in code_lines(path) if node.lineno <= number <= (node.end_lineno or 0))
                if size > FUNCTION_LINES_MAX:
                    long[f"{name_of(path)}:{node.lineno} {node.name}"] = size
    assert long == {}


def test_every_module_has_a_docstring() -> None:
    silent = [name_of(path) for path in modules() if not (ast.get_docstring(parsed(path)) or "").strip()]
    assert silent == []


def test_no_module_has_a_vague_name() -> None:
    vague = [
        name_of(path)
        for path in (*modules(), *(folder for folder in PACKAGE.rglob("*") if folder.is_dir()))
        if path.stem in VAGUE_NAMES or path.stem.endswith(("_utils", "_helpers", "_manager"))
    ]
    assert vague == []


def calls_of_the_machine(tree: ast.Module) -> Iterator[tuple[int, str]]:
    """Find direct uses of the clock, id generation and randomness, under any import alias."""
    forbidden = {
        "datetime.now", "datetime.utcnow", "datetime.today", "date.today", "datetime.datetime.now",
        "datetime.datetime.utcnow", "datetime.datetime.today", "datetime.date.today",
        "time.time", "time.time_ns", "time.monotonic", "time.monotonic_ns", "time.perf_counter", "time.sleep",
        "uuid.uuid1", "uuid.uuid4", "uuid.uuid7", "os.urandom",
    }  # fmt: skip
    known_as: dict[str, str] = {}
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            known_as |= {alias.asname or alias.name: alias.name for alias in node.names}
        elif isinstance(node, ast.ImportFrom) and node.module in {"time", "uuid", "os", "random", "secrets"}:
            known_as |= {alias.asname or alias.name: f"{node.module}.{alias.name}" for alias in node.names}
    for node in ast.walk(tree):
        if isinstance(node, ast.Name | ast.Attribute):
            first, dot, rest = ast.unparse(node).partition(".")
            full = known_as.get(first, first) + dot + rest
            if full in forbidden or (first in known_as and full.split(".")[0] in {"random", "secrets"}):
                yield node.lineno, full


def test_time_ids_and_randomness_are_injected_outside_app_and_adapters() -> None:
    own_machine = ("app", "adapters")
    found = [
        f"{name_of(path)}:{line} {what}"
        for path in modules()
        if path.relative_to(PACKAGE).parts[0] not in own_machine
        for line, what in calls_of_the_machine(parsed(path))
    ]
    assert found == []


@pytest.mark.parametrize(
    "source",
    [
        "import time\ntime.time()",
        "from time import monotonic as tick\ntick()",
        "from datetime import datetime\nnow = datetime.now",
        "import datetime\ndatetime.datetime.now(tz=None)",
        "import uuid\nuuid.uuid4()",
        "from random import Random\nRandom()",
        "import secrets\nsecrets.token_hex()",
    ],
)
def test_the_check_finds_direct_clocks_and_randomness(source: str) -> None:
    assert list(calls_of_the_machine(ast.parse(source)))


def test_the_check_ignores_injected_clocks() -> None:
    source = "import time\ndef pass_(clock, ids):\n    return clock.now(), clock.monotonic(), ids.new(), time.strftime"
    assert list(calls_of_the_machine(ast.parse(source))) == []


def test_the_code_has_no_unfinished_work_markers() -> None:
    pattern = re.compile(r"\b(TO" r"DO|FIX" r"ME|XX" r"X)\b")
    found = [
        f"{name}:{number}"
        for name, text in tracked_texts()
        if name.startswith(("src/", "tests/", "scripts/", "examples/", "benchmarks/"))
        for number, line in enumerate(text.split("\n"), 1)
        if pattern.search(line)
    ]
    assert found == []


def test_no_machine_specific_path_is_tracked() -> None:
    homes = re.compile(r"(?<![\w./~-])/(?:home|Users)/[a-z][\w-]*/|(?<![\w./~-])/root/|/site-packages/")
    found = [
        f"{name}:{number}"
        for name, text in tracked_texts()
        if name != name_of(Path(__file__))
        for number, line in enumerate(text.split("\n"), 1)
        if homes.search(line)
    ]
    assert found == []


def test_no_package_registry_is_named() -> None:
    hosts = re.compile(
        r"files\.pythonhosted\.org|pypi\.org/simple|registry\.npmjs\.org|index-url|find-links", re.IGNORECASE
    )
    found = [
        f"{name}:{number}"
        for name, text in tracked_texts()
        if name != name_of(Path(__file__))
        for number, line in enumerate(text.split("\n"), 1)
        if hosts.search(line)
    ]
    assert found == []
