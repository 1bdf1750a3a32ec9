"""The transcripts of a page: commands after a `$` prompt, each with the lines of its output that the page shows."""

import re
from typing import NamedTuple

_STEP = re.compile(r"^    \$ (.*)\n((?:    (?!\$ ).*\n)*)", re.MULTILINE)
_VOLATILE = re.compile(r"\d\d:\d\d(?::\d\d)?|\b[A-Z]+-\d+|(?<=pid )\d+|[\d.]+ (?:s|min) (?:ago|after)")


class Step(NamedTuple):
    command: str
    shown: list[str]

    def missing_from(self, output):
        """The shown lines that the output lacks. Times, ids and spacing may differ, and `…` stands for any text."""
        lines = [_steady(line) for line in output.splitlines()]

        def occurs(shown):
            pattern = ".*".join(re.escape(part.strip()) for part in _steady(shown).split("…"))
            return any(re.match(pattern, line) for line in lines)

        return [line for line in self.shown if not occurs(line)]


def _steady(line):
    return " ".join(_VOLATILE.sub("#", line).split())


def steps_of(page):
    return [Step(command, shown.splitlines()) for command, shown in _STEP.findall(page.read_text(encoding="utf-8"))]
