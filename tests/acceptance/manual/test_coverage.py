"""Every how-to on a path of docs/README.md shows real output, and a test runs every transcript of the manual."""

import re

import pytest

from tests.acceptance.manual.transcripts import Step, steps_of
from tests.manual_parts import ROOT, Part

pytestmark = pytest.mark.smoke
QUOTES_MESSAGES = "docs/how-to/why-is-it-waiting.md"  # tests/architecture/test_help_entries.py checks its quotes


def test_every_how_to_on_a_path_shows_output():
    paths = Part("docs/README.md#where-to-start").read_text()
    links = {f"docs/{link}" for link in re.findall(r"how-to/[\w-]+\.md(?:#[\w-]+)?", paths)} - {QUOTES_MESSAGES}
    assert links
    assert [link for link in links if not any(step.shown for step in steps_of(Part(link)))] == []


def test_every_transcript_of_a_how_to_has_a_test():
    tests = "".join(file.read_text() for file in (ROOT / "tests/acceptance").rglob("test_*.py"))
    links = set(re.findall(r'(?:how_to\("|transcript\("docs/how-to/)([\w.#-]+)', tests))
    played = [step for link in links for step in steps_of(Part(f"docs/how-to/{link}"))]
    shown = [step for page in (ROOT / "docs/how-to").glob("*.md") for step in steps_of(page)]
    assert sorted(shown) == sorted(played)


def test_a_changed_word_is_drift_and_a_changed_time_or_id_is_not():
    step = Step("fleetwarden approvals grant A-1", ["Granted A-1 at 10:56:46,  3 s ago", "rule … auto"])
    assert step.missing_from("Granted A-7 at 11:00:01, 12 s ago\nrule policy.yml:6 auto\nmore") == []
    assert step.missing_from("Granted A-7 at 11:00:01, 12 s ago, in vain\nrule auto") == step.shown[:1]
