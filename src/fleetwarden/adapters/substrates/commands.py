"""Parse the commands and placeholders of a substrate block."""

import re
import shlex
from collections.abc import Mapping

from fleetwarden.adapters.substrates.placeholders import placeholders
from fleetwarden.domain.parsing.nodes import Findings, Node
from fleetwarden.domain.parsing.values import close, text, texts

_SHELL_SYNTAX = re.compile(r"""'[^']*'|"(?:[^"\\]|\\.)*"|\\.|([|&;<>`$\n]|^\w+=)""")  # group 1: outside quotes


class Placeholders:
    """Rejects placeholders that are unknown or have no value for this service."""

    def __init__(self, findings: Findings, known: tuple[str, ...], available: Mapping[str, bool] = {}) -> None:
        self.findings = findings
        self.known = known
        self.available = available

    def check(self, field: str, node: Node, value: str | None) -> None:
        """Report each placeholder in the value that is unknown or refers to something undeclared."""
        for name in placeholders(value) if value else ():
            if name not in self.known:
                known = ", ".join(f"{{{placeholder}}}" for placeholder in self.known)
                reason = f"{field}: unknown placeholder {{{name}}}{close(name, self.known)}; known are {known}"
                self.findings.problem(node, f"{reason}; {{{{{name}}}}} stands for the plain text {{{name}}}")
            elif not self.available.get(name, True):
                self.findings.problem(node, f"{field}: {{{name}}} is used, but no {name} is declared")

    def check_each(self, field: str, node: Node, values: tuple[str, ...] | None) -> None:
        if values is not None:
            for place, value in enumerate(values):
                self.check(f"{field}[{place}]", node.items()[place] if node.is_list else node, value)


def read_command(findings: Findings, field: str, node: Node) -> tuple[str, ...] | None:
    """Parse a command, given as a list or as a string that is split into words. No shell runs it."""
    if not isinstance(node.value, str):
        return texts(findings, field, node)
    if (line := text(findings, field, node, lines=True)) is None:
        return None
    line = line.replace("\\\n", " ").strip()
    try:
        words = tuple(shlex.split(line))
    except ValueError as error:
        findings.problem(node, f"{field}: {str(error).lower()}; correct the quoting, or write a list")
        return None
    if syntax := next(filter(None, _SHELL_SYNTAX.findall(line)), ""):
        findings.problem(node, f'{field}: {syntax!r} needs a shell: write [sh, -c, "..."]')
    elif not words:
        findings.problem(node, f"{field}: empty text")
    return words or None
