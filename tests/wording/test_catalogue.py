"""Every code has words, and every reason that the source makes has the arguments of its entry."""

import ast
import importlib
import pkgutil
from pathlib import Path

import msgspec

import fleetwarden
from fleetwarden.domain.reasons import Code, Reason, Untyped
from fleetwarden.wording.catalogue import CATALOGUE
from fleetwarden.wording.help_entries import entries
from fleetwarden.wording.speaker import FIELD, Speaker, say

SOURCE = Path(fleetwarden.__file__).parent


def areas():
    for module in pkgutil.walk_packages([str(SOURCE / "domain")], "fleetwarden.domain."):
        importlib.import_module(module.name)
    return {area.__name__: area for area in Code.__subclasses__()}


def test_each_code_is_unique_and_has_an_entry():
    codes = [code.value for area in areas().values() for code in area]
    assert sorted(codes) == sorted(CATALOGUE)


def test_each_entry_names_help_that_exists():
    assert {entry.help for entry in CATALOGUE.values()} - {""} <= set(entries())


def test_each_reason_has_the_arguments_of_its_entry():
    known, lacking = areas(), []
    for file in SOURCE.rglob("*.py"):
        if ".of(" not in (text := file.read_text()):
            continue
        for node in ast.walk(ast.parse(text)):
            match node:
                case ast.Call(func=ast.Attribute(ast.Attribute(ast.Name(area), member), "of")) if area in known:
                    given = {keyword.arg for keyword in node.keywords}
                    entry = CATALOGUE[known[area][member]]
                    needed = {name for name, _ in FIELD.findall(entry.text + entry.more)}
                    if None not in given and needed - given:
                        lacking.append((file.name, node.lineno, needed - given))
    assert lacking == []


def test_an_optional_part_needs_all_its_fields():
    template = "{name} is up[, on {version:version}][ after {wait_s:duration}]"
    assert Speaker().fill(template, {"name": "web", "wait_s": 90}) == "web is up after 1 min 30 s"
    assert Speaker({"a:1": "1"}).fill(template, {"name": "web", "version": "a:1"}) == "web is up, on 1"


def test_an_argument_is_never_read_as_a_template():
    assert say(Untyped.TEXT.of(text="[{text}] {0}")) == "[{text}] {0}"


def test_a_nested_reason_survives_the_store():
    reason = Untyped.TEXT.of(text=(Untyped.TEXT.of(text="one", output="FATAL"), "two"))
    assert msgspec.json.decode(msgspec.json.encode(reason), type=Reason) == reason


def test_a_code_of_a_later_release_can_be_read():
    assert say(Reason(code="out_of_luck")) == "out of luck"
