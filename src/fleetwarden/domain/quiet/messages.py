"""The words of every quiet message, made from the incident, release, approval and update records. Pure.

A title stands alone on a lock screen: it has the name, whether the service serves, what has happened, and whether to
act. The body does not repeat the title. It has the cause, the state of the data, and one next step.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from datetime import tzinfo

from msgspec.structs import replace

from fleetwarden.domain.actions import ActionApproval, ActionRequest, Kind, Source
from fleetwarden.domain.fleet import ObservedService, Presence, ServiceStatus
from fleetwarden.domain.identifiers import SECOND, Micros, seconds
from fleetwarden.domain.incidents.evidence import cause_and_output
from fleetwarden.domain.incidents.model import Affected, Fault, Handler, Incident, Reason, Remedy
from fleetwarden.domain.incidents.wording import action_phrase
from fleetwarden.domain.lifecycles import FaultState, Phase
from fleetwarden.domain.quiet.agenda import REPEATED_REPAIRS, ReportLine, Topic, local_time
from fleetwarden.domain.records import Record
from fleetwarden.domain.rollouts.releases import APPROVAL, FailureCause, Release
from fleetwarden.domain.rollouts.report import AFTER_WATCH, TAG_WRITTEN
from fleetwarden.domain.rollouts.versions import UNCOVERED_DATA
from fleetwarden.domain.sentences import capitalised, clipped, listed, sentence
from fleetwarden.domain.updates.changes import VersionChange
from fleetwarden.domain.updates.model import Update, UpdateState
from fleetwarden.presentation.times import spelled

__all__ = [
    "FailedRelease",
    "IncidentFacts",
    "Text",
    "approval",
    "condition",
    "incident_ended",
    "incident_open",
    "offer_line",
    "repair_line",
    "repeated_repairs",
    "report",
    "routine_line",
    "stalled_rollout",
    "stops",
    "update_line",
]

ACT = "Action needed"
LINE_MAX = 400
REPORT_LINES_MAX = 100


class Text(Record):
    """A message. `output` quotes the service, and `step` is the label of the message's link or command."""

    title: str
    cause: str = ""
    output: str = ""
    details: tuple[str, ...] = ()
    step: str = ""


class FailedRelease(Record):
    """A release behind an incident. `notes` are what its rollout and its rollback report, such as a restore."""

    service: str
    release: Release
    version: str
    running: str  # the version that runs now
    runs_earlier: bool  # and that version is older than the failed one
    notes: tuple[str, ...] = ()


class IncidentFacts(Record):
    """An incident with the records behind it. `approval` is the one that its first step grants."""

    incident: Incident
    faults: Mapping[str, Fault] = {}
    failed: FailedRelease | None = None
    approval: ActionApproval | None = None
    snapshot: Release | None = None  # the release whose snapshot that approval would restore


def condition(service: str, fault: Fault | None, seen: ObservedService | None) -> str:
    """Say whether a service serves, such as "web is up". Return "" if neither a fault nor an observation shows that."""
    if fault is not None and fault.state is FaultState.UNOBSERVED:
        return f"{service} cannot be observed"
    if fault is not None and fault.state is FaultState.FAILING:
        return f"{service} {_state(fault.ready, fault.total)}"
    if seen is None or seen.status is ServiceStatus.UNKNOWN:
        return ""
    if seen.presence is not Presence.STARTED or not seen.total:
        return f"{service} is stopped"
    return f"{service} {_state(seen.ready, seen.total)}"


def _state(ready: int, total: int) -> str:
    """Return the words for this many ready replicas, which follow a service's name."""
    if not ready:
        return "is down"
    return "is up" if ready >= total else f"is partly up ({ready} of {total})"


def _titled(state: str, event: str, call: str = "") -> str:
    """Join the parts of a title. Any may be ""."""
    joint = ", but " if state.endswith(" is up") and event else ": "
    return ". ".join(filter(None, (joint.join(filter(None, (state, event))), call)))


# Incidents


def incident_open(facts: IncidentFacts, zone: tzinfo) -> Text:
    """Describe an incident that goes on."""
    incident = facts.incident
    cause, output = cause_and_output(incident)
    restore = () if facts.snapshot is None else _restore_warning(facts.snapshot, zone)
    notes = () if facts.failed is None else facts.failed.notes
    details = (
        *(restore or [incident.progress]),
        "" if facts.approval else incident.blocked_by,
        *_unless_in(cause, notes),
    )
    return Text(
        title=_titled(_impact(facts), _trouble(facts), _call(facts)),
        cause=cause,
        output=output,
        details=_sentences(details),
        step=incident.steps[0].label if incident.steps else "",
    )


