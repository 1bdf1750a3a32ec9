"""The state of a service and the outcome of a request, each as one badge."""

from collections.abc import Mapping
from typing import Any

from fleetwarden.app.responses import core
from fleetwarden.web.console.components import Badge
from fleetwarden.wording.labels import state_of

_BADGES = {
    "prepared": Badge("busy", "About to begin"),
    "running": Badge("busy", "Running"),
    "recovery_pending": Badge("warn", "Outcome unknown"),
    "succeeded": Badge("good", "Done"),
    "simulated": Badge("quiet", "Nothing was changed"),
    "abandoned": Badge("quiet", "Never started"),
    "allow": Badge("good", "Allowed"),
    "allow_notify": Badge("good", "Allowed, with a notification"),
    "queue_approval": Badge("warn", "Approval required", "hand"),
    "deny": Badge("bad", "Denied", "ban"),
    "pending": Badge("warn", "Waits for approval", "hand"),
    "granted": Badge("info", "Approved", "check"),
    "closed": Badge("good", "Approved"),
    "rejected": Badge("quiet", "Rejected", "ban"),
    "voided": Badge("quiet", "Not executed"),
    "success": Badge("good", "Passed"),
    "unobserved": Badge("warn", "Not verified"),
    "open": Badge("bad", "Open"),
    "recovering": Badge("warn", "Recovering"),
}
_TONES = {
    **dict.fromkeys(("up", "resolved"), "good"),
    **dict.fromkeys(("down", "failed", "critical", "error", "firing"), "bad"),
    **dict.fromkeys(("degraded", "unknown", "starting", "held", "warning"), "warn"),
}


def badge_of(state: str) -> Badge:
    """The badge of a stored state, verdict or severity."""
    return _BADGES.get(state) or Badge(_TONES.get(state, "quiet"), state.replace("_", " ").capitalize())


def outcome(action: Mapping[str, Any], watch: Mapping[str, Any] | None) -> Badge:
    """Return the badge for an action's outcome. An executed action is done only once its watch passes."""
    if action.get("paused"):
        return Badge("warn", "Paused", "pause")
    if action["state"] != "succeeded" or watch is None or watch["status"] == "success":
        return badge_of(action["state"])
    if watch["status"] == "running":
        return Badge("info", "Being watched", "eye")
    return Badge("bad", "Failed afterwards") if watch["status"] == "failed" else Badge("quiet", "Done, not verified")


def condition(service: core.Service) -> Badge:
    """Return the badge for a service's condition, which is green only if a replica is ready."""
    desired, state = service["desired"], state_of(service)
    if state == "stopped":
        return Badge("quiet", _why_stopped(service), "circle-stop")
    if state == "unknown":
        return Badge("quiet", "Unknown", "circle-question-mark")
    if desired["state"] == "stopped" and not _has_held_state(service):
        return Badge("warn", "To be stopped")
    if state == "down":
        return Badge("bad", "Down")
    if not service["ready"]:
        return Badge("warn", "Not ready") if desired["replicas"] else Badge("quiet", "Scaled to zero", "circle-stop")
    return Badge("good", "Up") if state == "up" else Badge("warn", "Degraded")


def _has_held_state(service: core.Service) -> bool:
    return any((each["field"], each["state"]) == ("state", "held") for each in service["foreign"])


def _why_stopped(service: core.Service) -> str:
    if service["desired"]["state"] != "stopped" or _has_held_state(service):
        return "Stopped outside fleetwarden"
    override = service["overrides"]
    return f"Stopped by {override['by']}" if override and override["state"] == "stopped" else "Stopped"


def readiness(service: core.Service) -> str:
    """Format ready and desired replicas as `2 of 3`, or `? of 3` if the service is not observed."""
    wanted = service["desired"]["replicas"] if service["desired"]["state"] == "running" else 0
    return f"{service['ready'] if service['observed'] else '?'} of {wanted}"
