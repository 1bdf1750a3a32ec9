"""Render approvals from API responses: the request, requester, expiry, reason and effect."""

from collections.abc import Mapping, Sequence
from typing import Any

from fleetwarden.cli.terminal import Screen
from fleetwarden.domain.releases.names import Names, named
from fleetwarden.wording import labels
from fleetwarden.wording.help_entries import help_commands
from fleetwarden.wording.labels import counted, impact_in, status_word
from fleetwarden.wording.times import ago, localised, shown
lazy from fleetwarden.app.responses import core

Item = Mapping[str, Any]


def show_approvals(
    screen: Screen, items: Sequence[core.Approval], now: Any, *, every_state: bool, names: Mapping[str, Names] = {}
) -> None:
    """Print a summary of each approval, and a line for each fact that decides it. `names` are by service."""
    if not items:
        screen.line("no approvals" if every_state else "nothing waits for approval")
        return
    width = max(len(str(approval["short_id"])) for approval in items)
    for approval in items:
        head = f"{str(approval['short_id']).ljust(width)}  {'  '.join(_headline_parts(approval, now))}"
        screen.line(head, indent=width + 2)
        own = names.get(approval["target"], {})
        facts = [(term, localised(named(str(text), own), now)) for term, text in _facts(approval).items() if text]
        screen.table(("", ""), facts, indent=width + 2)


def _headline_parts(approval: core.Approval, now: Any) -> list[str]:
    parts = [str(approval["kind"]), str(approval["target"])]
    requester = f"requested by {labels.requester(approval)} {ago(approval['at'], now)}"
    parts.append(requester + (" (dry run)" if approval.get("dry_run") else ""))
    if approval["status"] == "pending":
        parts += [f"expires {shown(approval['expires_at'], now, seconds=False)}", _needs(approval)]
    else:
        ended = f" {ago(approval['ended_at'], now)}" if approval.get("ended_at") else ""
        parts.append(status_word(approval["status"]) + ended)
    return parts


def _needs(approval: core.Approval) -> str:
    needed = approval["needed"]
    if needed.get("nobody"):
        return "nobody can grant it: the policy names no team, or its rules have none in common"
    return labels.quorums(
        approval, lambda count, teams: f"{count} of team {teams}" if teams else counted(count, "approver")
    )


def _facts(approval: core.Approval) -> dict[str, object]:
    evidence, reason = approval.get("evidence") or {}, approval["reason"]
    impact, risk = evidence.get("impact"), str(evidence.get("approval") or "")
    return {
        "changes": changes(approval),
        "need": approval.get("request_reason"),
        **approval.get("effect", {}),
        "risk": risk not in reason and risk,
        "impact": impact_in(evidence),
        "lasts": isinstance(impact, Mapping) and impact.get("lasts"),
        "because": reason,
        "note": approval.get("note"),
        "help": approval["status"] == "pending" and help_commands(risk, reason),
    }


def changes(approval: core.Approval) -> str:
    """Describe the action's effect, with pids and ports as of the request."""
    kind, params, evidence = approval["kind"], approval.get("params") or {}, approval.get("evidence") or {}
    instances = [instance for instance in evidence.get("instances") or () if isinstance(instance, Mapping)]
    running = [
        instance for instance in instances if instance.get("pid") or instance.get("status") in ("up", "starting")
    ]
    if kind == "start_service":
        return f"start {counted(int(params.get('replicas', 1)), 'replica')}"
    if kind == "stop_service":
        return f"stop {_named(running)}"
    if kind == "scale_service":
        return f"from {evidence.get('total', '?')} to {counted(int(params.get('replicas', 0)), 'replica')}"
    if kind == "restart_service":
        replica = params.get("replica")
        chosen = (
            instances
            if replica is None
            else [instance for instance in instances if str(instance.get("id")) == str(replica)]
        )
        count = max(len(chosen), int(evidence.get("total") or 0))  # alerts name no replicas
        which = counted(count, "replica") if replica is None else f"{approval['target']}#{replica}"
        return f"restart {which}{_describe_pids_and_ports(chosen)}"
    if kind in ("deploy_service", "rollback_service") and "version" in params:
        return f"version {params['version']}" + (f" replaces {_named(instances)}" if instances else "")
    text = ", ".join(f"{name} {value}" for name, value in params.items())
    return f"{kind} {approval['target']}" + (f" ({text})" if text else "")


def _named(instances: Sequence[Item]) -> str:
    return counted(len(instances), "replica") + _describe_pids_and_ports(instances)


def _describe_pids_and_ports(instances: Sequence[Item]) -> str:
    text = ""
    for key in ("pid", "port"):
        values = [str(instance[key]) for instance in instances if instance.get(key)]
        if values:
            text += f", {key}{'s' if len(values) > 1 else ''} {' '.join(values)}"
    return text


def show_approval(
    screen: Screen, approval: core.Approval, now: Any, *, grant: str, reject: str, names: Mapping[str, Names] = {}
) -> None:
    """Print an approval, its votes and, if it is pending, the commands to approve or reject it."""
    show_approvals(screen, [approval], now, every_state=True, names=names)
    rows = [
        ("status", status_word(approval["status"])),
        ("decision", str(approval["decision_id"])),
        ("digest", f"{approval['digest']} (the approval covers only this request)"),
        ("waived", ", ".join(approval.get("waives") or ()) or "nothing"),
    ]
    if (version := str(approval["params"].get("version"))) in names.get(approval["target"], {}):
        rows.append(("image", version))
    if approval.get("superseded_by"):
        rows.append(("instead", str(approval["superseded_by"])))
    for vote in approval.get("votes") or ():
        text = f"{vote['by']} {vote['decision']} {ago(vote['at'], now)}"
        rows.append(("vote", f"{text}: {vote['reason']}" if vote["reason"] else text))
    screen.table(("", ""), rows, indent=2)
    if approval["status"] == "pending":
        screen.line(f"grant it:   {grant}")
        screen.line(f"reject it:  {reject}")
