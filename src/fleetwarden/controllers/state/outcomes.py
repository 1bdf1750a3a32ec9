"""Read the outcome of a failed release from the records of its application."""

from collections.abc import Iterator, Mapping
from contextlib import suppress
from itertools import takewhile

from fleetwarden.controllers.state.application_reports import members_of, record_of
from fleetwarden.controllers.state.names import version_names
from fleetwarden.domain.errors import NotFound
from fleetwarden.domain.failures import Failing, Note
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.incidents.model import Incident
from fleetwarden.domain.lifecycles import Phase
from fleetwarden.domain.reasons import Reason
from fleetwarden.domain.releases.history import History, Origin, Release
from fleetwarden.domain.releases.names import Names, short
from fleetwarden.domain.releases.outcome import People, ReleaseOutcome
from fleetwarden.domain.releases.versions import STILL_DECLARED_BY
from fleetwarden.domain.rollouts.report import FILE_NOTES, warnings_of
from fleetwarden.domain.sentences import listed
from fleetwarden.ports.stores import Tx

SERVICES_MAX = 10  # of an incident or an application, whose releases are read
LEAD: Micros = 60 * SECOND  # a release may fail this long before its incident opens


def outcome_behind(tx: Tx, incident: Incident) -> ReleaseOutcome | None:
    """Return the outcome of the release behind an incident. Of several, prefer one that has failed by itself.

    A release that has been undone does not explain an incident of which its service is not the root cause.
    """
    histories = tx.releases.these([each.name for each in incident.services[:SERVICES_MAX]])
    candidates = [
        (history, release)
        for history in histories.values()
        for release in history.releases
        if release.failure is not None and not release.is_rollback
        if release.runs or release.application or incident.subject == history.service
        if incident.resolved_at is None or release.failure.at <= incident.resolved_at
        if release.failure.at >= incident.opened_at - LEAD or (incident.release or 0) == release.action_seq
    ]
    if not candidates:
        return None
    return _release_outcome(
        tx, *min(candidates, key=lambda each: (each[1].halted, each[0].service != incident.subject))
    )


def _release_outcome(tx: Tx, history: History, failed: Release) -> ReleaseOutcome:
    parts = _parts(tx, history, failed)
    names, current = version_names(tx, list(parts)), _in_place(history, history.current or failed)
    first_run = min(each.number for each in history.releases if each.revision.matches(current.revision))
    has_undone_it = current.is_rollback and current.number > failed.number  # an earlier rollback undid another
    rollback = record_of(tx, current) if current.is_rollback else None
    notes = {name: list(_notes(tx, *part)) for name, part in parts.items()}
    return ReleaseOutcome(
        service=history.service,
        release=failed,
        version=short(failed.name, names.get(history.service, {})) or "a release",
        runs={name: _running_versions(*part, names.get(name, {})) for name, part in parts.items()},
        rolling_out={
            name: _name_of(member.rolling, names.get(name, {})) for name, (member, _) in parts.items() if member.rolling
        },
        runs_earlier=current.is_rollback or first_run < failed.number,
        people=people_of(tx, history, failed),
        notes=tuple(
            note if name == history.service else Failing.CAUSE_ON_SERVICE.of(service=name, cause=note)
            for name, own in notes.items()
            for note in own
        ),
        later_writes={
            name: str(note.args["aside"])
            for name, own in notes.items()
            for note in own
            if note.code == Note.DATA_RESTORED
        },
        running_has_failed=has_undone_it and current.failure is not None,
        running_has_served=has_undone_it and current.ready_at is not None,
        declared_by=str(rollback.outcome.evidence.get(STILL_DECLARED_BY, "")) if rollback and rollback.outcome else "",
    )


def _running_versions(history: History, part: Release, names: Names) -> str:
    """Name the version that a member runs, or all of them if a rollout has ended halfway."""
    # A release counts as running from the beginning of its rollout, before it has replaced anything.
    released = [each for each in reversed(history.releases) if each.runs and each.phase is not Phase.ROLLING]
    in_place = (_in_place(history, each) for each in released or [history.current or part])
    return listed(list(dict.fromkeys(_name_of(each, names) for each in in_place)))


def _name_of(release: Release, names: Names) -> str:
    return short(release.name, names) or "another revision"


def _in_place(history: History, release: Release) -> Release:
    """Return the release, or the one that its own rollout has put back, even if that one does not start."""
    return next((each for each in (release, *history.before(release)) if not each.undone), release)


def people_of(tx: Tx, history: History, release: Release) -> People:
    """Return who has made a release, and who has taken any member of its application back."""
    action = record_of(tx, release)
    deployed_by = action.request.requested_by if action is not None and action.request.is_manual else ""
    tried = (each for part in _parts(tx, history, release).values() for each in _rollbacks(*part))
    found = (record_of(tx, each) for each in tried if not each.is_failed_rollback)
    rollbacks = [each for each in found if each is not None]
    approvers: list[str] = []
    for seq in filter(None, (each.approval_seq for each in rollbacks)):
        with suppress(NotFound):  # retention has removed it
            approvers += [vote.by for vote in tx.approvals.get(seq).votes if vote.decision == "approved"]
    return People(
        deployed_by=release.tool or "another tool" if release.origin is Origin.EXTERNAL else deployed_by,
        rolled_back_by=next((each.request.requested_by for each in rollbacks if each.request.is_manual), ""),
        approved_by=tuple(dict.fromkeys(approvers)),
    )


def _parts(tx: Tx, history: History, release: Release) -> Mapping[str, tuple[History, Release]]:
    """Return each member's history and its part of the release, this member first."""
    others = [name for name in members_of(tx, release)[:SERVICES_MAX] if name != history.service]
    parts = {history.service: (history, release)}
    for name, member in tx.releases.these(others).items() if others else ():
        own = (each for each in member.releases if each.application == release.application and not each.is_rollback)
        if (part := next(own, None)) is not None:
            parts[name] = member, part
    return parts


def _rollbacks(history: History, release: Release) -> list[Release]:
    """Return the rollbacks of a release, oldest first. Those after a later release that has worked undo that one."""
    later = (each for each in reversed(history.releases) if each.number > release.number)
    return [each for each in takewhile(lambda each: each.is_rollback or not each.verified, later) if each.is_rollback]


def _notes(tx: Tx, history: History, part: Release) -> Iterator[Reason]:
    """Yield what the rollouts of a member's part and of its rollbacks report."""
    for release in (part, *_rollbacks(history, part)):
        action = record_of(tx, release)
        for note in warnings_of(None if action is None else action.rollout):
            if release is not part or note.code not in FILE_NOTES:  # no file should name a failed version
                yield note
    if part.snapshot and not part.snapshot_removed and history.was_overtaken(part):
        yield Note.FIX_RUNS_ON_ITS_DATA.of(source=part.snapshot)
