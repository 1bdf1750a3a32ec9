"""The transcripts of a page: commands after a `$` prompt, each with the lines of its output that the page shows.

With FLEETWARDEN_TRANSCRIPTS=update, a transcript that has drifted is replaced by the command's whole output.
"""

import os
import re
import textwrap
import time
from contextlib import contextmanager
from typing import NamedTuple

from tests.manual_parts import Part

UPDATING = os.environ.get("FLEETWARDEN_TRANSCRIPTS") == "update"
PATIENCE_S = 10 if UPDATING else 90

_STEP = re.compile(
    r"""^(?P<indent>\ {4,})\$\ (?P<command>(?:.*\\\n)*.*)\n
        (?P<shown>(?:\n?(?P=indent)(?!\$\ ).+\n)*)""",
    re.MULTILINE | re.VERBOSE,
)
_BLOCK = re.compile(r"^ *```\w*\n((?s:.*?))^ *```|(?<=\n\n)((?:\n? {4}.*\n)+)", re.MULTILINE)
_VOLATILE = re.compile(
    r"""\d{4}-\d\d-\d\d | \d\d:\d\d(?::\d\d)?     # a date or time
      | \b[\d.]+\ (?:ms|s|min)\b                  # a duration
      | \b[A-Z]+-\d+ | \b[0-9a-f]{8,}\b           # an id
      | \d+\ rows | schema\ \d+ | fleetwarden\ \d\S+
      | (?<=pid\ )\d+ | (?<=127\.0\.0\.1:)\d+""",
    re.VERBOSE,
)
# Commands that change nothing, and so can be repeated until the plane has reacted.
_READS = re.compile(r"fleetwarden (status|explain|doctor|versions|history|updates$|\w+ (list|show|status|report))|logs")


class Step(NamedTuple):
    command: str
    shown: list[str]

    def missing_from(self, output):
        """The shown lines that the output lacks. Times, ids and spacing may differ, and `…` stands for any text."""
        lines = [_steady(line) for line in output.splitlines()]

        def occurs(shown):
            pattern = ".*".join(re.escape(part.strip()) for part in _steady(shown).split("…"))
            return any(re.fullmatch(pattern, line) for line in lines)

        return [line for line in self.shown if line.strip() and not occurs(line)]


def _steady(line):
    return " ".join(_VOLATILE.sub("#", line).split())


def steps_of(page):
    matches = _STEP.finditer(page.read_text())
    return [Step(match["command"], textwrap.dedent(match["shown"]).splitlines()) for match in matches]


class Transcript:
    """Runs a page's commands in order. `local` maps the page's example names and addresses to the test's own."""

    def __init__(self, page, shell, local):
        self.page, self.shell, self.local = page, shell, local
        self.steps, self.position = steps_of(page), 0

    @property
    def remaining(self):
        return self.steps[self.position :]

    def block(self, containing):
        """The page's first code block with this text, such as a file that the reader is to write."""
        blocks = (fenced or indented for fenced, indented in _BLOCK.findall(self.page.read_text()))
        return self._localised(textwrap.dedent(next(block for block in blocks if containing in block)))

    def run(self, through=None, *, code=0):
        """Run the steps up to the next one whose command contains `through`, or else all that remain."""
        while self.remaining:
            command = self.remaining[0].command
            is_last = through is not None and through in command
            self._run_next(code if is_last else 0)
            if is_last:
                return
        assert through is None, f"{self.page.name} has no further command with {through!r}"

    def shows(self, containing, read):
        """Check the next step against `read()`, for a command that the test has started by itself."""
        assert containing in self.remaining[0].command
        self._compare(read, repeatable=True)

    def _run_next(self, code):
        command = self.remaining[0].command

        def read():
            ran = self.shell(self._localised(command))
            assert ran.code == code, (command, ran)
            return ran.out + ran.err

        self._compare(read, repeatable=bool(_READS.search(command)))

    def _compare(self, read, *, repeatable):
        step, deadline = self.remaining[0], time.monotonic() + PATIENCE_S * repeatable
        while missing := step.missing_from(output := self._as_documented(read())):
            if time.monotonic() > deadline:
                assert UPDATING, f"{self.page.name}: {step.command} does not print {missing}, but:\n{output}"
                self._write(output)
                break
            time.sleep(0.5)
        self.position += 1

    def _write(self, output):
        text = self.page.read_text()
        match = list(_STEP.finditer(text))[self.position]
        lines = [line.rstrip() for line in output.strip("\n").splitlines()]
        shown = textwrap.indent("".join(f"{line}\n" for line in lines), match["indent"])
        self.page.write_text(text[: match.start("shown")] + shown + text[match.end("shown") :])

    def _localised(self, text):
        for documented, own in self.local.items():
            text = text.replace(documented, str(own))
        return text

    def _as_documented(self, text):
        for documented, own in self.local.items():
            text = text.replace(str(own), documented)
        return text


@contextmanager
def transcript(page, shell, local=None):
    """A page or a section, by its link from the repository's root. The test fails if it leaves a step out."""
    opened = Transcript(Part(page), shell, local or {})
    assert opened.steps
    yield opened
    assert opened.remaining == []
