"""The words of the messages that people read, made from the incident, release, approval and update records.

A title stands alone on a lock screen: it has the name, whether the service serves, what has happened, and whether to
act. The body does not repeat the title. It has the cause, the state of the data, and one next step.
"""

from collections import Counter, defaultdict
from collections.abc import Sequence
from datetime import tzinfo

from fleetwarden.domain.actions import ActionApproval, ActionRequest, Kind, Source
from fleetwarden.domain.failures import Note
from fleetwarden.domain.fleet import ObservedService, Presence, ServiceStatus
from fleetwarden.domain.incidents.evidence import cause_and_output, later_output
from fleetwarden.domain.incidents.model import Affected, Fault, Handler, Incident, IncidentKind, Reason
from fleetwarden.domain.incidents.phrases import action_phrase
from fleetwarden.domain.incidents.suggestions import DOES_NOT_FIT
from fleetwarden.domain.lifecycles import FaultState, Phase
from fleetwarden.domain.messages.agenda import ReportLine, Topic, local_time
from fleetwarden.domain.messages.grouping import CRITICAL
from fleetwarden.domain.messages.lines import Line
from fleetwarden.domain.messages.model import IncidentFacts
from fleetwarden.domain.next_steps import APPROVALS
from fleetwarden.domain.notices import Notice
from fleetwarden.domain.policy.approvers import describe_needed
from fleetwarden.domain.reconciliation.impact import causes_outage
from fleetwarden.domain.records import Record
from fleetwarden.domain.releases.history import FailureCause
from fleetwarden.domain.releases.outcome import ReleaseOutcome
from fleetwarden.domain.sentences import capitalised, clipped, listed, sentence
from fleetwarden.wording.effects import effect_lines
from fleetwarden.wording.speaker import Speaker

ACT = "Action needed"
TITLE_MAX = 160
LINE_MAX = 400
REPORT_LINES_MAX = 100
ALIKE_MAX = 5  # more held updates with one reason share a line


class Text(Record):
    """A message. `output` quotes the service, `step` labels its link or command, and `record` is an id."""

    title: str
    cause: str = ""
    output: str = ""
    details: tuple[str, ...] = ()
    step: str = ""
    record: str = ""


def condition(service: str, fault: Fault | None, seen: ObservedService | None) -> str:
    """Say whether a service serves, such as "web is up". Return "" if neither a fault nor an observation shows that."""
    if fault is not None and fault.state is FaultState.UNOBSERVED:
        return f"{service} cannot be observed"
    if fault is not None and fault.state is FaultState.FAILING:
        return _with_alert(fault) or f"{service} {_state(fault.ready, fault.total)}"
    if seen is None or seen.status is ServiceStatus.UNKNOWN:
        return ""
    if seen.presence is not Presence.STARTED or not seen.total:
        return f"{service} is stopped"
    return f"{service} {_state(seen.ready, seen.total)}" if seen.ready else ""  # without a fault, it is only starting


def _with_alert(fault: Fault | None) -> str:
    """Say that a service with ready replicas has an open alert, or return ""."""
    return f"{fault.service} has the alert {fault.alert}" if fault is not None and fault.alert and fault.ready else ""


def _state(ready: int, total: int) -> str:
    """Return the words for this many ready replicas, which follow a service's name."""
    if not ready:
        return "is down"
    return "is up" if ready >= total else f"is partly up ({ready} of {total})"


def _titled(state: str, event: str, call: str = "") -> str:
    """Join the parts of a title. Any may be ""."""
    joint = ", but " if state.endswith(" is up") and event else ": "
    return ". ".join(filter(None, (joint.join(filter(None, (state, event))), call)))


def event(notice: Notice, state: str, speaker: Speaker) -> Text:
    """Describe a notice that belongs to no story. `state` is the `condition` of its subject, or ""."""
    name, reason = notice.subject, notice.reason
    what, more = speaker.text(reason), speaker.more(reason)
    if "service" in reason.args or not name:
        title = f"{what} ({state.replace(name, 'it', 1)})" if state else what
    else:
        title = f"{state or name}: {what}"
    if len(title) > TITLE_MAX:  # such as the text of a plug-in, which has no short form
        title, more = clipped(title, TITLE_MAX), speaker.whole(reason)
    call = f". {ACT}" if notice.severity in (CRITICAL, "error") else ""
    details = (capitalised(more),) if more else ()
    return Text(title=title + call, output=reason.last_output, details=details, record=notice.ref)