def _failing(incident: Incident) -> list[Affected]:
    """Return the services that fail, the root cause first."""
    failing = [each for each in incident.services if each.failing]
    return sorted(failing, key=lambda each: each.name != incident.subject)


def _impact(facts: IncidentFacts) -> str:
    """Say which services fail, and whether they serve."""
    incident, failed, failing = facts.incident, facts.failed, _failing(facts.incident)
    if not failing:
        return _recovery(incident)
    unobserved = {name for name, fault in facts.faults.items() if fault.state is FaultState.UNOBSERVED}
    if all(each.name in unobserved for each in failing):
        return f"{listed([each.name for each in failing], incident.failing)} cannot be observed, and may be down"
    failing = [each for each in failing if each.name not in unobserved]
    down = [each.name for each in failing if not each.ready]
    if len(down) > 1:
        unlisted = incident.failing - len(_failing(incident))
        return f"{listed(down, len(down) + unlisted)} are down"
    if down:
        return f"{down[0]} is down"
    if failed is not None and failed.release.runs and failed.release.cause is FailureCause.PORT:
        return f"{failed.service} is not answering"  # although it counts as ready, for lack of a health check
    return f"{failing[0].name} {_state(failing[0].ready, failing[0].total)}"


def _trouble(facts: IncidentFacts) -> str:
    """Say what has happened to the failing services, or return "" if their state says it all."""
    incident, failed, failing = facts.incident, facts.failed, _failing(facts.incident)
    if incident.storms:
        return "repairs are paused"
    if failed is not None:
        is_named = _impact(facts).startswith(f"{failed.service} is ")
        event = f"{'' if is_named else failed.service} {failed.version} {failed.release.ending}".strip()
        if any(fault.reason is Reason.MIGRATED_DATA for fault in facts.faults.values()):
            return f"{event}, and {failed.running} may not fit the data"
        return event
    fault = facts.faults.get(failing[0].name) if failing else None
    if fault is None or fault.state is FaultState.UNOBSERVED:
        return ""
    if fault.in_release and len(failing) == 1:
        return f"{fault.version} is failing"
    if fault.relapsed:
        return "it keeps failing"
    return "something has failed" if fault.ready >= fault.total > 0 else ""


def _call(facts: IncidentFacts) -> str:
    """Say whether a person has to act."""
    if facts.approval is not None:
        return _question(facts.approval.request)
    steps = facts.incident.steps
    if steps and steps[0].action is Remedy.APPROVE:
        return f"{steps[0].label}?"
    failing = [fault for fault in facts.faults.values() if not fault.has_ended and not fault.waits_for]
    is_handled = failing and all(fault.handler is Handler.PLANE for fault in failing)
    return "Repair in progress" if is_handled and not facts.incident.storms else ACT


def incident_ended(facts: IncidentFacts, *, was_told: bool) -> Text:
    """Describe the end of an incident. If its beginning `was_told`, the cause is left out."""
    incident, failed = facts.incident, facts.failed
    names = listed([each.name for each in incident.services], incident.affected)
    if incident.merged_into is not None:
        return Text(title=f"The failure of {names} is now part of a wider incident")
    if incident.services and all(each.withdrawn for each in incident.services):
        verb = "is" if incident.affected == 1 else "are"
        return Text(title=f"{names} {verb} stopped or removed. No action needed", details=_sentences([incident.title]))
    if failed is None:
        return Text(title=_recovery(incident), details=_sentences([_duration(incident)]))
    cause, output = ("", "") if was_told else cause_and_output(incident)
    is_barred = failed.release.quarantines and not (failed.release.runs or failed.release.cleared)
    barred = f"{failed.version} will not be tried again" if is_barred else ""
    is_timed = failed.release.cause is not FailureCause.PORT  # a closed port counts as a failure only at a watch's end
    duration = _duration(incident) if is_timed and not was_told else ""
    details = _sentences([duration, *_unless_in(cause, failed.notes), barred])
    return Text(title=_outcome(failed), cause=cause, output=output, details=details)


