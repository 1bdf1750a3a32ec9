"""The lines of a report, as reasons."""

from enum import auto

from fleetwarden.domain.actions import ActionRequest, OutboxRecord
from fleetwarden.domain.failures import Note
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.lifecycles import OutboxState, Phase
from fleetwarden.domain.messages.agenda import ReportLine, Topic
from fleetwarden.domain.notices import act_of
from fleetwarden.domain.reasons import Code, Reason
from fleetwarden.domain.releases.history import Release
from fleetwarden.domain.rollouts.report import warnings_of
from fleetwarden.domain.sentences import clipped
from fleetwarden.domain.updates.changes import VersionChange
from fleetwarden.domain.updates.model import Update, UpdateState

TEXT_MAX = 400  # of each fact, so that an agenda stays small


class Line(Code):
    """Message codes for the lines of a report."""

    LINE_UPDATED = auto()
    LINE_UPDATED_WITHOUT_VERDICT = auto()
    LINE_AVAILABLE = auto()
    LINE_DEPLOYABLE = auto()
    LINE_HELD = auto()
    LINE_PASSED_OVER = auto()
    LINE_REPAIRED = auto()
    LINE_DONE = auto()
    LINE_SIMULATED = auto()
    LINE_AS_TEXT = auto()  # stored by an earlier release


def updated(
    action: OutboxRecord, release: Release, change: VersionChange, crashes: int, now: Micros, *, was_warned: bool
) -> ReportLine:
    """Return the line for an update that has not failed, with the crashes in its watch and its rollout's warnings.

    A target that `was_warned` already has those warnings, so its line keeps only the file edit that is now due.
    """
    service = action.request.target
    has_verdict = release.phase not in (Phase.UNVERIFIED, Phase.WATCHING)
    code = Line.LINE_UPDATED if has_verdict else Line.LINE_UPDATED_WITHOUT_VERDICT
    notes = (note.shortened(TEXT_MAX) for note in warnings_of(action.rollout) if note.code != Note.TAG_WRITTEN)
    advice = tuple(_after_watch(note) for note in notes if not was_warned or note.code == Note.EDIT_FILE_AFTER_WATCH)
    reason = code.of(service=service, change=change.text, version=change.after, crashes=crashes or None, advice=advice)
    link = _link(change)
    return ReportLine(topic=Topic.UPDATED, service=service, at=now, reason=reason, link=link, release=release.number)


def _after_watch(note: Reason) -> Reason:
    """Return a note as it applies once the watch is over."""
    return Note.EDIT_FILE.of(edit=note.args["edit"]) if note.code == Note.EDIT_FILE_AFTER_WATCH else note


def offered(update: Update, change: VersionChange, now: Micros) -> ReportLine:
    """Return the line for a new image that the plane does not deploy by itself."""
    if update.state is UpdateState.HELD:
        topic, code = Topic.HELD, Line.LINE_HELD
    else:
        topic, code = Topic.AVAILABLE, Line.LINE_DEPLOYABLE if update.command else Line.LINE_AVAILABLE
    service, why = update.service, clipped(update.reason, TEXT_MAX)
    reason = code.of(service=service, change=change.text, version=change.after, why=why)
    return ReportLine(topic=topic, service=service, at=now, reason=reason, link=_link(change), image=update.available)


def passed_over(update: Update, now: Micros) -> ReportLine:
    """Return the line for a version that the service will never take by itself."""
    reason = Line.LINE_PASSED_OVER.of(service=update.service, why=clipped(update.reason, TEXT_MAX))
    topic = Topic.HELD if update.mislabelled else Topic.AVAILABLE
    return ReportLine(topic=topic, service=update.service, at=now, reason=reason)


def repaired(request: ActionRequest, at: Micros, topic: Topic) -> ReportLine:
    """Return the line for a restart that has worked."""
    reason = Line.LINE_REPAIRED.of(service=request.target, at=at, why=clipped(request.reason, TEXT_MAX))
    return ReportLine(topic=topic, service=request.target, at=at, reason=reason)


def routine(action: OutboxRecord, now: Micros) -> ReportLine:
    """Return the line for an action that needs no attention."""
    request = action.request
    code = Line.LINE_SIMULATED if action.state is OutboxState.SIMULATED else Line.LINE_DONE
    reason = code.of(service=request.target, action=act_of(request), why=clipped(request.reason, TEXT_MAX))
    return ReportLine(topic=Topic.ROUTINE, service=request.target, at=now, reason=reason)


def _link(change: VersionChange) -> str:
    return change.notes if len(change.notes) <= TEXT_MAX else ""
