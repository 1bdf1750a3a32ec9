"""Reporting: collects each benchmark's figures and ends the run with Markdown tables in the performance page's order.

A benchmark reports one table row per call, under a heading of the page.  Rows with the same columns form a table:

    figures("Real processes", {"Processes": 100, "Start, s": 4.2, "supervisord": 2.6})

A test that uses only pytest-benchmark is reported under its file's name, with its median time and `extra_info`.
"""

import os
import platform
import re
from collections import defaultdict
from pathlib import Path

import psutil
import pytest

from tests.conftest import postgresql, pytest_runtest_setup  # noqa: F401 - the shared server and the `needs` mark

ROOT = Path(__file__).parent.parent
PAGE = ROOT / "benchmarks/README.md"
OUTPUT = ROOT / ".benchmarks"
ROWS = defaultdict(lambda: defaultdict(list))  # section -> columns -> rows
SECONDS = defaultdict(float)  # by file, with set-up and teardown
LOAD_AT_START = os.getloadavg()[0]


def add_row(section, row):
    ROWS[section][tuple(row)].append(list(row.values()))


@pytest.fixture
def figures():
    """`figures(section, row)` adds a row, given as a mapping from column to value."""
    return add_row


def pytest_runtest_makereport(item, call):
    SECONDS[item.path.name] += call.duration
    if call.when != "call" or call.excinfo or "figures" in item.funcargs:
        return
    if benchmark := item.funcargs.get("benchmark"):
        timed = {"Median, s": benchmark.stats["median"]} if benchmark.stats else {}
        add_row(item.path.name, {"Benchmark": item.name, **timed, **benchmark.extra_info})


def cell(value):
    """Numbers have three significant digits, or all of their integer part."""
    if isinstance(value, dict):
        return "; ".join(f"{name}: {cell(part)}" for name, part in value.items())
    if isinstance(value, int | float):
        return f"{value:,.0f}" if abs(value) >= 100 else f"{value:.3g}"
    return str(value)


def table(columns, rows):
    rule = "".join("---:|" if isinstance(value, int | float) else "---|" for value in rows[0])
    header, *body = ("| " + " | ".join(map(cell, row)) + " |" for row in (columns, *rows))
    return "\n".join([header, "|" + rule, *body]) + "\n"


def section_tables(section, page):
    """The tables of a section, ordered like those on the page with the same header."""
    text = page.partition(f"\n## {section}\n")[2].partition("\n## ")[0]
    tables = [table(columns, rows) for columns, rows in ROWS[section].items()]
    return sorted(tables, key=lambda new: len(text.partition(new.partition("\n")[0])[0]))


def updated(section_text, tables):
    """A section of the page, with each table replaced by the new one that has the same header."""
    by_header = {new.partition("\n")[0]: new for new in tables}
    return re.sub(r"(?m)(?:^\|.*\n)+", lambda old: by_header.get(old[0].partition("\n")[0], old[0]), section_text)


@pytest.hookimpl(trylast=True)
def pytest_terminal_summary(terminalreporter):
    if not SECONDS:
        return
    page = PAGE.read_text()
    sections = {text.partition("\n")[0].removeprefix("## "): text for text in re.split(r"(?m)^(?=## )", page)}
    tables = {name: section_tables(name, page) for name in {**sections, **ROWS} if name in ROWS}
    machine = (
        f"{os.cpu_count()} cores, {psutil.virtual_memory().total / 1e9:.0f} GB, Python {platform.python_version()}"
    )
    parts = [
        f"{machine}, load average {LOAD_AT_START:.1f} before the run, {sum(SECONDS.values()) / 60:.1f} minutes.\n",
        "Seconds by file: " + ", ".join(f"{name} {seconds:.0f}" for name, seconds in SECONDS.items()) + ".\n",
    ]
    for name, new in tables.items():
        parts += [f"## {name}\n", *new]
    for outcome in ("skipped", "failed", "error"):
        for report in terminalreporter.stats.get(outcome, []):
            reason = report.longrepr[2] if outcome == "skipped" else outcome
            parts.append(f"Not measured: {report.nodeid} ({reason})\n")
    OUTPUT.mkdir(exist_ok=True)
    (OUTPUT / "figures.md").write_text("\n".join(parts))
    (OUTPUT / PAGE.name).write_text("".join(updated(text, tables.get(name, [])) for name, text in sections.items()))
    terminalreporter.section(f"{OUTPUT.name}/figures.md; the page with these tables is {OUTPUT.name}/{PAGE.name}")
    terminalreporter.write("\n".join(parts))
