"""Render signal readings, one row per service and signal. Missing data shows its reason, never 0."""

from collections.abc import Mapping, Sequence
from typing import Any

from fleetwarden.cli.terminal import Screen

HEAD = ("SIGNAL", "SERVICE", "VALUE", "UNIT", "AGE", "SOURCE", "DETAIL")


def show_readings(screen: Screen, items: Sequence[Mapping[str, Any]]) -> None:
    if not items:
        screen.line("no service scales on a signal, and signals.yml declares none for one")
        return
    screen.table(HEAD, [_reading_row(item) for item in items])


def _reading_row(reading: Mapping[str, Any]) -> list[object]:
    value = "no data" if reading["value"] is None else f"{reading['value']:g}"
    age = "–" if reading.get("age_s") is None else f"{reading['age_s']:.1f} s"
    detail = f"{reading['fault']}: {reading['reason']}" if reading["fault"] else reading.get("aggregation") or ""
    return [
        reading["signal"],
        reading["service"],
        value,
        reading.get("unit") or "–",
        age,
        reading.get("source") or "–",
        detail,
    ]
