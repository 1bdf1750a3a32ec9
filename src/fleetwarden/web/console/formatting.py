"""Sentences that only the console shows, built on `presentation`.  `now` is the timestamp of the response."""

from __future__ import annotations

import re
from collections.abc import Mapping
from datetime import datetime
from typing import Any

from markupsafe import Markup

from fleetwarden.app.responses import core
from fleetwarden.domain.images import with_image_id
from fleetwarden.domain.rollouts.names import Names, short
from fleetwarden.domain.rollouts.revisions import known_from
from fleetwarden.presentation import times
from fleetwarden.presentation.labels import (
    acting_on,
    actor,
    amount,
    asked_for,
    counted,
    done_words,
    quorums,
    requester,
    running_versions,
    state_counts,
    state_of,
    status_word,
)
from fleetwarden.presentation.times import spelled

__all__ = [
    "RECORD_TOPICS",
    "ago",
    "approval_facts",
    "between",
    "budget",
    "change",
    "clock_time",
    "freeze_in_words",
    "is_web_address",
    "last_action",
    "linked",
    "load_in_words",
    "megabytes",
    "outcome_in_words",
    "policy_approvers",
    "policy_reason",
    "ready",
    "seen_in_words",
    "service_state",
    "short",
    "state_label",
    "status_facts",
    "target_version",
    "tone",
    "versions",
]

