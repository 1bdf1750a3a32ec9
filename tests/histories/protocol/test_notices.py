"""Every notice has a documented kind, leads with its service, and has its record ids after the news."""

import ast
import re
from pathlib import Path

import pytest

import fleetwarden
from fleetwarden.domain.notices import NoticeKind, kind_of
from fleetwarden.store.repositories.audit.journal import StoredJournal
from tests.histories.protocol import history

PACKAGE = Path(fleetwarden.__file__).parent
RECORD_ID = re.compile(r"\b(?:[A-Z]|INC)-\d+\b")
TRAILING_IDS = re.compile(r" \([^()]*\)$")


def test_the_source_writes_no_notice_as_text():
    calls = [
        f"{file.name}:{node.lineno}"
        for file in PACKAGE.rglob("*.py")
        if "Untyped.TEXT" in (source := file.read_text()) or 'topic="notice"' in source
        for node in ast.walk(ast.parse(source))
        if isinstance(node, ast.Call) and re.search(r"topic='notice'.*summary=|reason=Untyped", ast.unparse(node))
        if "otice(" in ast.unparse(node) or "topic=" in ast.unparse(node)
    ]
    assert calls == []


def test_the_reference_lists_exactly_the_kinds():
    section = (
        (Path(__file__).parents[3] / "docs/reference/notify-yml.md").read_text().split("## Kinds")[1].split("##")[0]
    )
    assert re.findall(r"^\| `(\w+)`", section, re.MULTILINE) == list(NoticeKind)


@pytest.mark.parametrize("seeds", [range(3), pytest.param(range(3, 40), marks=pytest.mark.deep)], ids=["few", "many"])
def test_the_notices_of_simulated_histories_have_a_kind_and_lead_with_no_record_id(monkeypatch, seeds):
    notices, write = [], StoredJournal.write

    def recording(self, **given):
        entry = write(self, **given)
        if entry.topic == "notice":
            notices.append(entry)
        return entry

    monkeypatch.setattr(StoredJournal, "write", recording)
    for seed in seeds:
        history.run(seed)
    assert len({kind_of(entry.actor, entry.detail) for entry in notices}) > 2
    assert {entry.summary for entry in notices if kind_of(entry.actor, entry.detail) is NoticeKind.OTHER} == set()
    news = {TRAILING_IDS.sub("", entry.summary) for entry in notices}
    assert {text for text in news if RECORD_ID.search(" ".join(text.split()[:5]))} == set()
