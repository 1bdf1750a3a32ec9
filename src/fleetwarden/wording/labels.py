"""Labels for kinds, states and verdicts.  A dry run says "would", and an unknown outcome is never called failed."""

from collections import Counter
from collections.abc import Callable, Mapping
from typing import Any

SETTINGS_IN_RETRY = "A retry keeps the running settings. Apply any fix to them first, as with docker compose up -d."
_VERBS = {  # kind → infinitive, past
    "restart_service": ("restart", "restarted"),
    "scale_service": ("scale", "scaled"),
    "stop_service": ("stop", "stopped"),
    "start_service": ("start", "started"),
    "deploy_service": ("deploy", "deployed"),
    "rollback_service": ("roll back", "rolled back"),
}
_STATUS = {
    "recovery_pending": "outcome unknown",
    "proposed": "proposed, not accepted yet",
    "intent_accepted": "accepted",
    "observed": "seen once",
    "verified": "verified",
    "pending": "waiting for approval",
    "queue_approval": "waits for approval",
    "allow": "allowed",
    "allow_notify": "allowed with notice",
    "deny": "denied",
    "prepared": "about to begin",
    "closed": "executed",
    "voided": "not executed",
    "executed": "done",
    "succeeded": "done",
    "dead": "given up",
    "leased": "in progress",
}
_CONTROLLERS = {"deploy_watch": "the watch", "follow": "the update check"}
_WORK = {"approved_action": "execute an approved action", "deploy_watch": "watch a service after a change"}
UPDATE_OUTCOMES = {  # the words and the tone of each outcome of a recent update
    "rolling_out": ("rolling out", ""),
    "watching": ("being watched", ""),
    "updated": ("updated", "good"),
    "alerting": ("not verified, alert fired", "warn"),
    "failed": ("failed", "bad"),
    "undone": ("failed, undone", "bad"),
    "undone_in_part": ("failed, went back", "bad"),
    "replaced": ("failed, then replaced", "bad"),
    "halted": ("halted", "warn"),
    "rolled_back": ("rolled back", "warn"),
    "rollback_failed": ("rollback failed", "bad"),
    "not_applied": ("not applied", "warn"),
}
UPDATE_TONES = {"failed": "bad", "error": "bad", "held": "warn", "available": "warn", "current": "good"}
TONES = {
    "up": "good",
    "degraded": "warn",
    "down": "bad",
    "unknown": "warn",
    "allowed": "good",
    "allowed with notice": "good",
    "denied": "bad",
    "failed": "bad",
    "done": "good",
    "outcome unknown": "warn",
    "waits for approval": "warn",
    "waiting for approval": "warn",
    "given up": "bad",
    "rejected": "bad",
    "not executed": "bad",
}


def act(kind: object) -> str:
    """Shorten `restart_service` to `restart`. External kinds are unchanged."""
    return _VERBS.get(str(kind), (str(kind), ""))[0]


def _object(kind: object, target: object, params: Mapping[str, Any]) -> str:
    """Describe an action's target: `web`, `web#1`, `web to 3 replicas`."""
    text = str(target)
    replica, replicas = params.get("replica"), params.get("replicas")
    if replica is not None:
        text += f"#{replica}"
    known = {"replica"}
    if type(replicas) is int:  # for an external kind it may be any type
        known.add("replicas")
        joined = "with" if kind == "start_service" else "to"
        text += f" {joined} {counted(replicas, 'replica')}"
    if kind in _VERBS and "definition" in params:  # abbreviated as in `rollout status`
        params = {**params, "definition": str(params["definition"])[-8:]}
    extra = [f"{name} {value}" for name, value in params.items() if name not in known]
    return f"{text} ({', '.join(extra)})" if extra else text


def asked_for(item: Mapping[str, Any]) -> str:
    """Describe a request: `restart web#1`, `scale web to 3 replicas`, with "would" for a dry run."""
    verb = act(item.get("kind"))
    text = f"{verb} {_object(item.get('kind'), item.get('target'), item.get('params') or {})}"
    return f"would {text} (dry run)" if item.get("dry_run") else text


def done_words(item: Mapping[str, Any], *, replica: object = None, counts: str = "") -> str:
    """Describe an execution without its target: `restarted`, `would restart (dry run)`, `restart failed: code`."""
    kind, state = str(item.get("kind")), item.get("state")
    verb, past = _VERBS.get(kind, (kind, f"{kind} done"))
    which = (counts and f" {counts}") if replica is None else f" #{replica}"
    if item.get("dry_run") or state == "simulated":
        return f"would {verb}{which} (dry run)"
    if state == "recovery_pending":
        return f"{verb}{which}: outcome unknown"
    if item.get("ok"):
        return past + which
    code = item.get("code")
    return f"{verb}{which} failed" + (f" ({code})" if code else "")


def setting_change(change: Mapping[str, Any]) -> str:
    """A difference between two releases, such as `env.MODE: fast → safe`."""
    before, after = ("(not set)" if change[side] is None else change[side] or '""' for side in ("before", "after"))
    return f"{change['setting']}: {before} → {after}"


