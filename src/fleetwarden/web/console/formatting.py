"""Sentences that only the console shows, built on `wording`.  `now` is the timestamp of the response."""

import re
from collections.abc import Mapping, Sequence
from datetime import date, datetime, tzinfo
from itertools import groupby
from typing import Any

from fleetwarden.app.responses import core
from fleetwarden.domain.actions import Kind, Source
from fleetwarden.domain.images import with_image_id
from fleetwarden.domain.releases.names import short
from fleetwarden.domain.releases.revisions import known_from
from fleetwarden.domain.sentences import listed
from fleetwarden.web.console.prose import megabytes
from fleetwarden.wording import times
from fleetwarden.wording.labels import (
    acting_on,
    amount,
    asked_for,
    counted,
    done_words,
    impact_in,
    quorums,
    running_versions,
    state_counts,
)
from fleetwarden.wording.times import spelled

Item = Mapping[str, Any]
_VERBS: Mapping[str, Mapping[str, str]] = {
    Kind.RESTART: {"": "Restart", "doing": "Restarting", "done": "Restarted"},
    Kind.SCALE: {"": "Scale", "doing": "Scaling", "done": "Scaled"},
    Kind.START: {"": "Start", "doing": "Starting", "done": "Started"},
    Kind.STOP: {"": "Stop", "doing": "Stopping", "done": "Stopped"},
    Kind.DEPLOY: {"": "Deploy", "doing": "Deploying", "done": "Deployed"},
    Kind.ROLLBACK: {"": "Roll back", "doing": "Rolling back", "done": "Rolled back"},
}
_CONTROLLERS: Mapping[str, str] = {
    Source.RECONCILER: "Automatic repair",
    Source.AUTOSCALER: "Autoscaling",
    Source.PLAYBOOK: "A playbook",
    Source.DEPLOY_WATCH: "Automatic rollback",
    Source.FOLLOW: "Automatic update",
}


def title_of(request: Item, form: str = "") -> str:
    """Name a request, as in `Restart replica 1 of web`. The form "doing" or "done" changes its verb."""
    kind, target, params = request["kind"], request["target"], request["params"]
    if kind not in _VERBS:
        return asked_for(request)
    words = [_VERBS[kind]["" if request.get("dry_run") else form]]
    words.append(target if params.get("replica") is None else f"replica {params['replica']} of {target}")
    if kind == Kind.SCALE and "replicas" in params:
        words.append(f"to {params['replicas']}")
    elif params.get("version") and kind in (Kind.DEPLOY, Kind.ROLLBACK):
        words.append(f"to {target_version(params)}" if kind == Kind.ROLLBACK else target_version(params))
    return " ".join(words) + (" (dry run)" if request.get("dry_run") else "")


def doing(kind: str) -> str:
    return _VERBS[kind]["doing"] if kind in _VERBS else f"Running {kind}"


def is_manual(request: Item) -> bool:
    return request["source"] in (Source.OPERATOR, Source.API)


def actor(name: str) -> str:
    """A person's name, or a controller's in words."""
    return _CONTROLLERS.get(name, name)


def who(request: Item) -> str:
    """The person or the controller that has made a request."""
    if is_manual(request):
        return str(request["requested_by"])
    is_repair = request["source"] != Source.RECONCILER or request["kind"] == Kind.RESTART
    return actor(request["source"]) if is_repair else "The declared state"


def stops(request: Item) -> bool:
    return bool(request["kind"] == Kind.STOP or request["params"].get("replicas") == 0)


def essentials(request: Item) -> list[tuple[str, str]]:
    """Return the facts that a person needs to decide on a request, as (term, text) pairs."""
    evidence, is_deploy = request["evidence"], request["kind"] == Kind.DEPLOY
    impact = evidence["impact"] if isinstance(evidence.get("impact"), Mapping) else {}
    effect = {term.capitalize(): text for term, text in request["effect"].items()}
    is_outage = is_deploy and impact.get("fewest_ready") == 0 and evidence.get("ready") and "Stops" not in effect
    facts = {
        "Change": change(request),
        "Impact": "" if is_deploy or "Kept" in effect else impact_in(evidence),
        "Outage": "no replica stays ready during the deploy" if is_outage else "",
        **effect,
        "Lasts": impact.get("lasts"),
        "Risk": _risk(request),
    }
    return [(term, str(text)) for term, text in facts.items() if text]


def _risk(request: Item) -> str:
    """Return why a request requires approval whatever its tier, or "".

    For a restore this is "", since the lines of its effect state the risk.
    """
    evidence = request["evidence"]
    if "kept" in request["effect"]:
        return ""
    return str(evidence.get("approval") or (request["kind"] == Kind.DEPLOY and evidence.get("unconfirmed")) or "")


