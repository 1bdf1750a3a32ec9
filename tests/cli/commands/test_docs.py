"""`docs` prints the reference pages that starter files and hints point to."""

import re
from pathlib import Path

from typer.testing import CliRunner

import fleetwarden
from fleetwarden.cli.application import application


def test_every_page_that_the_product_points_to_is_printed():
    package = Path(fleetwarden.__file__).parent
    files = [*(package / "data/starter").glob("[a-z]*"), package / "app/diagnostics/doctor.py"]
    pages = {page for file in files for page in re.findall(r"fleetwarden docs ([a-z-]+)", file.read_text())}
    assert {"fleet-yml", "settings"} <= pages <= set(CliRunner().invoke(application(), ["docs"]).output.split())
    assert CliRunner().invoke(application(), ["docs", "fleet.yml"]).output.startswith("# fleet.yml")


def test_every_page_for_users_is_printed():
    manual = Path(__file__).parents[3] / "docs"
    pages = {page.stem for page in manual.rglob("*.md") if page.parent.name != "development"} - {"README"}
    assert {Path(name).name for name in CliRunner().invoke(application(), ["docs"]).output.split()} == pages
    assert CliRunner().invoke(application(), ["docs", "explanation/limits"]).output.startswith("# Limits")


def test_an_unknown_page_names_the_known_ones():
    error = CliRunner().invoke(application(), ["docs", "../index"]).exception
    assert "fleet-yml" in error.hint


def test_the_help_that_a_message_names_is_printed():
    entry = CliRunner().invoke(application(), ["docs", "missing-data-folder"]).output
    assert (entry.startswith("# Missing data folder\n"), "mv -T" in entry, "Slow job" in entry) == (True, True, False)
    assert "### Slow job" in CliRunner().invoke(application(), ["docs", "why-is-it-waiting"]).output
