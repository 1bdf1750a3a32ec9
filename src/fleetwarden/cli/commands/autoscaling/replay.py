"""The options and inputs that `backtest` and `tune` share: blocks, a recording and a report file."""

import re
from collections.abc import Sequence
from datetime import UTC, tzinfo
from pathlib import Path
from typing import Annotated, Literal
from zoneinfo import ZoneInfo

import typer

from fleetwarden.cli.context import Call
from fleetwarden.cli.options import Duration
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.identifiers import SECOND, Micros, instant
from fleetwarden.wording.times import parsed
lazy from fleetwarden.app.storage.data_dir import system_clock
lazy from fleetwarden.domain.signals.model import Aggregation
lazy from fleetwarden.domain.signals.parser import SignalsDocument
lazy from fleetwarden.domain.specs.scaling import ScalingBlock
lazy from fleetwarden.lab.blocks import DECLARED, alternative, declared_block, declared_owners, declared_signals
lazy from fleetwarden.lab.csv_cells import DateOrder, DecimalMark, Notation
lazy from fleetwarden.lab.csv_recordings import read_csv
lazy from fleetwarden.lab.prometheus_recordings import Range, definitions_for, read_range, source_of
lazy from fleetwarden.lab.recordings import Recording

STEP_S = 15.0


ServiceArgument = Annotated[str, typer.Argument(metavar="SERVICE", help="Service name.")]
SignalsOption = Annotated[
    Path | None, typer.Option("--signals", metavar="FILE.csv", help="CSV file of recorded signals.")
]
PrometheusOption = Annotated[
    str | None, typer.Option("--prometheus", metavar="URL", help="Prometheus URL, or a source in signals.yml.")
]
QueryOption = Annotated[
    list[str] | None,
    typer.Option("--query", metavar="Q", help="Replacement query; SIGNAL=Q if there are several signals."),
]
SpanOption = Annotated[
    float | None, typer.Option("--range", metavar="SPAN", parser=Duration, help="Period ending now, such as 7d.")
]
StartOption = Annotated[
    str | None, typer.Option("--start", metavar="TIME", help="Start time (RFC 3339), instead of --range.")
]
EndOption = Annotated[str | None, typer.Option("--end", metavar="TIME", help="End time. Default: now.")]
StepOption = Annotated[
    float | None, typer.Option("--step", metavar="SPAN", parser=Duration, help="Query resolution. Default: 15s.")
]
CompareOption = Annotated[
    list[str] | None,
    typer.Option(
        "--compare",
        metavar="FILE|{…}",
        help="Alternative block: a file, or changes like {cooldown_s: 60}. Up to 16 blocks in all.",
    ),
]
EveryOption = Annotated[
    float | None, typer.Option("--every", metavar="SPAN", parser=Duration, help="Tick interval. Default: one per row.")
]
ReplicasOption = Annotated[
    int | None, typer.Option("--replicas", metavar="N", min=0, max=100000, help="Initial replica count.")
]
ReadyAfterOption = Annotated[
    float | None,
    typer.Option("--ready-after", metavar="SPAN", parser=Duration, help="Startup time of a new replica."),
]
RecordedReplicasOption = Annotated[
    int | None,
    typer.Option("--recorded-replicas", metavar="N", min=1, max=100000, help="Replica count behind recorded averages."),
]
ZoneOption = Annotated[
    str | None, typer.Option("--timezone", metavar="ZONE", help="Zone of CSV times that have none. Default: UTC.")
]
DateOrderOption = Annotated[
    Literal["dmy", "mdy", "ymd"] | None,
    typer.Option("--date-order", help="Order of day, month and year in ambiguous CSV dates."),
]
DecimalMarkOption = Annotated[
    Literal["point", "comma"] | None,
    typer.Option("--decimal-mark", help="Separator before the fraction in ambiguous CSV numbers, such as 1.250."),
]
PageOption = Annotated[Path | None, typer.Option("--html", metavar="OUT", help="Write an HTML report with charts.")]


class RecordingOptions:
    """The options that select the recording."""

    def __init__(
        self,
        csv: Path | None,
        prometheus: str | None,
        queries: Sequence[str],
        span: float | None,
        start: str | None,
        end: str | None,
        step: float | None,
    ) -> None:
        self.csv, self.prometheus, self.queries = csv, prometheus, queries
        self.span, self.start, self.end, self.step = span, start, end, step
        if (csv is None) == (prometheus is None):
            raise Misconfigured("one source is needed", hint="--signals FILE.csv, or --prometheus URL --range 7d")
        if csv is not None:
            beside = {"--query": queries, "--range": span, "--start": start, "--end": end, "--step": step}
            for name, given in beside.items():
                if given:
                    raise Misconfigured(f"{name} goes with --prometheus; a file is replayed whole")
        elif (span is None) == (start is None):
            raise Misconfigured("one range is needed", hint="--range 7d, or --start 2026-11-01T00:00:00Z [--end …]")
        elif span is not None and end is not None:
            raise Misconfigured("--range ends now; use --start with --end")


