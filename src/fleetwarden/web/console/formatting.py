"""Sentences that only the console shows, built on `presentation`.  `now` is the timestamp of the response."""

from __future__ import annotations

import re
from collections.abc import Mapping
from datetime import datetime
from typing import Any

from markupsafe import Markup

from fleetwarden.app.responses import core
from fleetwarden.presentation import times
from fleetwarden.presentation.labels import (
    acting_on,
    amount,
    asked_for,
    counted,
    done_words,
    state_counts,
    state_of,
    status_word,
)
from fleetwarden.presentation.times import spelled

__all__ = [
    "RECORD_TOPICS",
    "ago",
    "approval_facts",
    "budget",
    "change",
    "clock_time",
    "freeze_in_words",
    "last_action",
    "linked",
    "load_in_words",
    "localised",
    "outcome_in_words",
    "ready",
    "seen_in_words",
    "service_state",
    "state_label",
    "status_facts",
    "tone",
]

Item = Mapping[str, Any]
STOPPED = "stopped, as declared"
STOPPED_OUTSIDE = "stopped outside fleetwarden"
RECORD_TOPICS = {
    "A": "approvals", "C": "foreign", "D": "decisions", "E": "events", "I": "intents", "N": "journal",
    "Q": "quarantines", "V": "watches", "X": "actions",
}  # fmt: skip
_RECORD_ID = re.compile(rf"(?<![\w-])([{''.join(RECORD_TOPICS)}]-[0-9]{{1,18}})(?![\w-])")
_TONES = {
    **dict.fromkeys(("up", "succeeded", "success", "allow", "allow_notify", "auto", "auto_notify", "resolved"), "good"),
    **dict.fromkeys(("down", "failed", "deny", "forbidden", "critical", "error", "firing"), "bad"),
    **dict.fromkeys(("degraded", "unknown", "starting", "recovery_pending", "unobserved", "held", "warning"), "warn"),
    **dict.fromkeys(("queue_approval", "approval_required", "pending", "frozen"), "warn"),
    **dict.fromkeys(("progressing", "paused", "watching", "unverified"), "warn"),
}
_OUTCOMES = {
    "prepared": "about to begin",
    "running": "running",
    "recovery_pending": "outcome unknown",
    "succeeded": "done",
    "failed": "failed",
    "simulated": "nothing was changed",
    "abandoned": "never started",
}


def clock_time(at: str, now: str) -> str:
    return times.shown(at, times.parsed(now))


def _age_s(at: str, now: str) -> float:
    return (datetime.fromisoformat(now) - datetime.fromisoformat(at)).total_seconds()


def ago(at: str, now: str) -> str:
    return times.ago(at, times.parsed(now))


def status_facts(status: core.Status) -> list[str]:
    """The first line of `status`, fact by fact: what is on, off, frozen and dry run."""
    facts = [counted(status["services_total"], "service", "services")]
    facts += [f"{number} {state}" for state, number in state_counts(status).items()]
    acting = acting_on(status)
    facts.append(f"acting on {acting}" if acting else "dry run: nothing will change")
    if status["reconciler"] != "on":
        facts.append("reconciler off")
    facts.append(f"autoscaler {status['autoscaler']}")
    last = status["last_pass_s"]
    facts.append("no pass yet" if last is None else f"last pass {spelled(last)} ago")
    facts.append(_frozen(status))
    facts.append(f"{status['approvals_waiting'] or 'nothing'} waiting for approval")
    if status["outcome_unknown"]:
        facts.append(f"{counted(status['outcome_unknown'], 'outcome', 'outcomes')} unknown")
    if status["health"] != "healthy":
        facts.append(f"health {status['health']}")
    return facts


def _frozen(status: core.Status) -> str:
    if status["freeze_file"] or any(freeze["scope"] == "all" for freeze in status["freezes"]):
        return "FROZEN: nothing acts"
    parts = [f"{freeze['scope']} {freeze['value']}" for freeze in status["freezes"]]
    return f"FROZEN in part: {', '.join(parts)}" if parts else "nothing frozen"


def freeze_in_words(freeze: core.Freeze, now: str) -> str:
    """Describe a freeze's owner, reason and expiry."""
    until = f"until {clock_time(freeze['until'], now)}" if freeze["until"] else "until it is lifted"
    reason = f": {freeze['reason']}" if freeze["reason"] else ""
    return f"frozen by {freeze['owner']} {ago(freeze['at'] or now, now)}, {until}{reason}"


def load_in_words(signal: Item) -> str:
    """Format a signal and its target, such as `jobs_waiting 154 jobs, target 50 a replica`, or why it has no value."""
    target = f"target {amount(signal['target'])} per replica"
    if signal.get("value") is None:
        return f"{signal['signal']}: no usable sample ({signal.get('reason')}); {target}"
    suffix = "" if signal.get("aggregation") == "fleet_total" else " per replica"
    return f"{signal['signal']} {amount(signal['value'])} {signal.get('unit') or ''}{suffix}, {target}"


