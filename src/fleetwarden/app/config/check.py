"""Validate and lint policy.yml and notify.yml offline.

It reads only files and uses the plane's own parsers, so a file that passes here will be accepted by a plane.
"""

from collections.abc import Sequence, Sized
from pathlib import Path
from typing import Any

from fleetwarden.adapters.files.documents import find_yaml, read_document
from fleetwarden.adapters.files.registry import REGISTRY, load_fleet
from fleetwarden.adapters.files.reloading import NOTIFY, NotifyFile
from fleetwarden.app.config.route_check import paged_targets, unmatched_routes
from fleetwarden.app.plugins import discovery
from fleetwarden.app.plugins.substrates import providers
from fleetwarden.domain.errors import Misconfigured, Problem
from fleetwarden.domain.fleet import Fleet
from fleetwarden.domain.messages.parser import NotifyDocument, Route, Target
from fleetwarden.domain.playbooks.parser import read_playbooks_file
from fleetwarden.domain.policy import lint, parser
from fleetwarden.domain.policy.overlaps import overlap_warnings
from fleetwarden.domain.records import Record
lazy from fleetwarden.adapters.notifications.apprise_channel import AppriseService, library_problem
lazy from fleetwarden.adapters.notifications.channel import destination, needs_apprise

UNREAD_MAX = 20  # registry findings reported alongside a policy's


class PolicyFindings(Record):
    """Findings for a policy file. `digest` is comparable with the one in `status`. `rules` is None if it is invalid."""

    file: str
    problems: tuple[Problem, ...] = ()
    warnings: tuple[Problem, ...] = ()
    rules: int | None = None
    digest: str = ""


def check_policy(path: Path, *, folder: Path | None = None) -> PolicyFindings:
    """Check the policy file at `path`, returning its problems instead of raising.

    Its limits are compared with the scaling blocks in `folder`, which defaults to the file's own folder.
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
    advice = (
        *lint.throttle_warnings(found, fleet),
        *lint.target_warnings(found, fleet),
        *overlap_warnings(found, fleet),
    )
    warnings = tuple(sorted({*found.warnings, *advice, *unread}))
    return PolicyFindings(file=name, warnings=warnings, rules=len(found.rules), digest=found.digest)


def _fleet(folder: Path) -> tuple[Fleet, tuple[Problem, ...]]:
    """Load the folder's fleet (empty if missing or invalid), with warnings for entries that could not be checked."""
    if not find_yaml(folder / REGISTRY).exists():
        return Fleet(), ()
    fleet = load_fleet(folder, providers())
    return fleet, _unread(fleet.problems)


def _unread(problems: Sequence[Problem]) -> tuple[Problem, ...]:
    note = "this service was not checked against the policy"
    return tuple(Problem(problem.file, problem.line, f"{problem.reason} ({note})") for problem in problems[:UNREAD_MAX])


class PlaybookFindings(Record):
    """Findings for a playbooks file. `number` counts its playbooks, and is 0 if it is invalid."""

    problems: tuple[Problem, ...] = ()
    number: int = 0


def check_playbooks(path: Path) -> PlaybookFindings:
    """Check the playbooks file at `path`, returning its problems instead of raising."""
    name = str(path)
    try:
        return PlaybookFindings(number=len(read_playbooks_file(read_document(path, name).tree())))
    except Misconfigured as error:
        return PlaybookFindings(problems=tuple(sorted(error.problems)) or (Problem(name, 0, error.message),))


def check_notify(folder: Path) -> dict[str, Any]:
    """Check `notify.yml` and return `{file, problems, warnings, told, routes}`."""
    file = NotifyFile(folder, log_problems=False)
    document, problems = file.current(), [str(problem) for problem in file.problems]
    unusable, overridden = _check_addresses(document, folder)
    if problems:
        summary = f"{len(problems)} problem{'s' if len(problems) > 1 else ''}; a running plane keeps the last good one"
    elif unusable:
        summary = f"{_many(unusable, 'target')} cannot be used; a running plane still sends to the others"
    elif not file.exists:
        summary = f"{folder} has no {NOTIFY}: notifications are only written to the journal"
    else:
        summary = f"{_many(document.targets, 'target')} and {_many(document.routes, 'route')} can be used"
    return {
        "file": str(find_yaml(folder / NOTIFY)),
        "problems": problems + unusable,
        "warnings": notify_warnings(document, folder, _fleet(folder)[0]) + overridden,
        "told": summary,
        "routes": [_describe_route(route) for route in document.routes],
    }


def notify_warnings(document: NotifyDocument, folder: Path, fleet: Fleet) -> list[str]:
    """Warn about valid configuration that cannot deliver or is unused."""
    used = {name for route in document.routes for name in route.to}
    idle = [name for name in document.targets if name not in used]
    found = [f"{NOTIFY}  target {name} is in no route: it receives no notifications" for name in idle]
    unmatched = unmatched_routes(document, fleet)
    found += [f"{NOTIFY}:{route.line}  {warning}" for route, warning in unmatched]
    if document.routes and not unmatched and not paged_targets(document, fleet):
        found.append(f"{NOTIFY}  no route matches a critical incident, so an outage pages nobody")
    if any(needs_apprise(folder, target) for target in document.targets.values()) and (problem := library_problem()):
        found.append(f"{NOTIFY}  {problem}")
    for name, target in document.targets.items():
        found += [f"{NOTIFY}:{target.line}  target {name}: there is no file {file}" for file in _absent(target, folder)]
        if target.has_repeats:
            found.append(f"{NOTIFY}:{target.line}  target {name}: repeats no longer has an effect: remove it")
        if target.plugin and target.plugin not in discovery.installed(discovery.NOTIFIERS):
            found.append(f"{NOTIFY}:{target.line}  target {name}: no notifier {target.plugin!r} is installed")
    return found


def _absent(target: Target, folder: Path) -> list[str]:
    return [file for file in (target.url_file, target.secret_file) if file and not (folder / file).is_file()]


def _check_addresses(document: NotifyDocument, folder: Path) -> tuple[list[str], list[str]]:
    """Parse each URL and secret, and return the problems and warnings.

    A missing file or library is only a warning, because the plane's host may have it.
    """
    problems, warnings = [], []
    for name, target in document.targets.items():
        if target.plugin or _absent(target, folder) or (needs_apprise(folder, target) and library_problem()):
            continue
        try:
            parsed = destination(folder, target)
        except Misconfigured as error:
            problems.append(f"{NOTIFY}:{target.line}  {error.message}")
            continue
        if isinstance(parsed, AppriseService) and parsed.cannot_resolve:
            warnings.append(
                f"{NOTIFY}:{target.line}  target {name} takes no alert key, so it gets no resolve: "
                "close its alerts by hand, or send it a webhook and map the fields key and resolved"
            )
        if isinstance(parsed, AppriseService) and parsed.overridden:
            warnings.append(
                f"{NOTIFY}:{target.line}  target {name}: remove {', '.join(parsed.overridden)} from its URL: "
                "each alert is opened and closed under its own key"
            )
    return problems, warnings


def _describe_route(route: Route) -> str:
    severities = " or ".join(route.severity) or "everything"
    where = f" of group {route.group}" if route.group else ""
    kinds = f" of kind {' or '.join(route.kind)}" if route.kind else ""
    return f"{severities}{kinds}{where} → {', '.join(route.to)}"


def _many(things: Sized, word: str) -> str:
    return f"{len(things)} {word}{'' if len(things) == 1 else 's'}"
