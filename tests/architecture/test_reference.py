"""The CLI, settings and HTTP references match the code."""

import runpy

from tests.architecture.test_style import ROOT


def test_generated_pages_are_up_to_date() -> None:
    for path, text in runpy.run_path(str(ROOT / "scripts" / "reference.py"))["pages"]():
        assert path.read_text(encoding="utf-8") == text, f"{path.name} is stale: run `make docs`"