def _recovery(incident: Incident) -> str:
    """Say that the services of an incident serve again."""
    names = [each.name for each in incident.services if not each.withdrawn]
    if not names:
        return "The failures are over"
    return f"{listed(names)} {'is' if len(names) == 1 else 'are'} up again"


def _outcome(failed: FailedRelease) -> str:
    """Say what runs after a failed release."""
    release, name = failed.release, failed.service
    event = f"{failed.version} {release.ending}"
    if release.phase is Phase.KEPT:
        return f"{name} is up: {failed.version} has recovered, and is kept"
    if release.runs:
        return f"{name} is up: {event}, and is left running"
    if not failed.runs_earlier:
        return f"{name} is up on {failed.running}, after {event}"
    earlier = "its earlier revision" if failed.running == failed.version else failed.running
    return f"{name} is back up on {earlier}, after {event}"


def _duration(incident: Incident) -> str:
    """Say how long it took until the last service served again, or return "" if none had stopped serving."""
    lasted = max(incident.serving.values(), default=0) - incident.opened_at
    return f"It served again {spelled(round(seconds(lasted)))} after the failure" if lasted >= 2 * SECOND else ""


# Approvals and rollouts


def approval(pending: ActionApproval, state: str, snapshot: Release | None, zone: tzinfo, approvers: str) -> Text:
    """Ask for an approval. `state` is the service's `condition`, and `approvers` says who has to grant it, or is ""."""
    request = pending.request
    by_tier = pending.reason.endswith(": approve or reject it")
    obstacle = str(request.evidence.facts.get(APPROVAL) or "") if by_tier else pending.reason
    obstacle = obstacle.removeprefix("it always requires approval: ")
    restore = () if snapshot is None else _restore_warning(snapshot, zone)
    purpose = f"{request.asked_by} asks for it: {request.reason}" if request.is_manual else request.reason
    return Text(
        title=_titled(state or _condition_at(request), _occasion(request), _question(request)),
        details=_sentences([purpose, *(restore or [obstacle]), approvers]),
        step="Approve or reject",
    )


def _occasion(request: ActionRequest) -> str:
    """Say what is wrong with the service of a request, or return "" if its state says it all."""
    if request.is_remedy:
        return "an alert fires"
    return "its release has failed" if request.source == Source.DEPLOY_WATCH and request.kind == Kind.ROLLBACK else ""


def _condition_at(request: ActionRequest) -> str:
    """Say whether the service served when the request was made."""
    ready, total = request.evidence.facts.get("ready"), request.evidence.facts.get("total")
    if not (isinstance(ready, int) and isinstance(total, int)):
        return request.target
    return f"{request.target} {_state(ready, total) if total else 'is stopped'}"


def _question(request: ActionRequest) -> str:
    """Return the question that an approval of this request answers."""
    phrase = action_phrase(request.kind, request.params)
    if request.dry_run:
        return f"Approve a dry run of the {phrase}?"
    if phrase.startswith("rollback to "):
        return f"Go back to {phrase.removeprefix('rollback to ')}?"
    if request.source == Source.FOLLOW and request.kind == Kind.DEPLOY:
        return f"Update to {phrase.removeprefix('deploy of ')}?"
    return f"Approve {phrase}?" if request.kind == Kind.SCALE else f"Approve the {phrase}?"


def _restore_warning(copied: Release, zone: tzinfo) -> tuple[str, ...]:
    """Say what a restore of the snapshot from before this release does to the data."""
    taken = local_time(copied.stopped_at, zone)
    warning = (f"The data returns to {taken:%H:%M %Z on %Y-%m-%d}", "Later writes are kept in a separate copy")
    return (*warning, UNCOVERED_DATA) if copied.uncovered else warning


def stalled_rollout(request: ActionRequest, state: str, explanation: str) -> Text:
    """Describe a rollout that waits for a person. `explanation` has the reason and the commands."""
    event = f"the {action_phrase(request.kind, request.params)} waits for you"
    return Text(title=_titled(state or _condition_at(request), event), details=(explanation,))


# Reports


def update_line(service: str, change: VersionChange, release: Release, notes: Sequence[str], now: Micros) -> ReportLine:
    """Return the line for an update that has not failed. `notes` are the warnings of its rollout."""
    verdict = "(its watch gave no verdict)" if release.phase in (Phase.UNVERIFIED, Phase.WATCHING) else ""
    text = " ".join(filter(None, (service, change.text, verdict)))
    if advice := _sentences([note.removeprefix(AFTER_WATCH) for note in notes if not note.startswith(TAG_WRITTEN)]):
        text = f"{text}. {' '.join(advice)}"
    title = f"{service} is updated to {change.after}"
    return replace(_line(Topic.UPDATED, service, now, title, text, change.notes), release=release.number)