def service_state(service: core.Service) -> str:
    """Format the observed status, adding the desired state if that is not running."""
    wanted = service["desired"]["state"]
    if wanted == "stopped":
        return STOPPED if state_of(service) == "stopped" else f"{service['status']}, declared stopped"
    return STOPPED_OUTSIDE if state_of(service) == "stopped" else str(service["status"])


def ready(service: core.Service) -> str:
    """Format ready and desired replicas as `2/3`, or `?/3` if unobserved."""
    wanted = service["desired"]["replicas"] if service["desired"]["state"] == "running" else 0
    return f"{service['ready'] if service['observed'] else '?'}/{wanted}"


def outcome_in_words(action: core.Action) -> str:
    """Format an action's state: `done`, `failed`, `outcome unknown`, `running`, …"""
    return _OUTCOMES[action["state"]]


def seen_in_words(evidence: Item) -> str:
    """Format a request's evidence, such as `down, 0 of 2 ready: exited with code 1`, or "" if it has none."""
    if "status" not in evidence:
        return ""
    detail = f": {evidence['detail']}" if evidence.get("detail") else ""
    counts = f", {evidence['ready']} of {evidence['total']} ready" if {"ready", "total"} <= evidence.keys() else ""
    return f"{evidence['status']}{counts}{detail}"


def last_action(service: core.Service) -> str:
    """The action that is open, else the last one that ended."""
    opened, ended, now = service["open_action"], service["last_action"], service["at"]
    if opened is not None:
        if opened["state"] == "recovery_pending":
            return f"{asked_for(opened)}: outcome unknown, {ago(opened['started_at'] or opened['at'], now)}"
        if opened.get("paused"):
            return f"{asked_for(opened)}: paused"
        started_at = opened["started_at"]
        return f"{asked_for(opened)}: " + (
            f"running for {spelled(_age_s(started_at, now))}" if started_at else "about to begin"
        )
    if ended is None:
        return "none yet"
    counts = "→".join(map(str, service.get("last_counts") or ()))
    return f"{done_words(ended, counts=counts)}{',' if counts else ''} {ago(ended['at'], now)}"


def localised(text: str, now: str) -> str:
    return times.localised(text, times.parsed(now))


def _needs(approval: core.Approval) -> str:
    needed = approval["needed"]
    if needed["nobody"]:
        return "nobody can grant it: the policy names no team"
    teams = f" of team {' or '.join(needed['teams'])}" if needed["teams"] else ""
    given = sum(vote["decision"] == "approved" for vote in approval["votes"])
    return f"needs {counted(needed['count'], 'approver', 'approvers')}{teams}" + (f", has {given}" if given else "")


def approval_facts(approval: core.Approval, now: str) -> list[str]:
    """Describe an approval's requester, expiry and quorum."""
    facts = [
        f"requested by {approval['requested_by']} {ago(approval['at'], now)}",
        f"expires {clock_time(approval['expires_at'], now)}",
        _needs(approval),
    ]
    if approval["votes"]:
        facts.append("votes so far: " + ", ".join(f"{vote['by']} {vote['decision']}" for vote in approval["votes"]))
    return facts


def linked(text: object, now: str) -> Markup:
    """Escaped text with local times, in which record ids link to their pages."""
    parts, link = _RECORD_ID.split(localised(str(text), now)), Markup('<a href="/records/{0}">{0}</a>')
    return Markup().join(link.format(part) if index % 2 else part for index, part in enumerate(parts))


def tone(state: str) -> str:
    """The CSS class of a state, verdict, tier or severity."""
    return _TONES.get(state, "quiet")


def change(request: Item) -> str:
    """Before and after, such as `2 → 5 replicas`."""
    before, params = request["evidence"], request["params"]
    if "version" in params:
        running = dict.fromkeys(replica["version"] for replica in before.get("instances", ()) if replica.get("version"))
        return f"version {', '.join(running) or before.get('version') or 'unknown'} → {params['version']}"
    if "replicas" in params or request["kind"] == "stop_service":
        return f"{before.get('total', '?')} → {params.get('replicas', 0)} replicas"
    return "count and version stay as they are" if request["kind"] == "restart_service" else ""


def budget(numbers: Item) -> str:
    """The use of the rate limit and the blast radius at the time of a decision."""
    limits = ((numbers.get("rate"), "used", "used"), (numbers.get("blast"), "targets", "targets"))
    return "; ".join(
        f"{limit[key]} of {limit['max']} {noun} in {spelled(limit['window_s'])}" for limit, key, noun in limits if limit
    )


def state_label(state: str) -> str:
    if state == "queue_approval":  # a past verdict: its approval may have ended since
        return "approval required"
    return _OUTCOMES.get(state) or status_word(state).replace("_", " ")
