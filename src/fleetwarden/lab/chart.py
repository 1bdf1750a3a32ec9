"""Self-contained SVG chart of a backtest: needed replicas, actual replicas and actions over time.

There can be more ticks than columns, so each column shows the min-max range of its ticks instead of a sample. Colours
come from the page's CSS variables.
"""

import html
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from datetime import UTC, datetime

import numpy as np
from numpy.typing import NDArray

from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.lab.backtest import Action, Backtest, Load

WIDTH, LEFT, RIGHT = 960, 44, 12
TOP, PLOT, STRIP, FOOT = 14, 200, 26, 24  # heights: margin, counts, actions, labels of time
COLUMNS = WIDTH - LEFT - RIGHT
TITLES_MAX = 400  # with more marks, tooltips are omitted
_STEPS_S = (60, 300, 900, 1800, 3600, 7200, 14_400, 28_800, 43_200, 86_400, 172_800, 345_600, 604_800, 1_209_600)

Ints = NDArray[np.int64]
type Height = Callable[[float], float]  # maps a count to a y coordinate


def picture(name: str, load: Load, run: Backtest, top: int) -> str:
    """Draw one block's chart. `top` is the y-axis maximum, shared by all compared blocks."""
    times = load.ticks.times
    began, span = int(times[0]), max(int(times[-1] - times[0]), 1)
    column = np.minimum((times - began) * COLUMNS // span, COLUMNS - 1)
    edges = np.flatnonzero(np.diff(column, prepend=-1))
    known = load.needed >= 0
    need = np.maximum.reduceat(load.needed, edges)
    low, high = np.minimum.reduceat(run.replicas, edges), np.maximum.reduceat(run.replicas, edges)
    sizes = np.diff(np.append(edges, len(column)))
    short = np.add.reduceat((known & (run.ready < load.needed)).astype(np.float64), edges) / sizes
    blind = ~np.logical_or.reduceat(known, edges)
    x = LEFT + column[edges].astype(np.float64)
    ends = np.append(x[1:], float(LEFT + COLUMNS))

    def y(count: float) -> float:
        return TOP + PLOT * (1 - count / top)

    height = TOP + PLOT + STRIP + FOOT
    label = f"{name}: replicas from {run.lowest} to {run.highest}, {len(run.actions)} changes"
    parts = [
        f'<svg viewBox="0 0 {WIDTH} {height}" role="img" aria-label="{html.escape(label)}">',
        *_grid(top, y),
        *_hours(began, span),
        "".join(f'<rect class="blind" x="{a:g}" y="{TOP}" width="{b - a:g}" height="{PLOT}"/>' for a, b in _true_ranges(
            blind, x, ends)),
        f'<path class="need" d="{_area(x, ends, need, y)}"/>',
        f'<path class="band" d="{_band(x, ends, low, high, y)}"/>',
        f'<path class="count" d="{_step_line_path(x, ends, run.replicas[edges], y)}"/>',
        f'<path class="short" d="{_bars(x, ends, short)}"/>',
        *_marks(run.actions, began, span),
        "</svg>",
    ]  # fmt: skip
    return "".join(parts)


def _grid(top: int, y: Height) -> Iterator[str]:
    size = 10 ** max(len(str(top)) - 2, 0)
    step = next(factor * size for factor in (1, 2, 5, 10, 20) if top <= 5 * factor * size)
    for count in range(0, top + 1, step):
        yield f'<path class="grid" d="M{LEFT} {y(count):.1f}H{WIDTH - RIGHT}"/>'
        yield f'<text x="{LEFT - 6}" y="{y(count) + 4:.1f}" text-anchor="end">{count}</text>'


def _hours(began: Micros, span: Micros) -> Iterator[str]:
    """Yield the time axis labels, in UTC."""
    step = next((seconds for seconds in _STEPS_S if span / SECOND / seconds <= 8), span // SECOND // 6 + 1) * SECOND
    first = -(-began // step) * step
    base = TOP + PLOT + STRIP
    for at in range(first, began + span + 1, step):
        x = LEFT + (at - began) * COLUMNS / span
        when = datetime.fromtimestamp(at / SECOND, UTC)
        label = f"{when:%d %b}" if step >= 86_400 * SECOND else f"{when:%d %b %H:%M}"
        yield f'<path class="grid" d="M{x:.1f} {TOP}V{base}"/>'
        anchor = "start" if x < LEFT + 30 else "end" if x > WIDTH - 60 else "middle"
        yield f'<text x="{x:.1f}" y="{base + 16}" text-anchor="{anchor}">{label}</text>'


def _true_ranges(
    where: NDArray[np.bool_], x: NDArray[np.float64], ends: NDArray[np.float64]
) -> Iterator[tuple[float, float]]:
    """Yield the (from, to) x range of each run of neighbouring columns in which `where` is true."""
    start: float | None = None
    for place, holds in enumerate(where):
        if holds and start is None:
            start = float(x[place])
        elif not holds and start is not None:
            yield start, float(x[place])
            start = None
    if start is not None:
        yield start, float(ends[-1])


def _step_line_path(x: NDArray[np.float64], ends: NDArray[np.float64], counts: Ints, y: Height) -> str:
    parts, last = [], None
    for at, count in zip(x, counts, strict=True):
        if last is None:
            parts.append(f"M{at:g} {y(count):.1f}")
        elif count != last:
            parts.append(f"H{at:g}V{y(count):.1f}")
        last = count
    return "".join(parts) + f"H{ends[-1]:g}"


def _area(x: NDArray[np.float64], ends: NDArray[np.float64], counts: Ints, y: Height) -> str:
    """Draw a filled area, with gaps where the count is negative (unknown)."""
    parts: list[str] = []
    last = -1
    for at, count in zip(x, counts, strict=True):
        if count == last:
            continue
        if last >= 0:
            parts.append(f"H{at:g}" + (f"V{y(count):.1f}" if count >= 0 else f"V{y(0):.1f}Z"))
        else:
            parts.append(f"M{at:g} {y(0):.1f}V{y(count):.1f}")
        last = int(count)
    return "".join(parts) + (f"H{ends[-1]:g}V{y(0):.1f}Z" if last >= 0 else "")


def _band(x: NDArray[np.float64], ends: NDArray[np.float64], low: Ints, high: Ints, y: Height) -> str:
    """Draw each column's min-max range, where the count changed."""
    moved = np.flatnonzero(high > low)
    return "".join(f"M{x[n]:g} {y(low[n]):.1f}H{ends[n]:g}V{y(high[n]):.1f}H{x[n]:g}Z" for n in moved)


def _bars(x: NDArray[np.float64], ends: NDArray[np.float64], shares: NDArray[np.float64]) -> str:
    """Draw a bar per column for the share of time spent under-provisioned."""
    ground = TOP + PLOT
    return "".join(
        f"M{x[n]:g} {ground}V{ground - 2 - 6 * shares[n]:.1f}H{ends[n]:g}V{ground}Z" for n in np.flatnonzero(shares > 0)
    )


def _marks(actions: Sequence[Action], began: Micros, span: Micros) -> Iterator[str]:
    """Draw scale-ups above the strip's midline and scale-downs below, aggregated by column if numerous."""
    middle = TOP + PLOT + STRIP / 2
    yield f'<path class="grid" d="M{LEFT} {middle:g}H{WIDTH - RIGHT}"/>'
    if len(actions) > TITLES_MAX:
        counted = {
            up: Counter((action.at - began) * COLUMNS // span for action in actions if action.up is up)
            for up in (True, False)
        }
        peak = max(max(places.values(), default=1) for places in counted.values())
        for up, places in counted.items():
            heights = {place: (12 if up else -12) * number / peak for place, number in places.items()}
            path = "".join(f"M{LEFT + place:g} {middle:g}v{-height:.1f}" for place, height in sorted(heights.items()))
            yield f'<path class="{"up" if up else "down"}" d="{path}"/>'
        return
    for action in actions:
        x = LEFT + (action.at - began) * COLUMNS / span
        when = datetime.fromtimestamp(action.at / SECOND, UTC)
        yield (
            f'<path class="{"up" if action.up else "down"}" d="M{x:.1f} {middle:g}v{-10 if action.up else 10}">'
            f"<title>{when:%Y-%m-%d %H:%M:%S} UTC  {action.before} → {action.after}</title></path>"
        )
