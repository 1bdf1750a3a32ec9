"""`docs` prints the reference pages that starter files and hints point to."""

import re
from pathlib import Path

from typer.testing import CliRunner

import fleetwarden
from fleetwarden.cli import app


def test_every_page_that_the_product_points_to_is_printed():
    package = Path(fleetwarden.__file__).parent
    files = [*(package / "data/starter").glob("[a-z]*"), package / "app/diagnostics/doctor.py"]
    pages = {page for file in files for page in re.findall(r"fleetwarden docs ([a-z-]+)", file.read_text())}
    assert {"fleet-yml", "settings"} <= pages <= set(CliRunner().invoke(app, ["docs"]).output.split())
    assert CliRunner().invoke(app, ["docs", "fleet.yml"]).output.startswith("# fleet.yml")


def test_an_unknown_page_names_the_known_ones():
    error = CliRunner().invoke(app, ["docs", "../index"]).exception
    assert "fleet-yml" in error.hint


def test_the_help_that_a_message_names_is_printed():
    entry = CliRunner().invoke(app, ["docs", "missing-data-folder"]).output
    assert (entry.startswith("# Missing data folder\n"), "mv -T" in entry, "Slow job" in entry) == (True, True, False)
    assert "### Slow job" in CliRunner().invoke(app, ["docs", "why-is-it-waiting"]).output
