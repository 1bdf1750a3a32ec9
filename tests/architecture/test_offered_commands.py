"""Every command that the manual, a message or a page offers is accepted by the CLI's own parser."""

import ast
import re
import shlex

import pytest
import typer

from fleetwarden.cli.application import application
from tests.architecture.test_docs import PAGES
from tests.architecture.test_style import PACKAGE, ROOT, modules, parsed

VALUE = "VALUE"  # in place of what a message fills in
IN_MANUAL = re.compile(
    r"(?:^(?: {4}\s*(?:\$ )?(?:\.venv/bin/)?|\$ )fleetwarden (?!\d)(.*)|`fleetwarden ([^`]*)`)", re.MULTILINE
)  # the name before a version number is the banner in a transcript
IN_MESSAGE = re.compile(r"(?:^|[`(>]|: |\b(?:run|see|with|or) )fleetwarden (?!does |failed )([a-z][^`);,<\n]*)")


def text_of(node):
    if isinstance(node, ast.JoinedStr):
        return "".join(each.value if isinstance(each, ast.Constant) else VALUE for each in node.values)
    return node.value if isinstance(node, ast.Constant) and isinstance(node.value, str) else ""


def in_manual():
    for page in (*PAGES, ROOT / "CHANGELOG.md", *ROOT.glob("examples/*/README.md")):
        for found in IN_MANUAL.finditer(page.read_text().replace("\\\n", " ")):
            yield page.name, found[1] or found[2]


def in_messages():
    for path in (each for each in modules() if "fleetwarden " in each.read_text()):
        nodes = list(ast.walk(parsed(path)))
        parts = {part for node in nodes if isinstance(node, ast.JoinedStr) for part in node.values}
        for text in (text_of(node) for node in nodes if node not in parts):
            yield from ((path.name, line) for line in IN_MESSAGE.findall(text))
    for path in (PACKAGE / "web/templates").glob("*.html"):
        yield from ((path.name, line) for line in re.findall(r"<code>fleetwarden ([^<]*)", path.read_text()))


def problem(root, line):
    """Arguments may be missing, as where a sentence only names a command."""
    line = re.split(r"\s(?:#|\|\|?|&&?|2?>|\[)", line)[0]
    words = shlex.split(line) if line.count('"') % 2 == line.count("'") % 2 == 0 else line.split()
    command, words = root, [word.rstrip(".:") for word in words]
    while words and hasattr(command, "commands") and not words[0].startswith("-"):
        if VALUE in words[0] or words[0] == "…" or words[0].isupper():
            return ""
        if not set(names := words.pop(0).split("|")) <= set(command.commands):
            return f"no command {names}"
        command = command.commands[names[0]]
    own = command.commands.values() if hasattr(command, "commands") and command is not root else [command]
    errors = [refusal(each, words) for each in own]  # a group passes its options to a default command
    return errors[0] if all(errors) else ""


def refusal(command, words):
    try:
        command.make_parser(typer.Context(command)).parse_args([*words, VALUE])
    except Exception as error:  # noqa: BLE001 (the parser's errors are private to Typer)
        return str(error)
    return ""


@pytest.mark.parametrize("offered", [in_manual, in_messages])
def test_every_offered_command_parses(offered):
    root, lines = typer.main.get_command(application()), dict.fromkeys(offered())
    assert len(lines) > 100
    assert [(*each, found) for each in lines if (found := problem(root, each[1]))] == []


@pytest.mark.parametrize("line", ["aprovals list", "approvals grand A-1", "rollback web --reasen x"])
def test_a_wrong_command_is_found(line):
    assert problem(typer.main.get_command(application()), line)
