"""Choose what a message quotes to explain an incident."""

import re

from fleetwarden.domain.failures import Failing
from fleetwarden.domain.incidents.model import Incident
from fleetwarden.domain.reasons import Reason, sentences

SHUTDOWN_LINES = 6  # after its fatal error, a program may still report how it shuts down
_EXHAUSTED = re.compile(r"(?i)no space left|disk (is )?full|quota exceeded|out of memory|too many open files")
_LINK = re.compile(r"https?://")
_ENDS_PROGRAM = re.compile(r"\b(FATAL|PANIC)\b|^panic:")
_FATAL = re.compile(rf"{_ENDS_PROGRAM.pattern}|^[\w.]*(Error|Exception): ")
_ANY_ERROR = re.compile(r"(?i)(error|exception)\b|\b(fatal|panic|unexpected|cannot|can't)\b")
_DIGITS = re.compile(r"\d+")  # of times and process ids


def cause_and_output(incident: Incident) -> tuple[Reason | None, str]:
    """Return the cause that the plane has found, if any, and the service's own words, or ""."""
    parts = [each for each in (incident.cause, _telling_warning(incident)) if each is not None]
    cause = sentences(*parts) if parts else None
    return cause, (cause.output if cause else "") or _telling_line(incident)


def later_output(incident: Incident, failed_version: str) -> str:
    """Return the words of another version that has crashed since the failed one, as after its rollback, or ""."""
    output = incident.output
    is_of_other = output is not None and output.shows_crash and output.version not in ("", failed_version)
    return _telling_line(incident) if is_of_other else ""


def _telling_warning(incident: Incident) -> Reason | None:
    """Quote the platform's latest warning, unless the incident's cause already contains it.

    Back-off warnings are skipped, because they only repeat that the replica fails.
    """
    warnings = () if incident.output is None else incident.output.warnings
    latest = next((each for each in reversed(warnings) if not each.startswith("BackOff: ")), "")
    message = latest.partition(": ")[2]
    observed = (each for each in incident.cause.parts() if isinstance(each, str)) if incident.cause else ()
    if not message or any(message in each for each in observed):
        return None
    return Failing.PLATFORM_WARNING.of(event=latest)


def _telling_line(incident: Incident) -> str:
    """Return the line of output that best explains the failure: an exhausted resource, a fatal error, or the last."""
    output = incident.output
    if output is None:
        return ""
    newest_first = [line for line in reversed(output.lines) if line.strip()]
    # If the replica has started again since its failure, the last line is from that start, so prefer a fatal error.
    has_started_again = output.restarted or (incident.release is not None and not output.ended)
    # A last line with a link often only points to a guide, below the error itself.
    ends_with_link = bool(newest_first) and _LINK.search(newest_first[0]) is not None
    fatal = [line for line in newest_first if (has_started_again or ends_with_link) and _FATAL.search(line)]
    before_shutdown = [line for line in newest_first[:SHUTDOWN_LINES] if _ENDS_PROGRAM.search(line)]
    candidates = [*fatal, *before_shutdown, *newest_first]
    for line in candidates:
        if _EXHAUSTED.search(line):
            return line
    return _with_earlier_error(candidates[0], newest_first) if candidates else ""


def _with_earlier_error(line: str, newest_first: list[str]) -> str:
    """Put the error before this line in front of it, if the line is no error or is only repeated by a crash loop."""
    earlier = newest_first[newest_first.index(line) + 1 :]
    others = [each for each in earlier if _DIGITS.sub("", each) != _DIGITS.sub("", line)]
    is_telling = _ANY_ERROR.search(line) and others == earlier
    error = "" if is_telling else next(filter(_ANY_ERROR.search, others), "")
    return f"{error} | {line}" if error else line
