"""Multi-step workflows for the crash matrix: alerts, remedies, a failing deploy, an external action and autoscaling.

A story's `deaths` are its specific kill points. Those common to all actions are covered by `scenarios`.
"""

import json
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any

from tests.acceptance.crash.scenarios import SPAWNED, STEPPED, STOPPED, Scenario, Steps
from tests.acceptance.crash.world import AUTO, CrashSite, Service, registry

__all__ = ["STORIES", "Story"]

WINDOW_S = 60.0
WATCHED: list[Any] = ["settle", 600.0, "deploy_watch"]
WATCHING = {"DEPLOY_WATCH_WINDOW": f"{WINDOW_S:g}", "DEPLOY_WATCH_POLL": "15"}
WATCH = ("claim_watches", "watch_steps")
PLAYED = ("events", "claim_work", "triage", "playbook_step", "playbook_end", "settle_work")
PLAYBOOK_ASKS = AUTO + "  - {kind: scale_service, target: shop, source: playbook, tier: approval_required}\n"
SHOP = Service("shop", 2)
LOADED = Service("shop", scaling={"min": 1, "max": 4, "signal": "backlog", "target": 100, "scale_up_step": 4})
SIGNALS = """\
version: 1
signals:
  backlog: {source: pushed, kind: queue, aggregation: fleet_total, unit: messages}
"""
MERGES_ASK = AUTO + '  - {kind: merge_promotion, target: "*", tier: approval_required}\n'


@dataclass(frozen=True, kw_only=True)
class Story(Scenario):
    """One workflow. `deaths` lists its kill points, each at the first occurrence unless `#N` is given."""

    deaths: tuple[str, ...] = ()


def _alert(world: CrashSite) -> Steps:
    """Only the playbook repairs. A restart that a crash prevented is escalated to an operator."""
    started_at = datetime.now(UTC).isoformat()
    to_the_end = [*WATCHED, "supervision"]  # without a reconciler, health depends on this pass
    return [
        ["look"],
        ["ask", "start_service", "shop"],
        to_the_end,
        ["lose", "shop", 1],
        ["arm"],
        ["alert", "shop", started_at],
        to_the_end,
        ["take_over"],
        to_the_end,
    ]


def _remedy(world: CrashSite, decide: dict[str, Any], *, helps: bool, before: Steps) -> Steps:
    """A healthy service has an alert. An operator grants what needs approval, and the alert resolves or stays."""
    steps = [{"decide": decide}, "act", {"resolved": 1200}, {"notify": {"text": "it did not help", "when": "failed"}}]
    world.write("playbooks.yml", json.dumps({"playbooks": [{"name": "remedy", "on": ["generic"], "steps": steps}]}))
    started_at = datetime.now(UTC).isoformat()
    a_while: list[Any] = ["settle", 200.0, "deploy_watch"]
    ending: Steps = [["alert", "shop", started_at, "resolved"]] if helps else [["advance", 1300]]
    return [WATCHED, *before, ["arm"], ["alert", "shop", started_at], a_while, ["grant"], a_while, *ending, WATCHED]


def _rollback_remedy(world: CrashSite) -> Steps:
    released: Steps = [
        ["write", "fleet.yml", registry(world.starts_file, [Service("shop", 2, version="1.1")])],
        WATCHED,
    ]
    return _remedy(world, {"action": "rollback_service", "released_within_s": 3600}, helps=True, before=released)


def _restart_remedy(world: CrashSite) -> Steps:
    return _remedy(world, {"action": "restart_service", "ready": True}, helps=False, before=[])


def _scale_remedy(world: CrashSite) -> Steps:
    """The service has its declared count again once the minimum has expired."""
    steps = _remedy(world, {"action": "scale_service", "add": 2, "for_s": 3600}, helps=True, before=[])
    return [*steps, ["advance", 3700], WATCHED]


def _failing_deploy(world: CrashSite) -> Steps:
    """1.0 has been verified; 1.1 comes up, and goes down once its watch is past its grace period."""
    newer = registry(world.starts_file, [Service("shop", 2, version="1.1")])
    return [
        WATCHED,
        ["write", "fleet.yml", newer],
        ["settle"],
        ["tick", "deploy_watch"],
        ["advance", 20],
        ["age"],
        ["spoil", "1.1"],
        ["arm"],
        WATCHED,
    ]


def _outside(world: CrashSite) -> Steps:
    """One result is reported in time, and the other after its outcome has become unknown."""
    steps: Steps = [["settle"], ["arm"]]
    for target in ("model-7", "model-8"):
        steps += [["outside_ask", target], ["grant"], ["outside_claim", target], ["outside_deed", target]]
        if target == "model-8":
            steps += [["advance", 4000], ["settle", 60.0, "outside_claims"]]
        steps += [["outside_result", target]]
    return [*steps, ["settle"]]


