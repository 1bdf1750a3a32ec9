"""`tune`: find the cheapest scaling block for a recorded load. Needs no plane, and changes nothing."""

import math
from dataclasses import replace
from typing import Annotated

import typer

from fleetwarden.cli.commands.autoscaling import replay
from fleetwarden.cli.context import Call, unconnected
from fleetwarden.cli.options import Duration
from fleetwarden.domain.errors import Misconfigured
lazy from fleetwarden.domain.specs.scaling import ScalingBlock
lazy from fleetwarden.lab.recordings import at_ticks
lazy from fleetwarden.lab.tuning import report, tuner
lazy from fleetwarden.lab.tuning.tuner import Tuning

READY_AFTER_S = 60.0

CapacityOption = Annotated[
    str, typer.Option("--capacity", metavar="N", help="What one replica can serve; SIGNAL=N if there are several.")
]
ShortfallOption = Annotated[
    str, typer.Option("--shortfall", metavar="PERCENT", help="Share of the load that may go unserved.")
]
MinOption = Annotated[
    int | None, typer.Option("--min", metavar="N", min=0, max=100000, help="Lowest min to try. Default: the block's.")
]
EveryOption = Annotated[
    float | None,
    typer.Option("--every", metavar="SPAN", parser=Duration, help="Tick interval. Default: the autoscaler's."),
]
ReadyAfterOption = Annotated[
    float | None,
    typer.Option("--ready-after", metavar="SPAN", parser=Duration, help="Startup time of a replica. Default: 60s."),
]
ZoneOption = Annotated[
    str | None,
    typer.Option("--timezone", metavar="ZONE", help="Zone of schedules, and of CSV times without one. Default: UTC."),
]


@unconnected
def tune(
    call: Call,
    service: replay.ServiceArgument,
    capacity: CapacityOption,
    shortfall: ShortfallOption = "0.1%",
    lowest: MinOption = None,
    signals: replay.SignalsOption = None,
    prometheus: replay.PrometheusOption = None,
    query: replay.QueryOption = None,
    span: replay.SpanOption = None,
    start: replay.StartOption = None,
    end: replay.EndOption = None,
    step: replay.StepOption = None,
    compare: replay.CompareOption = None,
    every: EveryOption = None,
    replicas: replay.ReplicasOption = None,
    ready_after: ReadyAfterOption = None,
    recorded_replicas: replay.RecordedReplicasOption = None,
    page: replay.PageOption = None,
    timezone: ZoneOption = None,
    date_order: replay.DateOrderOption = None,
    decimal_mark: replay.DecimalMarkOption = None,
) -> None:
    """Find the cheapest scaling block that serves a recorded load."""
    options = replay.RecordingOptions(signals, prometheus, query or (), span, start, end, step)
    replay.check_page(page)
    blocks = replay.blocks_of(call, service, compare or ())
    blocks[0] = tuner.CURRENT, blocks[0][1]
    (signal, amount), document = _capacity(capacity, blocks[0][1]), replay.signals_of(call)
    if every is not None and every < 1:
        raise Misconfigured("--every must be at least 1s", hint="use the value of FLEET_AUTOSCALER_INTERVAL")
    goal = tuner.Goal(
        signal=signal,
        capacity=amount,
        shortfall=_shortfall(shortfall),
        tick_s=every or max(1.0, call.settings.fleet_autoscaler_interval),
        ready_after_s=READY_AFTER_S if ready_after is None else ready_after,
        min=blocks[0][1].min if lowest is None else lowest,
        aggregation=replay.aggregations_of(service, [signal], document)[signal],
        zone=replay.zone_of(timezone),
        replicas=replicas,
        recorded_replicas=recorded_replicas,
    )
    csv_zone = None if signals is None else timezone
    recording, notes = replay.recording_of(
        call, options, service, [signal], document, csv_zone, date_order, decimal_mark
    )
    tuning = tuner.tune(at_ticks(recording), blocks, goal, curves=page is not None, progress=_progress)
    tuning = replace(tuning, notes=[*notes, *tuning.notes])
    if page is not None:
        replay.write_page(page, report.page(service, tuning))
    if call.as_json:
        call.show_json(report.plain(service, tuning))
        return
    _show(call, service, tuning)
    if page is not None:
        call.screen.line(f"report with a plot: {page}")


def _progress(step: str) -> None:
    typer.echo(f"{step} …", err=True)


def _show(call: Call, service: str, tuning: Tuning) -> None:
    screen = call.screen
    screen.line(f"# fleet.yml, under the service {service}:")
    for line in report.block_text(tuning).splitlines():
        screen.raw(line)
    screen.line()
    screen.table(("", *(trial.name for trial in tuning.trials)), report.table(tuning), indent=2)
    screen.line()
    screen.line(report.verdict(tuning))
    for note in tuning.notes:
        screen.line(f"  · {note}", indent=4)


def _number(text: str) -> float:
    try:
        return float(text)
    except ValueError:
        return math.nan


def _capacity(text: str, block: ScalingBlock) -> tuple[str, float]:
    """The signal to tune, and the capacity in its unit."""
    names = [target.signal for target in block.signals]
    name, _, amount = (part.strip() for part in text.rpartition("="))
    if not 0 < (value := _number(amount)) <= 1e12:
        hint = f"give the value of {names[0]} that one replica can serve, such as 100"
        raise Misconfigured(f"invalid --capacity: {text}; expected a number above 0", hint=hint)
    if name not in names and (name or len(names) > 1):
        hint = " or ".join(f"--capacity {known}={amount}" for known in names)
        raise Misconfigured("--capacity must name one of the block's signals", hint=hint)
    return name or names[0], value


def _shortfall(text: str) -> float:
    """A percentage, or a fraction that is too small to be a percentage whose sign was forgotten."""
    bare = text.strip().removesuffix("%")
    share, limit = (_number(bare), 0.05) if bare == text.strip() else (_number(bare) / 100, 0.5)
    if not 0 <= share <= limit:
        raise Misconfigured(f"invalid --shortfall: {text}; expected a percentage from 0% to 50%, such as 0.1%")
    return share