def impact_in(evidence: Mapping[str, Any] | None) -> str:
    """The summary of an action's impact, or "" if its evidence has none."""
    found = (evidence or {}).get("impact")
    return str(found.get("summary", "")) if isinstance(found, Mapping) else ""


def state_of(service: Mapping[str, Any]) -> str:
    """Return a service's status, or `stopped` if no replica is alive and the stop is intentional."""
    observed = service.get("observed") or {}
    idle = service["status"] != "unknown" and observed.get("existing") == 0
    meant = service["desired"]["state"] == "stopped" or observed.get("presence") == "stopped_by_other"
    return "stopped" if idle and meant else str(service["status"])


def running_versions(service: Mapping[str, Any], short: Callable[[str, Mapping[str, str]], str]) -> str:
    """The versions of a service's replicas, failed ones included, and the declared one if no replica has it."""
    replicas, names = service.get("instances") or (), service.get("version_names", {})
    found = [each["version"] for each in replicas if each.get("version")]
    found = found or list(filter(None, [(service.get("observed") or {}).get("version")]))
    shown = dict.fromkeys(short(version, names) for version in found)
    declared = short(service["desired"]["version"] or "", names)
    if declared and declared not in shown and (shown or replicas):
        return f"{', '.join(shown) or 'unknown'} (declared {declared})"
    return ", ".join(shown) or declared


def state_counts(status: Mapping[str, Any]) -> Mapping[str, int]:
    """The number of services in each state of `state_of`."""
    counts = Counter[str](status.get("services_by_status") or {})
    for service in status.get("services") or ():
        counts[service["status"]] -= 1
        counts[state_of(service)] += 1
    return +counts


def acting_on(status: Mapping[str, Any]) -> str:
    """The substrates that may act; "" in a dry run."""
    return ", ".join(name or "injected substrates" for name in status.get("acting_on") or ())


def scaling_mode(controller_mode: str) -> str:
    """Return a controller mode's label: `fixed`, `auto`, or the name of another controller."""
    return {"static": "fixed", "native": "auto"}.get(controller_mode, controller_mode)


def actor(name: str) -> str:
    """A person's name, or a controller's in words."""
    return _CONTROLLERS.get(name, name)


def status_word(state: object) -> str:
    """Return the display label of a stored state."""
    return _STATUS.get(str(state), str(state).replace("_", " "))


def verdict_word(verdict: object) -> str:
    return status_word(verdict)


def work_kind(kind: object) -> str:
    return _WORK.get(str(kind), str(kind).replace("_", " "))


def counted(number: int, noun: str, plural: str = "") -> str:
    """Format a count with its noun, as in `1 service` or `3 services`."""
    return f"{number} {noun if number == 1 else plural or noun + 's'}"


def freeze_words(item: Mapping[str, Any], until: str) -> str:
    """A freeze as a sentence: who, why, until when (already localised)."""
    reason = f": {item['reason']}" if item.get("reason") else ""
    end = f", until {until}" if until else ", until it is lifted"
    value = item.get("value")
    what = f" ({item.get('scope')} {value})" if value else ""
    return f"frozen by {item.get('owner')}{what}{reason}{end} ({item.get('id')})"


def amount(value: float) -> str:
    """Format a signal value, with large ones such as bytes in full instead of with an exponent."""
    return f"{value:,.0f}" if 1e6 <= abs(value) < 1e15 else f"{value:g}"


def quorums(approval: Mapping[str, Any], describe: Callable[[int, str], str]) -> str:
    """Describe the votes that an approval needs and has. `describe` gets a quorum's count and teams.

    The teams are "" if the quorum names no team.
    """
    parts = (approval["needed"], *approval["needed"].get("also", ()))
    voters = [set(vote.get("teams", ())) for vote in approval.get("votes") or () if vote["decision"] == "approved"]
    texts = []
    for part in parts:
        given = sum(len(parts) == 1 or not part["teams"] or not teams.isdisjoint(part["teams"]) for teams in voters)
        state = "" if not given else " (met)" if len(parts) > 1 and given >= part["count"] else f", has {given}"
        texts.append(describe(part["count"], " or ".join(part["teams"])) + state)
    return "needs " + " and ".join(texts)


def requester(item: Mapping[str, Any]) -> str:
    """Name who made a request, adding the CI run, or the token if its name differs from the person's."""
    person, token = str(item.get("requested_by") or item.get("source") or ""), item.get("token")
    if run := item.get("run"):
        words = [f"{word} {run[key]}" for word, key in (("run", "id"), ("started by", "actor")) if key in run]
        return f"{person} ({', '.join(words)})" if words else person
    return f"{person} (token {token})" if token and token not in (person, f"sso:{person}", "local") else person


def update_state(update: Mapping[str, Any]) -> str:
    """Return the word for an update's state. A person's own choice is named, since it needs no attention."""
    if update.get("choice") and update["state"] == "held":
        return str(update["choice"]).replace("_", " ")
    return "paused" if update.get("paused_by") and update["state"] == "current" else str(update["state"])


def version_pair(recent: Mapping[str, Any]) -> str:
    """Return a recent update as "1.25.4 → 1.25.5"."""
    return " → ".join(dict.fromkeys(filter(None, (recent["before"], recent["after"]))))