def blocks_of(call: Call, service: str, compared: Sequence[str]) -> list[tuple[str, ScalingBlock]]:
    """The declared block, followed by the alternatives."""
    settings = call.settings
    override = settings.fleet_desired_state_path or settings.config_dir / "desired-state.yml"
    declared = declared_block(settings.fleet_registry_path, override, settings.config_dir, service)
    blocks = [] if declared is None else [(DECLARED, declared)]
    blocks += [alternative(candidate, service, declared) for candidate in compared]
    if not blocks:
        raise Misconfigured(
            f"{service} has no scaling block",
            hint="give it one, or try one: --compare '{min: 1, max: 6, signal: jobs_waiting, target: 100}'",
        )
    return blocks


def signals_of(call: Call) -> SignalsDocument:
    settings = call.settings
    url = "" if settings.scaling_prometheus_url is None else str(settings.scaling_prometheus_url)
    return declared_signals(settings.config_dir, url)


def aggregations_of(service: str, names: Sequence[str], document: SignalsDocument) -> dict[str, Aggregation]:
    """Each signal's aggregation. Undeclared signals are totals, as in `recommend`."""
    found = {name: document.definition(service, name) for name in names}
    return {
        name: Aggregation.FLEET_TOTAL if definition is None else definition.aggregation
        for name, definition in found.items()
    }


def recording_of(
    call: Call,
    options: RecordingOptions,
    service: str,
    names: Sequence[str],
    document: SignalsDocument,
    zone: str | None,
    date_order: str | None,
    decimal_mark: str | None,
) -> tuple[Recording, list[str]]:
    if options.csv is not None:
        order = DateOrder(date_order) if date_order else None
        mark = DecimalMark[decimal_mark.upper()] if decimal_mark else None
        recording = read_csv(options.csv, names, Notation(zone_of(zone), order, mark))
        return recording, list(recording.notes)
    if zone or date_order or decimal_mark:
        raise Misconfigured("--timezone, --date-order and --decimal-mark apply to --signals only")
    now = system_clock().now()
    end = now if options.end is None else _moment(options.end, "--end")
    start = end - round((options.span or 0) * SECOND) if options.start is None else _moment(options.start, "--start")
    step = STEP_S if options.step is None else options.step
    assert options.prometheus is not None
    source = source_of(options.prometheus, document, call.settings.config_dir)
    definitions = definitions_for(service, names, _queries(options.queries, names), document)
    tenth = [0]

    def progress(share: float) -> None:
        if share < 1 and int(share * 10) > tenth[0]:
            tenth[0] = int(share * 10)
            call.progress(f"read {share:.0%} of {source.name}")

    asked_range = Range(start=start, end=end, step_us=max(1, round(step * SECOND)))
    owners = declared_owners(call.settings.fleet_registry_path, call.settings.config_dir)
    return read_range(source, definitions, service, asked_range, progress=progress, owners=owners)


def zone_of(name: str | None) -> tzinfo:
    try:
        return ZoneInfo(name) if name else UTC
    except KeyError, ValueError, OSError:
        raise Misconfigured(f"unknown time zone {name!r}", hint="use a name such as Europe/Berlin") from None


def _queries(given: Sequence[str], names: Sequence[str]) -> dict[str, str]:
    """`Q` where there is one signal, `SIGNAL=Q` where there are several."""
    found: dict[str, str] = {}
    for text in given:
        name, equals, query = text.partition("=")
        if not equals or name.strip() not in names:
            if len(names) != 1:
                raise Misconfigured(f"--query {text!r} does not say which signal", hint=f"{names[0]}=…, {names[1]}=…")
            name, query = names[0], text
        if name.strip() in found:
            raise Misconfigured(f"--query is given twice for {name.strip()}")
        if not query.strip():
            raise Misconfigured(f"--query for {name.strip()} is empty")
        found[name.strip()] = query.strip()
    return found


def _moment(text: str, option: str) -> Micros:
    """A time with its zone, or seconds since 1970.  Raises Misconfigured."""
    stripped = text.strip()
    when = parsed(stripped.replace("z", "Z"))
    if when is not None:
        return instant(when)
    if re.fullmatch(r"[0-9]{1,11}(?:\.[0-9]{1,6})?", stripped, re.ASCII):
        return round(float(stripped) * SECOND)
    raise Misconfigured(
        f"{option} {text!r} is not a valid time", hint="with its zone: 2026-11-01T00:00:00Z, or seconds since 1970"
    )


def check_page(path: Path | None) -> None:
    if path is not None and not path.absolute().parent.is_dir():
        raise Misconfigured(f"--html {path}: its folder does not exist")


def write_page(path: Path, text: str) -> None:
    try:
        path.write_text(text, encoding="utf-8")
    except OSError as error:
        raise Misconfigured(f"--html {path} cannot be written: {error.strerror or error}") from error