# Incidents


def incident_open(facts: IncidentFacts, zone: tzinfo, speaker: Speaker) -> Text:
    """Describe an incident that goes on."""
    incident = facts.incident
    cause, output = _evidence(incident, speaker)
    effect = {} if facts.approval is None else _effect(facts.approval.request, zone)
    progress = "" if "kept" in effect else _progress(facts)  # which would repeat the lines of a restore
    details = (
        progress,
        *_unless_in(progress, list(effect.values())),
        facts.approval.request.lasting_effect if facts.approval else incident.blocked_by,
        *_notes(facts, speaker, cause_is_shown=True),
    )
    return Text(
        title=_titled(_impact(facts), _trouble(facts), _call(facts)),
        cause=cause,
        output=_both_errors(facts) or output,
        details=_sentences(details),
        step=incident.steps[0].label if incident.steps else "",
    )


def _progress(facts: IncidentFacts) -> str:
    """Say what is being done, without a warning about the data that a note of the release gives in full."""
    progress, failed = facts.incident.progress, facts.failed
    if failed is None or all(note.code != Note.PLACES_STAY for note in failed.notes):
        return progress
    return ". ".join(each for each in progress.split(". ") if each.lower() != failed.release.unrestored.lower())


def _evidence(incident: Incident, speaker: Speaker) -> tuple[str, str]:
    """Return the cause of an incident in words, and the service's own words. Either may be ""."""
    cause, output = cause_and_output(incident)
    is_of_running_program = incident.output is not None and not incident.output.shows_crash
    if output and is_of_running_program and not (cause and cause.output):  # so the line need not be an error
        output = f"Last output: {output}"
    return "" if cause is None else speaker.whole(cause), output


def _both_errors(facts: IncidentFacts) -> str:
    """Quote a failed release and the earlier version that fails after it, each by its name, or return ""."""
    failed = facts.failed
    if failed is None or failed.release.failure is None or not failed.runs_earlier:
        return ""
    first, later = failed.release.failure.reason.output, later_output(facts.incident, failed.release.revision.version)
    if not first or facts.incident.subject != failed.service:
        return ""
    if later:
        return f"{failed.version}: {first}; {failed.running}: {later}"
    quotes_release = cause_and_output(facts.incident)[1] == first
    return f"{failed.version}: {first}" if quotes_release and _fails_on_its_data(facts.incident) else ""


def _notes(facts: IncidentFacts, speaker: Speaker, *, cause_is_shown: bool) -> list[str]:
    """Return the notes of a failed release, without those that are a part of the cause."""
    cause = facts.incident.cause
    shown = list(cause.parts()) if cause is not None and cause_is_shown else []
    return [speaker.whole(note) for note in (facts.failed.notes if facts.failed else ()) if note not in shown]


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
    first = failing[0]
    return _with_alert(facts.faults.get(first.name)) or f"{first.name} {_state(first.ready, first.total)}"


def _trouble(facts: IncidentFacts) -> str:
    """Say what has happened to the failing services, or return "" if their state says it all."""
    incident, failed, failing = facts.incident, facts.failed, _failing(facts.incident)
    if incident.storms:
        return "repairs are paused"
    if failed is not None:
        is_named = _impact(facts).startswith((f"{failed.service} is ", f"{failed.service} has "))
        version = (
            failed.version if is_named else f"{failed.service} {failed.version.removeprefix(f'{failed.service}:')}"
        )
        event = f"{version} {failed.release.ending}"
        if _fails_on_its_data(incident):
            return f"{event}, and {failed.running} fails too on its data"
        if any(fault.has_served_on_data and not fault.ready for fault in facts.faults.values()):
            return f"{failed.running} fails now, although it had served since {event}"
        if any(fault.reason is Reason.MIGRATED_DATA for fault in facts.faults.values()):
            return f"{event}, and {failed.running} may not fit the data"
        if failed.running_has_served:
            return f"{failed.running} fails after the rollback from {version}" if failing else event
        return f"{event}, and {failed.running} fails too" if failed.running_has_failed else event
    fault = facts.faults.get(failing[0].name) if failing else None
    if fault is None or fault.state is FaultState.UNOBSERVED:
        return ""
    if fault.in_release and len(failing) == 1:
        return f"{fault.version} is failing"
    if fault.relapsed:
        return "it keeps failing"
    return "something has failed" if fault.ready >= fault.total > 0 else ""


