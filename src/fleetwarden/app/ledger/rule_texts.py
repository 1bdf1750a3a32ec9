"""Looks up a rule's text at decision time, from the policy snapshot or, for overrides, the journal.

The text is the indented block at the rule's source line. It is None if it cannot be found, as for defaults and built-in
rules.
"""

import re
from collections.abc import Sequence

from fleetwarden.app.auth.identity import Caller, Role, require
from fleetwarden.domain.actions import ActionDecision
from fleetwarden.domain.errors import Misconfigured, NotFound
from fleetwarden.domain.identifiers import JsonValue, canonical_json, plain, rfc3339
from fleetwarden.ports.ledger import KeptText
from fleetwarden.ports.stores import Page, Store, Tx

LINES_MAX = 40
ENTRIES_MAX = 500
_PLACE = re.compile(r"(?P<file>.+):(?P<line>[0-9]{1,7})")
_DIGEST = re.compile("sha256:[0-9a-f]{64}")
OVERRIDE = "override:"


def rule_text(tx: Tx, decision: ActionDecision) -> str | None:
    """The lines of the rule that gave this decision, at most `LINES_MAX`."""
    return rule_texts(tx, [decision])[0]


def rule_texts(tx: Tx, decisions: Sequence[ActionDecision]) -> list[str | None]:
    """Batch form of `rule_text` that reads each policy snapshot once."""
    files: dict[str, KeptText | None] = {}
    return [_find_rule_text(tx, decision, files) for decision in decisions]


def _find_rule_text(tx: Tx, decision: ActionDecision, files: dict[str, KeptText | None]) -> str | None:
    if decision.rule_source.startswith(OVERRIDE):
        return _override_text(tx, decision)
    place = _PLACE.fullmatch(decision.rule_source)
    if place is None:
        return None
    if decision.policy_digest not in files:
        files[decision.policy_digest] = tx.texts.get(decision.policy_digest)
    kept = files[decision.policy_digest]
    if kept is None or kept.name != place["file"]:
        return None
    return _indented_block(kept.body.splitlines(), int(place["line"]))


def _indented_block(lines: list[str], number: int) -> str | None:
    """Line `number` (from 1) and what follows with a deeper indentation, without the common indentation."""
    if not 1 <= number <= len(lines):
        return None
    first = lines[number - 1]
    indent = _indent(first)
    block = [first]
    for line in lines[number : number - 1 + LINES_MAX]:
        if line.strip() and _indent(line) <= indent:
            break
        block.append(line)
    while not block[-1].strip() and len(block) > 1:
        block.pop()
    return "\n".join(line[indent:] for line in block)


def _indent(line: str) -> int:
    return len(line) - len(line.lstrip(" "))


def _override_text(tx: Tx, decision: ActionDecision) -> str | None:
    """Return the last version of the override written before the decision."""
    name = decision.rule_source.removeprefix(OVERRIDE)
    for entry in tx.journal.list(Page(kind="override", target=name, limit=ENTRIES_MAX)):
        if entry.at <= decision.at and "rule" in entry.detail:
            return canonical_json(entry.detail["rule"]).decode()
    return None


def kept_text(store: Store, caller: Caller, digest: str) -> dict[str, JsonValue]:
    """Return a configuration snapshot. Registries may contain secrets and require the admin role.

    Raises Forbidden, Misconfigured (invalid digest) or NotFound.
    """
    require(caller, Role.VIEWER)
    if not _DIGEST.fullmatch(digest):
        raise Misconfigured(
            f"{digest[:80]!r} is not a valid digest", hint="'sha256:' and 64 hex digits, as decisions name it"
        )
    found = store.read(lambda tx: tx.texts.get(digest))
    if found is None:
        raise NotFound(f"no stored configuration has the digest {digest}")
    if found.kind != "policy":
        require(caller, Role.ADMIN)
    return {**plain(found), "at": rfc3339(found.at)}
