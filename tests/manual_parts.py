"""A page of the manual, or one section of it, by its link: `docs/how-to/install.md#run-under-systemd`."""

import re
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]


def anchor_of(heading):
    """The link fragment that GitHub derives from a heading."""
    return re.sub(r"[^\w -]", "", heading).lower().replace(" ", "-")


class Part:
    """Reads and writes like a file. A section reaches from its second-level heading to the next."""

    def __init__(self, link):
        self.name = link
        path, _, self.anchor = link.partition("#")
        self.file = ROOT / path

    def read_text(self):
        _, text, _ = self._split()
        return text

    def write_text(self, text):
        before, _, after = self._split()
        self.file.write_text(before + text + after, encoding="utf-8")

    def _split(self):
        text = self.file.read_text(encoding="utf-8")
        if not self.anchor:
            return "", text, ""
        for section in re.finditer(r"^## (.*)\n(?:(?!## ).*\n)*", text, re.MULTILINE):
            if anchor_of(section[1]) == self.anchor:
                return text[: section.start()], section[0], text[section.end() :]
        raise AssertionError(f"the manual has no {self.name}")
