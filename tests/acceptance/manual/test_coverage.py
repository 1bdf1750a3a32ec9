"""Every how-to on a path of docs/README.md shows real output, and a test runs every transcript of the manual."""

import re

import pytest

from tests.acceptance.manual.transcripts import ROOT, Step, steps_of

pytestmark = pytest.mark.smoke
HOW_TOS = ROOT / "docs/how-to"
QUOTES_MESSAGES = "why-is-it-waiting"  # tests/architecture/test_help_entries.py checks its quotes


def test_every_how_to_on_a_path_shows_output():
    rows = [line for line in (ROOT / "docs/README.md").read_text().splitlines() if line.startswith("|")]
    names = set(re.findall(r"how-to/([\w-]+)\.md", "\n".join(rows))) - {QUOTES_MESSAGES}
    assert names
    assert [name for name in names if not any(step.shown for step in steps_of(HOW_TOS / f"{name}.md"))] == []


def test_every_how_to_with_a_transcript_has_a_test():
    tests = "".join(file.read_text() for file in (ROOT / "tests/acceptance").rglob("test_*.py"))
    played = set(re.findall(r'(?:how_to\("|transcript\("docs/how-to/)([\w-]+)', tests))
    assert {page.stem for page in HOW_TOS.glob("*.md") if steps_of(page)} == played


def test_a_changed_word_is_drift_and_a_changed_time_or_id_is_not():
    step = Step("fleetwarden approvals grant A-1", ["Granted A-1 at 10:56:46,  3 s ago", "rule … auto"])
    assert step.missing_from("Granted A-7 at 11:00:01, 12 s ago\nrule policy.yml:6 auto\nmore") == []
    assert step.missing_from("Granted A-7 at 11:00:01, 12 s ago, in vain\nrule auto") == step.shown[:1]
