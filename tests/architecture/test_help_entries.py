"""The page "Why is it waiting?" quotes messages that the product really has, and each leads to its own entry."""

import ast
import functools

import pytest

from fleetwarden.wording.help_entries import entries, entries_for, page_text
from tests.architecture.test_docs import anchors
from tests.architecture.test_offered_commands import text_of
from tests.architecture.test_style import ROOT, modules, parsed

QUOTES = [(entry.anchor, parts) for entry in entries().values() for parts in entry.quotes]


@functools.cache
def source_texts():
    """Every string of the source that is no docstring. A word stands for each value that an f-string fills in."""
    texts = []
    for path in modules():
        nodes = list(ast.walk(parsed(path)))
        docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
        texts += [text_of(node) for node in nodes if node not in docstrings]
    return [text for text in texts if text]


def has_in_order(text, parts):
    for part in parts:
        _, found, text = text.partition(part)
        if not found:
            return False
    return True


def test_every_heading_is_an_entry_with_its_own_anchor_and_a_message():
    assert len(entries()) == page_text().count("\n### ") > 0
    assert entries().keys() <= anchors(ROOT / "docs/how-to/why-is-it-waiting.md")
    assert [name for name, entry in entries().items() if not entry.quotes] == []
    assert entries().keys().isdisjoint(page.stem for page in (ROOT / "docs/reference").glob("*.md"))


@pytest.mark.slow
def test_every_quoted_message_occurs_in_the_source():
    texts = source_texts()
    assert ["…".join(parts) for _, parts in QUOTES if not any(has_in_order(text, parts) for text in texts)] == []


def test_every_quoted_message_leads_to_its_entry_alone():
    for anchor, parts in QUOTES:
        assert [entry.anchor for entry in entries_for(f"web: {'x'.join(parts)}")] == [anchor], parts


def test_other_texts_lead_nowhere():
    assert entries_for(None, "", "web has recovered, 1 of 1 ready", "it requires approval") == []
