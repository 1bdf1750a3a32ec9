"""`backtest`: replay load from a CSV file or Prometheus against scaling blocks. Needs no plane."""

from fleetwarden.cli.commands.autoscaling import replay
from fleetwarden.cli.context import Call, unconnected
from fleetwarden.domain.identifiers import SECOND
lazy from fleetwarden.cli.render.backtest import show
lazy from fleetwarden.lab.comparison import compare as played
lazy from fleetwarden.lab.comparison import wanted_signals
lazy from fleetwarden.lab.recordings import at_ticks
lazy from fleetwarden.lab.report import page as written


@unconnected
def backtest(
    call: Call,
    service: replay.ServiceArgument,
    signals: replay.SignalsOption = None,
    prometheus: replay.PrometheusOption = None,
    query: replay.QueryOption = None,
    span: replay.SpanOption = None,
    start: replay.StartOption = None,
    end: replay.EndOption = None,
    step: replay.StepOption = None,
    compare: replay.CompareOption = None,
    every: replay.EveryOption = None,
    replicas: replay.ReplicasOption = None,
    ready_after: replay.ReadyAfterOption = None,
    recorded_replicas: replay.RecordedReplicasOption = None,
    page: replay.PageOption = None,
    timezone: replay.ZoneOption = None,
    date_order: replay.DateOrderOption = None,
    decimal_mark: replay.DecimalMarkOption = None,
) -> None:
    """Replay recorded load against a service's autoscaling configuration."""
    options = replay.RecordingOptions(signals, prometheus, query or (), span, start, end, step)
    replay.check_page(page)
    blocks = replay.blocks_of(call, service, compare or ())
    names = wanted_signals(blocks)
    document = replay.signals_of(call)
    recording, notes = replay.recording_of(call, options, service, names, document, timezone, date_order, decimal_mark)
    max_age_s = min(
        (definition.max_age_s for name in names if (definition := document.definition(service, name))), default=120.0
    )
    ticks = at_ticks(recording, every_us=None if every is None else round(every * SECOND), max_age_s=max_age_s)
    if every is not None and ticks.filled * 10 > len(ticks.times):
        notes.append(
            f"{ticks.filled / len(ticks.times):.0%} of the ticks have no sample newer than {max_age_s:g} s, so these "
            "figures are misleading: leave out --every, or export finer data"
        )
    found = played(
        service,
        recording.name,
        ticks,
        blocks,
        replay.aggregations_of(service, names, document),
        replicas=replicas,
        ready_after_s=ready_after or 0.0,
        recorded_replicas=recorded_replicas,
        notes=notes,
    )
    if page is not None:
        replay.write_page(page, written(found))
    if call.as_json:
        call.show_json(found.plain())
        return
    show(call.screen, found)
    if page is not None:
        call.screen.line(f"report with charts: {page}", indent=2)
    elif call.screen.width is not None:
        call.screen.line("--html FILE writes a report with charts", indent=2)
