"""The result of `tune` as text, JSON and a self-contained HTML page."""

import html
import math
from collections.abc import Iterator, Sequence
from dataclasses import asdict

from fleetwarden.app.config.yaml_text import block_lines
from fleetwarden.domain.identifiers import SECOND, JsonValue, rfc3339
from fleetwarden.lab.report import document, span_words
from fleetwarden.lab.tuning.demand import Period, Score
from fleetwarden.lab.tuning.tuner import HPA, TUNED, Trial, Tuning

WIDTH, HEIGHT, LEFT, RIGHT, TOP, FOOT = 960, 420, 64, 24, 16, 48
_COLOURS = {TUNED: "count", HPA: "down"}


def plain(service: str, tuning: Tuning) -> dict[str, JsonValue]:
    """Return the tuning result as JSON data. Shortfalls are fractions."""
    goal, tuned = tuning.goal, tuning.trials[0]
    return {
        "service": service,
        "scaling": tuned.scaling,
        "signal": goal.signal,
        "capacity": goal.capacity,
        "shortfall": goal.shortfall,
        "tick_s": goal.tick_s,
        "ready_after_s": goal.ready_after_s,
        "fitted": {"from": rfc3339(tuning.fitted[0]), "to": rfc3339(tuning.fitted[1])},
        "held_back": {"from": rfc3339(tuning.held_back[0]), "to": rfc3339(tuning.held_back[1])},
        "met_on_held_back": tuned.held_back.shortfall <= goal.shortfall,
        "blocks": [asdict(trial) for trial in tuning.trials],
        "notes": list(tuning.notes),
    }


def block_text(tuning: Tuning) -> str:
    """The tuned block, to paste under the service."""
    return "\n".join(block_lines("scaling", tuning.trials[0].scaling))


def table(tuning: Tuning) -> list[list[str]]:
    """Return the comparison table: each row has a label and one cell per trial."""
    rows = [["target", *(_target(trial, tuning.goal.signal) for trial in tuning.trials)]]
    for label, scores in (
        (f"fitted ({_span(tuning.fitted)})", [trial.fitted for trial in tuning.trials]),
        (f"held back ({_span(tuning.held_back)})", [trial.held_back for trial in tuning.trials]),
    ):
        rows += [
            [f"{label}: replica-hours", *(f"{score.replica_hours:,.1f}" for score in scores)],
            ["  shortfall", *(_percent(score.shortfall) for score in scores)],
            ["  changes a day", *(f"{score.changes_per_day:,.0f}" for score in scores)],
        ]
    return [*rows, ["most changes in an hour", *(f"{trial.changes_per_hour_max:,}" for trial in tuning.trials)]]


def verdict(tuning: Tuning) -> str:
    """Return a sentence on whether the tuned block meets the aim on the held-back load."""
    aim, found = tuning.goal.shortfall, tuning.trials[0].held_back.shortfall
    result = f"On the held-back load, the tuned block leaves {_percent(found)} unserved"
    if found <= aim:
        return f"{result}, within the aim of {_percent(aim)}."
    missed = f"{found / aim:.1f} times the aim of {_percent(aim)}" if aim else "where the aim was none"
    return f"{result}, {missed}. For a margin, tune with a lower --shortfall or a longer recording."


def page(service: str, tuning: Tuning) -> str:
    """Render the HTML report: the table, the block, and a plot of cost against shortfall."""
    heads = "".join(f"<th>{html.escape(trial.name)}</th>" for trial in tuning.trials)
    rows = "".join("<tr>" + "".join(f"<td>{html.escape(cell)}</td>" for cell in row) + "</tr>" for row in table(tuning))
    notes = "".join(f"<li>{html.escape(note)}</li>" for note in tuning.notes)
    return document(
        f"Tuning of {service}",
        f"<p>{html.escape(verdict(tuning))}</p>"
        f"<table><thead><tr><th></th>{heads}</tr></thead><tbody>{rows}</tbody></table>"
        "<h2>Cost against shortfall on the held-back load</h2>"
        "<p>Lower left is better. Each line varies only the target of its block.</p>"
        f'<div class="chart" tabindex="0">{_Plot(tuning).svg()}</div>'
        f"<h2>The block</h2><pre><code>{html.escape(block_text(tuning))}</code></pre>"
        f"<h2>Assumptions</h2><ul>{notes}</ul>",
    )


def _target(trial: Trial, signal: str) -> str:
    entries = trial.scaling.get("signals", [trial.scaling])
    return next(f"{entry['target']:,}" for entry in entries if entry["signal"] == signal)


