"""Validate and lint policy.yml and notify.yml offline, with the plane's own parsers.

Reads files and nothing else; no store is opened and nothing is changed.  It applies the very rules by which a plane
takes or rejects the file, so that what passes here is what will be in force.
"""

from __future__ import annotations

from collections.abc import Sequence, Sized
from pathlib import Path
from typing import Any

from fleetwarden.adapters.files.documents import read_document, read_tree
from fleetwarden.adapters.files.reloading import NOTIFY, NotifyFile
from fleetwarden.adapters.notifications.apprise_channel import library_problem
from fleetwarden.app.plugins import discovery
from fleetwarden.app.plugins.substrates import providers
from fleetwarden.domain.errors import Misconfigured, Problem
from fleetwarden.domain.fleet import Fleet
from fleetwarden.domain.notifications.parser import NotifyDocument, Route
from fleetwarden.domain.playbooks.parser import read_playbooks_file
from fleetwarden.domain.policy import lint, parser
from fleetwarden.domain.records import Record
from fleetwarden.domain.registry import parser as registry_parser

__all__ = ["PlaybookFindings", "PolicyFindings", "check_notify", "check_playbooks", "check_policy", "notify_warnings"]

REGISTRY, OVERRIDE = "fleet.yml", "desired-state.yml"
UNREAD_MAX = 20  # findings of the fleet that are told beside those of a policy


class PolicyFindings(Record):
    """What was found in one policy file.  `digest` is of the file's bytes, as `status` shows that of the one in force.

    `rules` is None where the file cannot be used.
    """

    file: str
    problems: tuple[Problem, ...] = ()
    warnings: tuple[Problem, ...] = ()
    rules: int | None = None
    digest: str = ""


def check_policy(path: Path, *, folder: Path | None = None) -> PolicyFindings:
    """Check the policy file at `path`.  Never raises for what is wrong with it.

    `folder`: the configuration folder whose services' scaling blocks are held against its limits; left out, the folder
    that the file lies in.
    """
    name = str(path)
    try:
        document = read_document(path, name)
        found = parser.read_policy(document.tree(), text_digest=document.fingerprint)
    except Misconfigured as error:
        return PolicyFindings(file=name, problems=tuple(sorted(error.problems)) or (Problem(name, 0, error.message),))
    fleet, unread = _fleet(folder or path.parent)
    if fleet.error:
        return PolicyFindings(file=name, problems=fleet.problems, rules=len(found.rules), digest=found.digest)
    throttled = lint.throttle_warnings(found, fleet)
    warnings = tuple(sorted({*found.warnings, *throttled, *lint.target_warnings(found, fleet), *unread}))
    return PolicyFindings(file=name, warnings=warnings, rules=len(found.rules), digest=found.digest)


def _fleet(folder: Path) -> tuple[Fleet, tuple[Problem, ...]]:
    """The fleet beside the policy, and what of it could not be held against the policy, for people to see.

    An empty one where there is no file, or none that can be used.
    """
    if not (folder / REGISTRY).exists():
        return Fleet(), ()
    try:
        declared = read_tree(folder / REGISTRY)
        layer = read_tree(folder / OVERRIDE) if (folder / OVERRIDE).exists() else None
    except Misconfigured as error:
        return registry_parser.failed_fleet(error.problems or [Problem(REGISTRY, 0, error.message)], ""), ()
    fleet = registry_parser.read_fleet(declared, layer, str(folder.absolute()), "", parsers=providers())
    return fleet, _unread(fleet.problems)


def _unread(problems: Sequence[Problem]) -> tuple[Problem, ...]:
    told = "what it is about was not held against this policy"
    return tuple(Problem(one.file, one.line, f"{one.reason} ({told})") for one in problems[:UNREAD_MAX])


class PlaybookFindings(Record):
    """What was found in one file of playbooks.  `number`: how many it has, 0 where it cannot be used."""

    problems: tuple[Problem, ...] = ()
    number: int = 0


def check_playbooks(path: Path) -> PlaybookFindings:
    """Check the file of playbooks at `path`.  Never raises for what is wrong with it."""
    name = str(path)
    try:
        return PlaybookFindings(number=len(read_playbooks_file(read_document(path, name).tree())))
    except Misconfigured as error:
        return PlaybookFindings(problems=tuple(sorted(error.problems)) or (Problem(name, 0, error.message),))


def check_notify(folder: Path) -> dict[str, Any]:
    """`{file, problems, warnings, told, routes}`: sentences for people, problems with their lines."""
    file = NotifyFile(folder, log_problems=False)
    document, problems = file.current(), [str(one) for one in file.problems]
    if problems:
        told = f"{len(problems)} problem{'s' if len(problems) > 1 else ''}; a running plane keeps the last good one"
    elif not file.exists:
        told = f"{folder} has no {NOTIFY}: notices stand in the journal, and nobody else is told"
    else:
        told = f"{_many(document.targets, 'target')} and {_many(document.routes, 'route')} can be used"
    return {
        "file": str(folder / NOTIFY),
        "problems": problems,
        "warnings": notify_warnings(document, folder),
        "told": told,
        "routes": [_words(one) for one in document.routes],
    }


def notify_warnings(document: NotifyDocument, folder: Path) -> list[str]:
    """What is legal and will not work, or tells nobody."""
    used = {name for one in document.routes for name in one.to}
    idle = [name for name in document.targets if name not in used]
    found = [f"{NOTIFY}  target {name} is in no route: it is told nothing" for name in idle]
    if any(not one.plugin for one in document.targets.values()) and (why := library_problem()):
        found.append(f"{NOTIFY}  {why}")
    for name, one in document.targets.items():
        if one.url_file and not (folder / one.url_file).is_file():
            found.append(f"{NOTIFY}:{one.line}  target {name}: there is no file {one.url_file}")
        if one.plugin and one.plugin not in discovery.installed(discovery.NOTIFIERS):
            found.append(f"{NOTIFY}:{one.line}  target {name}: no notifier {one.plugin!r} is installed")
    return found


def _words(route: Route) -> str:
    what = " or ".join(route.severity) or "everything"
    where = f" of group {route.group}" if route.group else ""
    return f"{what}{where} → {', '.join(route.to)}"


def _many(things: Sized, word: str) -> str:
    return f"{len(things)} {word}{'' if len(things) == 1 else 's'}"
