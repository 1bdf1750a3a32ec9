"""Render shadow reports from API responses."""

from collections.abc import Mapping, Sequence
from typing import Any

from fleetwarden.cli.terminal import Screen
from fleetwarden.wording.labels import counted
from fleetwarden.wording.times import shown, spelled

Item = Mapping[str, Any]
_HOW = "it requires mode: observe, or controller_mode: external_hpa or external_keda"
_WRITERS = {
    "observe": "the current replica writer (mode observe)",
    "external_hpa": "its HorizontalPodAutoscaler",
    "external_keda": "KEDA",
}


def show_report(screen: Screen, report: Item, now: Any) -> None:
    """Render one service's report."""
    if not report["runs"]:
        why = f"{_HOW}, and a scaling block" if report["writer"] is None else "is the autoscaler on? FLEET_AUTOSCALER=1"
        screen.line(f"{report['service']}: nothing was evaluated in shadow in that time ({why})")
        return
    other = _WRITERS.get(str(report["writer"]), "the replica writer at that time")
    screen.line(f"{report['service']}  {shown(report['since'], now)} to {shown(report['until'], now)}, against {other}")
    if report["agreement"] is None:
        screen.line("no evaluation had usable data: nothing to compare", indent=2, tone="warn")
    else:
        screen.line(
            f"both wanted the same count {_share(report['agreement'])} of {spelled(report['judged_s'])}", indent=2
        )
    if report["unjudged_s"]:
        screen.line(f"left out: {spelled(report['unjudged_s'])} without a usable sample or observation", indent=2)
    ours, theirs = report["ours"], report["theirs"]
    screen.table(
        ("", "FLEETWARDEN", "EXTERNAL"),
        [
            ("replica-hours", f"{ours['replica_hours']:.2f}", f"{theirs['replica_hours']:.2f}"),
            ("actions", ours["actions"], theirs["actions"]),
            ("reversals", ours["reversals"], theirs["reversals"]),
            ("too few replicas for", spelled(ours["under_provisioned_s"]), spelled(theirs["under_provisioned_s"])),
        ],
        indent=2,
    )
    latest = report["latest"]
    recommendation = "the same" if latest["desired"] == latest["current"] else f"{latest['desired']} wanted"
    screen.line(
        f"latest: {counted(latest['current'], 'replica')}, {recommendation} ({latest['code']}), "
        f"since {shown(latest['at'], now)}",
        indent=2,
    )


def show_reports(screen: Screen, items: Sequence[Item]) -> None:
    """Render one line per service, with our figures and the other controller's."""
    if not items:
        screen.line(f"no service is in shadow ({_HOW}, and a scaling block)")
        return
    rows = [
        (
            report["service"],
            str(report["writer"]),
            "–" if report["agreement"] is None else _share(report["agreement"]),
            _pair(report, "replica_hours", ".2f"),
            _pair(report, "actions", "d"),
            _pair(report, "reversals", "d"),
            " / ".join(spelled(report[side]["under_provisioned_s"]) for side in ("ours", "theirs")),
        )
        for report in items
    ]
    screen.table(("SERVICE", "WRITER", "AGREE", "REPLICA-HOURS", "ACTIONS", "REVERSALS", "UNDERPROVISIONED"), rows)
    screen.line("pairs: fleetwarden's recommendation / the actual count", tone="quiet")


def _share(value: float) -> str:
    """Format a share such as `99.9 %`, never rounding up to 100."""
    return f"{min(value * 100, 100.0 if value >= 1 else 99.9):.1f} %"


def _pair(report: Item, field: str, form: str) -> str:
    return " / ".join(format(report[side][field], form) for side in ("ours", "theirs"))