def _fails_on_its_data(incident: Incident) -> bool:
    """Whether the earlier version keeps failing on the data that a failed release has left."""
    return any(step.ref == DOES_NOT_FIT for step in incident.steps)


def _call(facts: IncidentFacts) -> str:
    """Say whether a person has to act."""
    if facts.approval is not None:
        return _question(facts.approval.request)
    steps = facts.incident.steps
    if steps and steps[0].verb in APPROVALS:
        return f"{steps[0].label}?"
    if not (steps or facts.incident.failing):
        return ""
    failing = [fault for fault in facts.faults.values() if not fault.has_ended and not fault.waits_for]
    is_handled = failing and all(fault.handler is Handler.PLANE for fault in failing)
    if not is_handled or facts.incident.storms:
        return ACT
    return "Starting" if all(fault.only_starts for fault in failing) else "Repair in progress"


def incident_ended(facts: IncidentFacts, speaker: Speaker, *, was_told: bool) -> Text:
    """Describe the end of an incident. If its beginning `was_told`, a cause that was known then is left out."""
    incident, failed = facts.incident, facts.failed
    names = listed([each.name for each in incident.services], incident.affected)
    if incident.merged_into is not None:
        return Text(title=f"The failure of {names} is now part of a wider incident")
    if incident.services and all(each.withdrawn for each in incident.services):
        verb = "is" if incident.affected == 1 else "are"
        return Text(title=f"{names} {verb} stopped or removed. No action needed", details=_sentences([incident.title]))
    doubted = [each.name for each in _reported(incident) if each.name in facts.not_serving]
    doubt = doubted and f"{listed(doubted)} had recovered, but {'are' if doubted[1:] else 'is'} not seen to serve now"
    if doubt and failed is None:
        return Text(title=doubt)
    if failed is None and incident.kind is IncidentKind.UNOBSERVED:  # nothing has shown that the services were down
        return Text(title=f"{names} can be observed again, and {'is' if incident.affected == 1 else 'are'} up")
    if failed is None:
        return Text(title=_recovery(incident))
    verdict = failed.release.failure
    knows_cause = was_told and verdict is not None and verdict.at <= (incident.notified_at or 0)
    cause, output = ("", "") if knows_cause else _evidence(incident, speaker)
    is_barred = failed.release.quarantines and not (failed.release.runs or failed.release.cleared)
    barred = f"{failed.version} will not be tried again" if is_barred else ""
    declared = failed.declared_by and f"{failed.declared_by} still declares {failed.version}, so correct it there"
    past = f"{failed.version} {failed.release.ending}" if doubt else ""
    details = _sentences([past, *_notes(facts, speaker, cause_is_shown=not knows_cause), declared or barred])
    return Text(title=doubt or _outcome(failed), cause=cause, output=output, details=details)


def _reported(incident: Incident) -> list[Affected]:
    """Return the services that are meant to run, without those that had recovered before any notification."""
    running = [each for each in incident.services if not each.withdrawn]
    return [each for each in running if each.name in (incident.announced or ())] or running


def _recovery(incident: Incident) -> str:
    """Say that the services of an incident serve again."""
    names = [each.name for each in _reported(incident)]
    if not names:
        return "The failures are over"
    return f"{listed(names)} {'is' if len(names) == 1 else 'are'} up again"


def _outcome(failed: ReleaseOutcome) -> str:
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


# Approvals


