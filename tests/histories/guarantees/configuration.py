"""The configuration files of a story, as a user would write them. Timings are those that `init` writes."""

import json
from datetime import UTC, datetime

from tests.histories.guarantees.story import COMPOSE, PROCESS, WINDOW_S

JOBS_PER_REPLICA = 10
START_S = 1_800_000_000  # when the simulated clock begins
ALERT, ALERT_FOR_S = "HighErrorRate", 30  # it fires and resolves after so many seconds
PLAYBOOK = {
    "name": "bad-release",
    "on": ["alertmanager"],
    "alerts": [ALERT],
    "steps": [
        {"decide": {"action": "rollback_service", "released_within_s": "30m"}},
        "act",
        {"resolved": "4m"},
        {"notify": {"text": "no rollback has cleared the alert", "when": "failed"}},
    ],
}


def settings(story):
    return {
        "FLEET_RECONCILER": "true",
        "FLEET_RECONCILER_INTERVAL": str(story.observation_s),
        "FLEET_AUTOSCALER": "true",
        "FLEET_AUTOSCALER_INTERVAL": "15",
    }


def entry(story, shape, version, *, mistyped=False, **substrate):
    """A service of fleet.yml, with this substrate block."""
    scaling = {"min": shape.replicas, "max": 6, "signal": "jobs", "target": JOBS_PER_REPLICA}
    in_set = any(each.own_image and shape.name in (each.name, each.image_of) for each in story.shapes)
    follow = {"track": "digest", "interval_s": 60} | ({"set": "shop"} if in_set else {})
    optional = {
        "replicas": story.platform == PROCESS and shape.replicas,
        "version": shape.released_by == "file" and version,
        "follow": shape.released_by == "follow" and follow,
        "replcias": mistyped and shape.replicas,
        "depends_on": shape.declares_need and shape.needs and [shape.needs],
        "rollout": _rollout(story, shape) | ({"steps": [1], "pause_s": shape.pause_s} if shape.pause_s else {}),
        "scaling": shape.autoscaled and scaling | {"scale_up_step": 6, "cooldown_up_s": 15},
    }
    return {"name": shape.name, **substrate} | {key: value for key, value in optional.items() if value}


def _window(story):
    if story.window_at is None:
        return {}
    ends = (datetime.fromtimestamp(START_S + story.window_at + after_s, UTC) for after_s in (0, WINDOW_S))
    return {"maintenance_window": {"hours": "-".join(f"{end:%H:%M}" for end in ends)}}


def _rollout(story, shape):
    """A shape with a snapshot declares nothing if the default takes it, or if it names no folder.

    Any other switches snapshots off.
    """
    rollout = dict(shape.rollout)
    if "snapshot" not in rollout:
        return rollout | ({"snapshot": "off"} if story.platform == COMPOSE and shape.volume else {})
    members = [story.shape(name) for name in story.application(shape.name)]
    keeps_serving = any(each.replicas > 1 or each.autoscaled or "order" in dict(each.rollout) for each in members)
    if not (rollout["snapshot"] and (keeps_serving or shape.declares_paths)):
        del rollout["snapshot"]
    return rollout


def write(folder, story, entries, webhook, *, phone=None):
    def rule(kind, most):
        tier = "approval_required" if kind in story.needs_approval else "auto_notify"
        limited = {"tier": tier, "rate_limit": {"max": most, "window_s": 3600}}
        return {"kind": f"{kind}_service", "target": "*"} | limited | (_window(story) if kind == "deploy" else {})

    limits = {"restart": story.restarts_per_hour, "start": 20, "deploy": 20, "rollback": 20, "scale": 240}
    jobs = {"source": "pushed", "kind": "queue", "aggregation": "fleet_total", "unit": "items"}
    selectors = {"discover": [{"from": "docker", "selector": "selected", "mode": "live"}]}
    targets = {"oncall": {"url": webhook}}
    if phone:
        targets["phone"] = {"url": webhook, **phone}
    files = {
        "fleet.yml": {"services": entries} | (selectors if any(each.selected for each in story.shapes) else {}),
        "policy.yml": {
            "defaults": {"blast_radius": {"max_targets": 20, "window_s": 3600}},
            "rules": [rule(kind, most) for kind, most in limits.items()],
            "options": {"allow_self_approval": True},
        },
        "signals.yml": {"signals": {"jobs": jobs}},
        "notify.yml": {
            "targets": targets,
            "routes": [{"to": list(targets)}],
        },
    }
    if story.monitoring == "playbook":
        files["playbooks.yml"] = {"playbooks": [PLAYBOOK]}
    for name, content in files.items():
        (folder / "next").write_text(json.dumps({"version": 1, **content}))
        (folder / "next").replace(folder / name)
