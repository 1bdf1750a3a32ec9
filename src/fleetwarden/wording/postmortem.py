"""An incident as a Markdown document, to start a post-mortem from. Times are in UTC."""

import re
from collections.abc import Mapping
from datetime import datetime
from typing import Any

_MARKUP = re.compile(r"[\\`*_\[\]<>|&~]")


def markdown(incident: Mapping[str, Any]) -> str:
    """Format the response of `GET /incidents/{id}`."""
    ended = incident["resolved_at"]
    lasted = ended and datetime.fromisoformat(ended) - datetime.fromisoformat(incident["opened_at"])
    facts = {
        "Incident": f"{incident['id']}, {incident['state']}",
        "Opened": _time(incident["opened_at"]),
        "Resolved": _time(incident["resolved_at"]),
        "Duration": lasted and str(lasted).partition(".")[0],
        "Merged into": incident["merged_into"],
        "Impact": incident["impact"],
        "Cause": incident["cause"],
        **outcome_facts(incident),
        "Blocked by": incident["blocked_by"],
        "Next step": "; ".join(step["label"] for step in incident["next_steps"]),
    }
    lines = [f"# {_text(incident['title'])}", ""]
    lines += [f"- **{name}:** {_text(value)}" for name, value in facts.items() if value]
    lines += ["", "## Timeline", "", "| Time | Event | Record |", "|---|---|---|"]
    lines += [f"| {_time(each['at'])} | {_text(each['text'])} | {each['ref']} |" for each in incident["timeline"]]
    if (output := incident["output"]) and output["lines"]:
        body = "\n".join(output["lines"])
        fence = "`" * max([3, *(len(run) + 1 for run in re.findall("`+", body))])
        lines += ["", _text(f"## Last output of {output['service']}, replica {output['replica']}"), ""]
        lines += [f"{fence}text", body, fence]
    return "\n".join(lines) + "\n"


def outcome_facts(incident: Mapping[str, Any]) -> dict[str, str]:
    """Return the facts about the failed release behind an incident, by term.

    The result is empty while the incident is open, since its title then says it all.
    """
    outcome = incident.get("outcome") if incident["state"] != "open" else None
    return {term.capitalize(): text for term, text in outcome["facts"].items()} if outcome else {}


def _text(value: str) -> str:
    return _MARKUP.sub(r"\\\g<0>", " ".join(value.split()))


def _time(stamp: str | None) -> str:
    return f"{stamp[:10]} {stamp[11:19]} UTC" if stamp else ""