def approval(
    pending: ActionApproval,
    obstacle: str,
    state: str,
    notes: str,
    zone: tzinfo,
    *,
    alert: str = "",
) -> Text:
    """Ask for an approval. `state` is the service's `condition`, and `alert` names one that fires for it.

    `notes` links to the release notes of a new version.
    """
    request = pending.request
    effect = _effect(request, zone)
    obstacle = "" if "kept" in effect else obstacle  # which would repeat the lines of a restore
    purpose = f"{request.asked_by} asks for it: {request.reason}" if request.is_manual else request.reason
    has_outage = causes_outage(request) and "stops" not in effect
    outage = f"{request.target} is down while it is replaced" if has_outage else ""
    lines = _unless_in(f"{purpose} {obstacle}", [outage, *effect.values(), request.lasting_effect])
    details = _sentences([purpose, obstacle, *lines, describe_needed(pending.needed)])
    return Text(
        title=_titled(state or _condition_at(request), _occasion(request, alert), _question(request)),
        details=(*details, f"Notes: {notes}") if notes else details,
        step="Approve or reject",
    )


def _occasion(request: ActionRequest, alert: str) -> str:
    """Say what is wrong with the service of a request, or return "" if its state says it all."""
    if request.is_remedy:
        return "an alert fires"
    if request.source == Source.DEPLOY_WATCH and request.kind == Kind.ROLLBACK:
        return "its release has failed"
    return alert and f"the alert {alert} fires"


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


def _effect(request: ActionRequest, zone: tzinfo) -> dict[str, str]:
    """Return the lines of a request's effect, with times in the reader's zone."""
    return effect_lines(request, lambda at: f"{local_time(at, zone):%H:%M %Z on %Y-%m-%d}")


# Reports


def report(lines: Sequence[ReportLine], speaker: Speaker) -> Text:
    """Make one message of a report's lines."""
    ordered = sorted(lines, key=lambda line: (list(Topic).index(line.topic), line.service))
    news = [line for line in ordered if line.topic is not Topic.ROUTINE] or ordered
    counts = Counter(line.topic for line in news)
    words = {Topic.ROUTINE: "routine changes"}
    if news[0].topic in (Topic.AVAILABLE, Topic.HELD):  # no earlier count says what is meant
        words[news[0].topic] = f"{'update' if counts[news[0].topic] == 1 else 'updates'} {news[0].topic}"
    title = ", ".join(f"{count} {words.get(topic, topic)}" for topic, count in counts.items())
    # A target cuts a long report at its end, so the lines that wait for a person go first.
    ordered.sort(key=lambda line: line.topic not in (Topic.AVAILABLE, Topic.HELD))
    details, ordered = _group_held_updates(ordered)
    shown = ordered[:REPORT_LINES_MAX]
    details += [f"{clipped(speaker.more(line.reason), LINE_MAX)} {line.link}".rstrip() for line in shown]
    if len(ordered) > REPORT_LINES_MAX:
        details.append(f"and {len(ordered) - REPORT_LINES_MAX} more")
    return Text(title=speaker.text(news[0].reason) if len(news) == 1 else title, details=tuple(details))


def _group_held_updates(lines: Sequence[ReportLine]) -> tuple[list[str], list[ReportLine]]:
    """Return one text for each reason that blocks many updates, such as a freeze, and the other lines."""
    by_reason = defaultdict[object, list[ReportLine]](list)
    for line in lines:
        if line.reason.code == Line.LINE_HELD:
            by_reason[line.reason.args["why"]].append(line)
    common = {why: alike for why, alike in by_reason.items() if len(alike) > ALIKE_MAX}
    texts = [f"{listed([line.service for line in alike])} are held: {why}" for why, alike in common.items()]
    return texts, [line for line in lines if not any(line in alike for alike in common.values())]


def _unless_in(cause: str, notes: Sequence[str]) -> list[str]:
    """Return the notes that the cause does not contain."""
    return [note for note in notes if note.lower() not in cause.lower()]


def _sentences(clauses: Sequence[str]) -> tuple[str, ...]:
    """Return each distinct clause as a line of a body."""
    return tuple(sentence(capitalised(each)) for each in dict.fromkeys(clauses) if each)