def _load(world: CrashSite) -> Steps:
    """Four times one replica's target load, pushed twice in case a kill prevents the first response."""
    world.write("signals.yml", SIGNALS)
    grown: list[Any] = ["settle", 600.0, "fleet_autoscaler", "deploy_watch"]
    return [WATCHED, ["arm"], ["load", "shop", 400], grown, ["load", "shop", 400], grown]


STORIES = (
    Story(
        name="alert",
        steps=_alert,
        stage=(SHOP,),
        declared={"shop": 2},
        passes=(
            "events", "claim_work", "triage", "playbook_step", "playbook_end", "settle_work", "admit",
            "commit_1", "call", "commit_2", *SPAWNED, *WATCH, "playbook_still_firing",
        ),
        expects={"succeeded": 2},
        settings={**WATCHING, "FLEET_RECONCILER": "false"},
        facts={"watch_window_s": WINDOW_S, "alerts": 1},
        deaths=(
            "events", "triage", "playbook_step#1", "playbook_step#2", "playbook_step#3", "playbook_step#4",
            "playbook_end", "settle_work", "admit", "call", "watch_steps#1", "watch_steps#2", "playbook_still_firing",
        ),
    ),
    Story(
        name="rollback remedy",
        steps=_rollback_remedy,
        stage=(Service("shop", 2, version="1.0"),),
        declared={"shop": 2},
        passes=(*PLAYED, *STEPPED, *STOPPED, *SPAWNED, *WATCH),
        expects={"succeeded": 3},
        settings=WATCHING,
        facts={"alerts": 1, "remedy": "rollback_service"},
        deaths=("admit", "playbook_step#1", "commit_1", "step_start", "playbook_step#2", "playbook_step#3"),
    ),
    Story(
        name="restart remedy",
        steps=_restart_remedy,
        stage=(SHOP,),
        declared={"shop": 2},
        passes=(*PLAYED, *STEPPED, *STOPPED, *SPAWNED, *WATCH),
        expects={"succeeded": 2},
        settings=WATCHING,
        facts={"alerts": 1, "remedy": "restart_service"},
        deaths=("admit", "commit_1", "playbook_step#3", "playbook_step#4", "playbook_end"),
    ),
    Story(
        name="scale remedy",
        steps=_scale_remedy,
        stage=(SHOP,),
        policy=PLAYBOOK_ASKS,
        declared={"shop": 2},
        passes=(
            *PLAYED, "admit", "grant", "drain", "admit_grant", "commit_1", "call", "commit_2", *SPAWNED,
            "emptied_removed", "end_wishes", "slot_removing", "sigterm", "slot_removed",
        ),
        expects={"succeeded": 3},
        settings=WATCHING,
        facts={"alerts": 1, "remedy": "scale_service"},
        deaths=("admit", "playbook_step#1", "admit_grant", "commit_1", "call", "playbook_step#2", "end_wishes"),
    ),
    Story(
        name="failing deploy",
        steps=_failing_deploy,
        stage=(Service("shop", 2, version="1.0"),),
        declared={"shop": 2},
        passes=(*STEPPED, *STOPPED, *SPAWNED, *WATCH, "watch_followed"),
        expects={"succeeded": 3},
        settings=WATCHING,
        facts={"watch_window_s": WINDOW_S},
        deaths=("watch_steps#1", "admit", "watch_followed", "step_start", "step_commit#2"),
    ),
    Story(
        name="outside action",
        steps=_outside,
        stage=(SHOP,),
        policy=MERGES_ASK,
        declared={"shop": 2},
        passes=("admit", "grant", "claim", "report", "mark_late"),
        expects={"succeeded": 3},
        deaths=("admit", "grant", "claim", "report#1", "mark_late", "report#2"),
    ),
    Story(
        name="load",
        steps=_load,
        stage=(LOADED,),
        declared={"shop": 4},
        passes=(
            "pushed_samples", "autoscale_rows", "autoscale_report", "put_intents", "authorise_intents", "report",
            "commit_1", "call", "commit_2", *SPAWNED, "emptied_removed", "convergence", *WATCH,
        ),
        expects={"succeeded": 2},
        settings={**WATCHING, "FLEET_AUTOSCALER": "true"},
        facts={"watch_window_s": WINDOW_S},
        deaths=("put_intents", "authorise_intents", "call", "commit_2", "convergence#1", "convergence#2"),
    ),
)  # fmt: skip