def circumstances(request: Item, dependants: Sequence[str]) -> list[tuple[str, str]]:
    """The further facts of a request, for the page that shows only requests."""
    evidence = request["evidence"]
    facts = {
        "Impact": impact_in(evidence) if request["kind"] == Kind.DEPLOY or "kept" in request["effect"] else "",
        "Dependants": f"{listed(dependants)} depend{'' if dependants[1:] else 's'} on it" if dependants else "",
        "Now": "" if evidence.get("status") == "up" else seen_in_words(evidence),
    }
    return [(term, text) for term, text in facts.items() if text]


def votes(approval: Item) -> list[tuple[str, str]]:
    """Return the fact that shows the quorum and the votes so far; empty if any one approver decides."""
    needed = approval["needed"]
    is_usual = needed["count"] == 1 and not (needed.get("also") or needed["nobody"] or approval["votes"])
    return [] if is_usual else [("Votes", approvers_needed(approval))]


def approvers_needed(approval: Item) -> str:
    if approval["needed"]["nobody"]:
        return "nobody can grant it: the policy names no team, or its rules have none in common"
    needs = quorums(approval, lambda count, teams: counted(count, "approver") + (f" of team {teams}" if teams else ""))
    voters = [vote["by"] for vote in approval["votes"] if vote["decision"] == "approved"]
    return f"It {needs}" + (f"; approved by {listed(voters)}" if voters else "")


def override_in_words(override: Item) -> str:
    if override["state"] == "stopped":
        return f"Stopped by {override['by']}"
    if override["replicas"] is None:
        return f"Started by {override['by']}"
    return f"Set to {counted(override['replicas'], 'replica')} by {override['by']}"


def rollout_in_words(rollout: Item) -> str:
    count = f"{rollout['updated']} of {rollout['total']} updated; " if rollout["total"] else ""
    return f"{count}{rollout['message']}" + (f"; it ends at {rollout['until']}" if rollout["until"] else "")


def by_day[T](rows: Sequence[tuple[str, T]], now: str, zone: tzinfo) -> list[tuple[str, list[tuple[str, T]]]]:
    """Group rows that begin with their time under the names of their days in that zone."""

    def day_of(at: str) -> date:
        return datetime.fromisoformat(at).astimezone(zone).date()

    ordered = sorted(rows, key=lambda row: row[0], reverse=True)
    return [(_day_name(day, day_of(now)), list(own)) for day, own in groupby(ordered, lambda row: day_of(row[0]))]


def _day_name(day: date, today: date) -> str:
    if (recent := {0: "Today", 1: "Yesterday"}.get((today - day).days)) is not None:
        return recent
    return f"{day:%A}, {day.day} {day:%B}" + (f" {day.year}" if day.year != today.year else "")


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


def seen_in_words(evidence: Item) -> str:
    """Format a request's evidence, such as `down, 0 of 2 ready: exited with code 1`, or "" if it has none."""
    if "status" not in evidence:
        return ""
    detail = f": {evidence['detail']}" if evidence.get("detail") else ""
    counts = f", {evidence['ready']} of {evidence['total']} ready" if {"ready", "total"} <= evidence.keys() else ""
    return f"{evidence['status']}{counts}{detail}"


def last_action(service: core.Service) -> str:
    """Describe the service's open action, or else the last action that ended."""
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


def policy_approvers(numbers: Item) -> str:
    """Describe the approvers that a decision's rules require, or return ""."""
    first = numbers.get("approvers")
    texts = []
    for part in (first, *first.get("also", ())) if first else ():
        teams = f"team {' or '.join(part['teams'])}" if part.get("teams") else "the owning team"
        texts.append("nobody" if part.get("teams") == [] else f"{counted(part['count'], 'approver')} of {teams}")
    return " and ".join(texts)


def is_web_address(text: str) -> bool:
    return re.fullmatch(r"https?://[^\s@]+", text) is not None


def versions(service: core.Service) -> str:
    return running_versions(service, short)


def change(request: Item) -> str:
    """Describe the state before and after a request, such as `2 → 5 replicas`."""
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
    return ""


def policy_reason(reason: str, request: Item) -> str:
    """Return the reason of a policy's verdict without the risk, which the same page shows in a line of its own."""
    evidence = request["evidence"]
    risk = evidence.get("approval") or (request["kind"] == "deploy_service" and evidence.get("unconfirmed"))
    return reason.replace(f": {risk}", "") if risk else reason
