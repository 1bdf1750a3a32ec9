"""The docs cover every setting, command, route and metric, and refer only to things that exist."""

import ast
import functools
import importlib
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import typer

from tests.architecture.test_style import PACKAGE, ROOT, modules, parsed
from tests.manual_parts import anchor_of

PAGES = [ROOT / "README.md", ROOT / "CONTRIBUTING.md", ROOT / "SECURITY.md", *sorted((ROOT / "docs").rglob("*.md"))]
LEVELS = {"IMPLEMENTED", "LAB-PROVEN", "LIVE", "1M-CERTIFIED"}
METRIC_TYPES = {"Counter", "Gauge", "Histogram", "Summary", "Info", "Enum"}
HTTP_METHODS = {"get", "post", "put", "patch", "delete"}


@functools.cache
def documented() -> str:
    """Everything under docs/, as one text."""
    return "\n".join(page.read_text(encoding="utf-8") for page in PAGES if "docs" in page.parts)


def is_documented(name: str) -> bool:
    """Whether the name appears in the docs as a whole word."""
    return re.search(rf"(?<![\w-]){re.escape(name)}(?![\w-])", documented()) is not None


def load(module: str) -> Any:
    """Import the module, or skip the test if it does not exist. A broken module fails the test."""
    try:
        found = importlib.import_module(module)
    except ModuleNotFoundError as missing:
        if not missing.name or not f"{module}.".startswith(missing.name + "."):
            raise
        found = None
    if found is None or found.__file__ is None:  # an empty folder is importable, too
        pytest.skip(f"{module} does not exist yet")
    return found


def setting_names(settings: Any) -> Iterator[str]:
    """The environment variables of a pydantic-settings class: an alias where given, else prefix and field name."""
    prefix = settings.model_config.get("env_prefix", "")
    for name, field in settings.model_fields.items():
        alias = field.validation_alias or field.alias
        choices = getattr(alias, "choices", [alias]) if alias else [f"{prefix}{name}"]
        yield next(str(choice) for choice in choices).upper()


def test_every_setting_is_documented() -> None:
    settings = load("fleetwarden.app.settings").Settings
    assert [name for name in setting_names(settings) if not is_documented(name)] == []


def command_names(command: Any, words: tuple[str, ...] = ()) -> Iterator[str]:
    """Yield every visible command of a click tree, as typed."""
    children = getattr(command, "commands", None)
    if children is None:
        yield " ".join(words)
        return
    for name, child in children.items():
        if not child.hidden:
            yield from command_names(child, (*words, name))


def command_tree() -> Any:
    """The click command behind the `fleetwarden` script."""
    return typer.main.get_command(load("fleetwarden.cli.application").application())


def test_every_command_is_documented() -> None:
    lacking = [name for name in command_names(command_tree()) if not is_documented(f"fleetwarden {name}")]
    assert lacking == []


def shown_commands() -> Iterator[tuple[str, list[str]]]:
    """Commands that pages show: at the start of a line of an example, or between backticks."""
    shown = re.compile(r"(?:^(?: {4}\s*|\t)(?:\$ )?(?:\.venv/bin/)?|^|`)fleetwarden ([a-z][a-z -]*)", re.MULTILINE)
    for page in PAGES:
        text = page.read_text(encoding="utf-8")
        for match in shown.finditer(text):
            line = text.count("\n", 0, match.start()) + 1
            is_fenced = text.count("```", 0, match.start()) % 2
            if is_fenced or not match.group().startswith("fleetwarden"):  # a sentence may begin with the name
                yield f"{page.relative_to(ROOT)}:{line}", match.group(1).split()


def test_pages_show_only_commands_that_exist() -> None:
    tree = command_tree()
    wrong = []
    for where, words in shown_commands():
        command = tree
        for word in words:
            children = getattr(command, "commands", None)
            if children is None or word.startswith("--"):  # an option of the group's default command
                break
            if word not in children:
                wrong.append(f"{where} {' '.join(words)}")
                break
            command = children[word]
    assert wrong == []


def routes() -> Iterator[str]:
    """Paths that the web package's decorators declare; a router's prefix is not repeated there."""
    for path in modules():
        if PACKAGE / "web" not in path.parents:
            continue
        for node in ast.walk(parsed(path)):
            if (
                isinstance(node, ast.Call)
                and isinstance(node.func, ast.Attribute)
                and node.func.attr in HTTP_METHODS
                and node.args
                and isinstance(node.args[0], ast.Constant)
                and str(node.args[0].value).startswith("/")
            ):
                yield str(node.args[0].value)


def without_names(path: str) -> str:
    """Strip parameter names, so that `/approvals/{id}` equals `/approvals/{approval_id:path}`."""
    return re.sub(r"\{[^}]*\}", "{}", path)


def test_every_route_is_documented() -> None:
    load("fleetwarden.web")
    text = without_names(documented())
    lacking = [route for route in routes() if not re.search(rf"{re.escape(without_names(route))}(?![\w{{/-]*\w)", text)]
    assert lacking == []


def metrics() -> Iterator[str]:
    """Names of Prometheus metrics that the source makes, as they are exposed."""
    for path in modules():
        for node in ast.walk(parsed(path)):
            if not isinstance(node, ast.Call) or not node.args or not isinstance(node.args[0], ast.Constant):
                continue
            kind = ast.unparse(node.func).rpartition(".")[2]
            name = node.args[0].value
            if isinstance(name, str) and (kind in METRIC_TYPES or kind.endswith("MetricFamily")):
                counts = kind.startswith("Counter") and not name.endswith("_total")
                yield f"{name}_total" if counts else name


@pytest.mark.slow
def test_every_metric_is_documented() -> None:
    assert [name for name in metrics() if not is_documented(name)] == []


def anchors(page: Path) -> set[str]:
    """The link fragments that GitHub derives from a page's headings."""
    headings = re.findall(r"^#+ (.*)$", page.read_text(encoding="utf-8"), re.MULTILINE)
    return {anchor_of(heading) for heading in headings}


def test_links_and_their_anchors_resolve() -> None:
    broken = []
    for page in [*PAGES, ROOT / "CHANGELOG.md", ROOT / "benchmarks/README.md", *ROOT.glob("examples/*/README.md")]:
        for target in re.findall(r"\]\(([^)\s]+)\)", page.read_text(encoding="utf-8")):
            if re.match(r"[a-z]+:", target):
                continue
            path, _, anchor = target.partition("#")
            linked = page.parent / path if path else page
            if not linked.exists() or (anchor and anchor not in anchors(linked)):
                broken.append(f"{page.relative_to(ROOT)} -> {target}")
    assert broken == []


def test_the_index_lists_every_page() -> None:
    index = ROOT / "docs/README.md"
    listed = {index.parent / link for link in re.findall(r"\]\(([\w/-]+\.md)", index.read_text(encoding="utf-8"))}
    assert set(index.parent.rglob("*.md")) - listed == {index}


def test_every_claim_has_a_level_and_a_test() -> None:
    table = (ROOT / "docs/development/claims.md").read_text(encoding="utf-8").split("| Claim |")[1]
    rows = [[cell.strip() for cell in line.strip("|").split("|")] for line in table.split("\n")[2:] if line.strip()]
    assert rows
    for claim, level, shown_by in rows:
        assert level in LEVELS, claim
        for test in re.split(r"[, ]+", shown_by):
            file, _, name = Path(test.strip("`")).as_posix().partition("::")
            assert (ROOT / file).is_file(), claim
            assert not name or f"def {name}(" in (ROOT / file).read_text(encoding="utf-8"), claim