Item = Mapping[str, Any]
STOPPED = "stopped, as declared"
STOPPED_OUTSIDE = "stopped outside fleetwarden"
RECORD_TOPICS = {
    "A": "approvals", "C": "foreign", "D": "decisions", "E": "events", "I": "intents", "N": "journal",
    "Q": "quarantines", "V": "watches", "X": "actions",
}  # fmt: skip
_MARKED = re.compile(
    rf"(?<![\w-])(?P<id>(?:INC|[{''.join(RECORD_TOPICS)}])-[0-9]{{1,18}})(?![\w-])|{times.STAMP.pattern}"
    r"|`(?P<code>[^`\n]+)`|(?<![\w.,])(?P<seconds>[0-9]{3,9}) s\b"
    r"|(?<![\w.,])(?P<bytes>[0-9]{1,3}(?:,[0-9]{3}){2,5}|[0-9]{7,18}|[0-9](?:\.[0-9]+)?e\+[01][0-9]) bytes\b"
)
_TONES = {
    **dict.fromkeys(("up", "succeeded", "success", "allow", "allow_notify", "auto", "auto_notify", "resolved"), "good"),
    **dict.fromkeys(
        ("down", "failed", "deny", "forbidden", "critical", "error", "firing", "open", "failed_afterwards"), "bad"
    ),
    **dict.fromkeys(("degraded", "unknown", "starting", "recovery_pending", "unobserved", "held", "warning"), "warn"),
    **dict.fromkeys(("queue_approval", "approval_required", "pending", "frozen"), "warn"),
    **dict.fromkeys(("progressing", "paused", "watching", "unverified", "verifying", "recovering", "running"), "warn"),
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


def clock_time(at: str) -> Markup:
    """A time in UTC, which `times.js` rewrites in the reader's zone."""
    return Markup('<time datetime="{}" data-clock>{} {} UTC</time>').format(at, at[:10], at[11:19])


def _age_s(at: str, now: str) -> float:
    return (datetime.fromisoformat(now) - datetime.fromisoformat(at)).total_seconds()


def between(start: str, end: str) -> str:
    return spelled(_age_s(start, end))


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
    until = f"until {freeze['until']}" if freeze["until"] else "until it is lifted"
    reason = f": {freeze['reason']}" if freeze["reason"] else ""
    return f"frozen by {freeze['owner']} {ago(freeze['at'] or now, now)}, {until}{reason}"


def load_in_words(signal: Item) -> str:
    """Format a signal and its target, such as `jobs_waiting 154 jobs, target 50 a replica`, or why it has no value."""
    number, unit = (megabytes, "") if signal.get("unit") == "bytes" else (amount, signal.get("unit") or "")
    target = f"target {number(signal['target'])} per replica"
    if signal.get("value") is None:
        return f"{signal['signal']}: no usable sample ({signal.get('reason')}); {target}"
    suffix = "" if signal.get("aggregation") == "fleet_total" else " per replica"
    return f"{signal['signal']} {number(signal['value'])}{unit and ' '}{unit}{suffix}, {target}"


def target_version(params: Mapping[str, object]) -> str:
    return with_image_id(str(params["version"]), str(params.get("definition", "")))


def service_state(service: core.Service) -> str:
    """Format the observed status, adding the desired state if that is not running."""
    wanted = service["desired"]["state"]
    held = any((each["field"], each["state"]) == ("state", "held") for each in service.get("foreign", ()))
    if wanted == "stopped" and not held:
        return STOPPED if state_of(service) == "stopped" else f"{service['status']}, declared stopped"
    if state_of(service) == "degraded" and not service["ready"]:
        return "not ready"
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


def _needs(approval: core.Approval) -> str:
    needed = approval["needed"]
    if needed["nobody"]:
        return "nobody can grant it: the policy names no team, or its rules have none in common"
    return quorums(approval, lambda count, teams: counted(count, "approver") + (f" of team {teams}" if teams else ""))


def policy_approvers(numbers: Item) -> str:
    """The quorums that a decision's rules set, or ""."""
    first = numbers.get("approvers")
    texts = []
    for part in (first, *first.get("also", ())) if first else ():
        teams = f"team {' or '.join(part['teams'])}" if part.get("teams") else "the owning team"
        texts.append("nobody" if part.get("teams") == [] else f"{counted(part['count'], 'approver')} of {teams}")
    return " and ".join(texts)


def approval_facts(approval: core.Approval, now: str) -> list[str]:
    """Describe an approval's requester, expiry and quorum."""
    facts = [
        f"requested by {actor(requester(approval))} {ago(approval['at'], now)}",
        f"expires {ago(approval['expires_at'], now)}",
        _needs(approval),
    ]
    if approval["votes"]:
        facts.append("votes so far: " + ", ".join(f"{vote['by']} {vote['decision']}" for vote in approval["votes"]))
    return facts


def is_web_address(text: str) -> bool:
    return re.fullmatch(r"https?://[^\s@]+", text) is not None


def linked(text: object, root: str | None = "", names: Names | None = None) -> Markup:
    """Escaped text with times for the reader's zone, and long durations and sizes in larger units.

    Record ids link to their pages below `root`, unless it is None.
    """
    parts, end, text = [], 0, short(str(text), names or {})
    for found in _MARKED.finditer(text):
        parts += [text[end : found.start()], _marked(found, root)]
        end = found.end()
    return Markup().join([*parts, text[end:]])


def _marked(found: re.Match[str], root: str | None) -> str:
    if found["id"]:
        if root is None:
            return found[0]
        topic = "incidents" if found["id"].startswith("INC") else "records"
        return Markup('<a href="{0}/{1}/{2}">{2}</a>').format(root, topic, found["id"])
    if found["date"]:
        return clock_time(stamp) if times.parsed(stamp := f"{found['date']}T{found['time']}Z") else found[0]
    if found["code"]:
        return Markup("<code>{}</code>").format(found["code"])
    return spelled(int(found["seconds"])) if found["seconds"] else megabytes(float(found["bytes"].replace(",", "")))


def megabytes(size_bytes: float) -> str:
    return f"{size_bytes / 1e6:,.{0 if size_bytes >= 1e7 else 1}f} MB"


def versions(service: core.Service) -> str:
    return running_versions(service, short)


def tone(state: str) -> str:
    """The CSS class of a state, verdict, tier or severity."""
    return _TONES.get(state, "quiet")


def change(request: Item) -> str:
    """Before and after, such as `2 → 5 replicas`."""
    before, params = request["evidence"], request["params"]
    if "version" in params:
        running = dict.fromkeys(replica["version"] for replica in before.get("instances", ()) if replica.get("version"))
        old = ", ".join(
            version for version in running or [before.get("version") or "unknown"] if version != params["version"]
        )
        if not old and params.get("definition") and request["kind"] == "rollback_service":
            earlier = with_image_id(params["version"], params["definition"])
            images = (
                with_image_id(params["version"], each.revision.definition)
                for each in known_from(before)
                if each.replicas
            )
            if left := [each for each in dict.fromkeys(images) if each not in (earlier, params["version"])]:
                return f"{', '.join(left)} → {earlier}"  # another tool has moved the tag
            revision = params["definition"].removeprefix("sha256:")[:8]
            return f"an earlier image or definition ({revision}) of version {params['version']}"
        if not old:
            return f"version {params['version']} again"
        return f"{old} → {params['version']}" + (
            ", which some replicas already run" if params["version"] in running else ""
        )
    if "replicas" in params or request["kind"] == "stop_service":
        return f"{before.get('total', '?')} → {params.get('replicas', 0)} replicas"
    return "count and version stay as they are" if request["kind"] == "restart_service" else ""


def policy_reason(reason: str, request: Item) -> str:
    """Return the reason of a policy's verdict without the risk, which the same page shows in a line of its own."""
    evidence = request["evidence"]
    risk = evidence.get("approval") or (request["kind"] == "deploy_service" and evidence.get("unconfirmed"))
    return (reason.replace(f": {risk}", "") if risk else reason).removesuffix(": approve or reject it")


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