def _span(period: Period) -> str:
    return span_words((period[1] - period[0]) / SECOND)


def _percent(share: float) -> str:
    return f"{100 * share:.3g} %" if not 0 < share < 1e-6 else "<0.0001 %"


class _Plot:
    """Shortfall on a logarithmic axis, whose left edge also takes everything smaller."""

    def __init__(self, tuning: Tuning) -> None:
        self._tuning = tuning
        self._decades = 2 - math.floor(math.log10(tuning.goal.shortfall or 1e-4))
        highest = 1.5 * max(trial.held_back.replica_hours for trial in tuning.trials) or 1
        size = 10.0 ** math.floor(math.log10(highest))
        self._step = next(factor * size for factor in (0.2, 0.5, 1, 2) if highest <= 6 * factor * size)
        self._lines = math.ceil(highest / self._step)

    def svg(self) -> str:
        aim, ground = self._x(self._tuning.goal.shortfall), HEIGHT - FOOT
        parts = [
            *self._axes(),
            f'<path d="M{aim:.1f} {TOP}V{ground}" stroke="var(--short)" stroke-dasharray="4 4"/>',
            f'<text x="{aim + 5:.1f}" y="{ground - 6}">aim</text>',
            f'<clipPath id="plot"><rect y="{TOP}" width="{WIDTH}" height="{ground - TOP}"/></clipPath>',
            *(self._curve(name, scores) for name, scores in self._tuning.curves.items()),
            *self._points(),
        ]
        label = "Replica-hours against the share of unserved load"
        return f'<svg viewBox="0 0 {WIDTH} {HEIGHT}" role="img" aria-label="{label}">{"".join(parts)}</svg>'

    def _x(self, shortfall: float) -> float:
        decade = math.log10(max(shortfall, 10.0**-self._decades))
        return LEFT + (WIDTH - LEFT - RIGHT) * (1 + decade / self._decades)

    def _y(self, hours: float) -> float:
        return TOP + (HEIGHT - TOP - FOOT) * (1 - hours / (self._step * self._lines))

    def _axes(self) -> Iterator[str]:
        for decade in range(self._decades + 1):
            x, label = self._x(10.0**-decade), f"{'≤ ' if decade == self._decades else ''}{100 * 10.0**-decade:g} %"
            yield f'<path class="grid" d="M{x:.1f} {TOP}V{HEIGHT - FOOT}"/>'
            yield f'<text x="{x:.1f}" y="{HEIGHT - FOOT + 16}" text-anchor="middle">{label}</text>'
        for hours in (line * self._step for line in range(self._lines + 1)):
            yield f'<path class="grid" d="M{LEFT} {self._y(hours):.1f}H{WIDTH - RIGHT}"/>'
            yield f'<text x="{LEFT - 6}" y="{self._y(hours) + 4:.1f}" text-anchor="end">{hours:,.10g}</text>'
        yield f'<text x="{WIDTH / 2:g}" y="{HEIGHT - 8}" text-anchor="middle">unserved load</text>'
        yield f'<text transform="translate(10 {HEIGHT / 2:g}) rotate(-90)" text-anchor="middle">replica-hours</text>'

    def _curve(self, name: str, scores: Sequence[Score]) -> str:
        points = " ".join(f"{self._x(score.shortfall):.1f},{self._y(score.replica_hours):.1f}" for score in scores)
        style = f'fill="none" stroke="var(--{_COLOURS[name]})" stroke-width="1.6" clip-path="url(#plot)"'
        return f'<polyline points="{points}" {style}/>'

    def _points(self) -> Iterator[str]:
        """Draw a labelled point for each trial, and stack the labels of close points."""
        labelled: list[tuple[float, float]] = []
        for trial in sorted(self._tuning.trials, key=lambda trial: trial.held_back.replica_hours):
            x, y = self._x(trial.held_back.shortfall), self._y(trial.held_back.replica_hours)
            above = min([y - 8, *(other_y - 13 for other_x, other_y in labelled if abs(other_x - x) < 120)])
            labelled.append((x, above))
            colour, (shift, anchor) = _COLOURS.get(trial.name, "ink"), (8, "start") if x < WIDTH - 200 else (-8, "end")
            yield f'<circle cx="{x:.1f}" cy="{y:.1f}" r="5" fill="var(--{colour})"/>'
            place = f'x="{x + shift:.1f}" y="{above:.1f}" text-anchor="{anchor}"'
            yield f'<text {place} style="fill:var(--{colour})">{html.escape(trial.name)}</text>'
