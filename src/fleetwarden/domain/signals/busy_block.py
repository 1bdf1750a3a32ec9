"""The `busy:` block of a service: how to read the work that each of its replicas has in progress."""

import re
from collections.abc import Mapping
from typing import Final

from msgspec.structs import replace

from fleetwarden.domain.parsing.nodes import Findings, Node
from fleetwarden.domain.parsing.values import number, text, texts
from fleetwarden.domain.records import Record
from fleetwarden.domain.signals.model import Scrape
from fleetwarden.domain.signals.scrapes import is_page_path, read_scrape

WAIT_S: Final = 86_400.0
WAIT_S_MAX: Final = 30 * WAIT_S
_KEYS_BY_FORM: Final = {"metric": ("port", "path"), "http": ("value",), "command": ()}
_OWN_URL: Final = re.compile(r"http://\{address\}(?::([0-9]{1,5}|\{port\}))?(/[^?]*)?(\?[\w.~%=&+,:-]*)?", re.ASCII)
_EXPECTED: Final = "expected one of metric, http and command, as in {metric: jobs_running}, or false"


class JsonValueAt(Record):
    """A value in a JSON document that the replica serves. Without `port`, the replica's own applies."""

    port: int | None
    path: str
    value: str  # a dotted path


class BusyBlock(Record):
    """One form of a reading, or none for `busy: false`. After `wait_s`, a person is notified."""

    scrape: Scrape | None = None
    document: JsonValueAt | None = None
    command: tuple[str, ...] = ()
    wait_s: float = WAIT_S

    @property
    def is_off(self) -> bool:
        return not (self.scrape or self.document or self.command)


def read_busy(findings: Findings, node: Node, *, runs_commands: bool) -> BusyBlock | None:
    """Parse the block, or record at least one problem and return None."""
    if node.value is False:
        return BusyBlock()
    forms = [form for form in _KEYS_BY_FORM if node.mapping and node.get(form) is not None]
    if len(forms) != 1:
        findings.problem(node, f"busy: {_EXPECTED}")
        return None
    before, [form] = len(findings.problems), forms
    keys = findings.keys(node, (form, *_KEYS_BY_FORM[form], "wait_s"))
    if form == "metric":
        block = BusyBlock(scrape=read_scrape(findings, "busy", node, keys, mean=False))
    elif form == "http":
        block = BusyBlock(document=_read_http_json(findings, keys))
    else:
        block = BusyBlock(command=texts(findings, "busy.command", keys["command"]) or ())
        if not runs_commands:
            findings.problem(keys["command"], "busy.command is for processes and containers: use metric or http")
    if "wait_s" in keys:
        block = replace(block, wait_s=number(findings, "busy.wait_s", keys["wait_s"], 1, WAIT_S_MAX) or WAIT_S)
    return block if len(findings.problems) == before else None


def _read_http_json(findings: Findings, keys: Mapping[str, Node]) -> JsonValueAt | None:
    """Parse `busy.http` and `busy.value`. Problems never quote the URL, since its query may contain a key."""
    url = _OWN_URL.fullmatch(keys["http"].text)
    port = int(url[1]) if url and url[1] and url[1].isdecimal() else None
    if url is None or not is_page_path(url[2] or "/") or not (port is None or 0 < port < 2**16):
        expected = 'expected a URL of the replica itself, such as "http://{address}:8080/status"'
        findings.problem(keys["http"], f"busy.http: {expected}")
        return None
    value = text(findings, "busy.value", keys["value"]) if "value" in keys else "."
    return JsonValueAt(port=port, path=(url[2] or "/") + (url[3] or ""), value=value or ".")
