"""The words of a report. An entry's `more` is its line, and its `text` the title of a report without other lines."""

from collections.abc import Mapping

from fleetwarden.domain.messages.lines import Line
from fleetwarden.domain.next_steps import Verb
from fleetwarden.wording.entries import Entry
from fleetwarden.wording.notices import run

_UPDATED = "{service} is updated to {version}"
_AVAILABLE = "{service}: {version} is available"
_PASSED_OVER = "{service} is not updated: {why}"

ENTRIES: Mapping[str, Entry] = {
    Line.LINE_UPDATED: Entry(
        _UPDATED, "{service} {change}[ (crashes during its watch: {crashes})][. {advice:sentences}]"
    ),
    Line.LINE_UPDATED_WITHOUT_VERDICT: Entry(
        _UPDATED, "{service} {change} (its watch gave no verdict)[. {advice:sentences}]"
    ),
    Line.LINE_AVAILABLE: Entry(_AVAILABLE, "{service} {change} is available"),
    Line.LINE_DEPLOYABLE: Entry(_AVAILABLE, f"{{service}} {{change}} is available ({run(Verb.DEPLOY_UPDATE)})"),
    Line.LINE_HELD: Entry(f"{_AVAILABLE}, but held", "{service} {change} is held: {why}"),
    Line.LINE_PASSED_OVER: Entry("{service} has a version that it will not take", _PASSED_OVER),
    Line.LINE_REPAIRED: Entry("{service} was restarted", "{service} needed a restart at {at:clock}: {why}"),
    Line.LINE_DONE: Entry("{service}: {action} is done", "{service}: {action} is done[: {why}]"),
    Line.LINE_SIMULATED: Entry("{service}: {action} was simulated", "{service}: {action} was simulated[: {why}]"),
    Line.LINE_AS_TEXT: Entry("{title}", "{line}"),
}