def offer_line(update: Update, change: VersionChange, now: Micros) -> ReportLine:
    """Return the line for a new image that the plane does not deploy by itself."""
    topic = Topic.HELD if update.state is UpdateState.HELD else Topic.AVAILABLE
    reason = f"is held: {update.reason}" if topic is Topic.HELD else "is available"
    deployable = topic is Topic.AVAILABLE and update.command
    command = f" (fleetwarden updates deploy {update.service})" if deployable else ""
    title = f"{update.service}: {change.after} is available{', but held' if topic is Topic.HELD else ''}"
    text = f"{update.service} {change.text} {reason}{command}"
    return _line(topic, update.service, now, title, text, change.notes, image=update.available)


def repair_line(request: ActionRequest, at: Micros, zone: tzinfo, topic: Topic) -> ReportLine:
    """Return the line for a restart that has worked."""
    name = request.target
    text = f"{name} was restarted at {local_time(at, zone):%H:%M %Z}: {request.reason}"
    return _line(topic, name, at, f"{name} was restarted, and is up", text)


def routine_line(request: ActionRequest, result: str, now: Micros) -> ReportLine:
    """Return the line for an action that needs no attention. `result` follows the action, such as "is done"."""
    event = f"{request.target}: the {action_phrase(request.kind, request.params)} {result}"
    return _line(Topic.ROUTINE, request.target, now, event, f"{event}: {request.reason}".removesuffix(": "))


def _line(topic: Topic, service: str, at: Micros, title: str, text: str, link: str = "", image: str = "") -> ReportLine:
    """Return a line of bounded length, which ends with the link."""
    text = f"{clipped(text, LINE_MAX)} {link if len(link) <= LINE_MAX else ''}".rstrip()
    return ReportLine(topic=topic, service=service, at=at, title=clipped(title, LINE_MAX), text=text, image=image)


def report(lines: Sequence[ReportLine]) -> Text:
    """Make one message of a report's lines."""
    ordered = sorted(lines, key=lambda line: (list(Topic).index(line.topic), line.service))
    news = [line for line in ordered if line.topic is not Topic.ROUTINE] or ordered
    counts = Counter(line.topic for line in news)
    words = {Topic.ROUTINE: "routine changes"}
    if news[0].topic in (Topic.AVAILABLE, Topic.HELD):  # no earlier count says what is meant
        words[news[0].topic] = f"{'update' if counts[news[0].topic] == 1 else 'updates'} {news[0].topic}"
    title = ", ".join(f"{count} {words.get(topic, topic)}" for topic, count in counts.items())
    details = [line.text for line in ordered[:REPORT_LINES_MAX]]
    if len(ordered) > REPORT_LINES_MAX:
        details.append(f"and {len(ordered) - REPORT_LINES_MAX} more")
    return Text(title=news[0].title if len(news) == 1 else title, details=tuple(details))


def repeated_repairs(request: ActionRequest) -> Text:
    """Warn that a service has needed several repairs, of which `request` is the last."""
    title = f"{request.target} is up, but has needed {REPEATED_REPAIRS} restarts within a day"
    return Text(title=title, cause=request.reason, step="Read its logs")


def stops(services: Sequence[str]) -> Text:
    """Say that services have been stopped by hand for a long time."""
    one = len(services) == 1
    title = f"{listed(services)} {'is' if one else 'are'} still stopped by hand. No action needed"
    detail = "A stopped service is not repaired or updated until you start it"
    names = [] if listed(services).endswith(services[-1]) else [", ".join(services[:REPORT_LINES_MAX])]
    return Text(title=title, details=(*names, f"{detail}."))


def _unless_in(cause: str, notes: Sequence[str]) -> list[str]:
    """Return the notes that the cause does not contain."""
    return [note for note in notes if note.lower() not in cause.lower()]


def _sentences(clauses: Sequence[str]) -> tuple[str, ...]:
    """Return each distinct clause as a line of a body."""
    return tuple(sentence(capitalised(each)) for each in dict.fromkeys(clauses) if each)
