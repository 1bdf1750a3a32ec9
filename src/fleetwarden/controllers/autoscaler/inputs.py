"""Converts a tick's observations, skip reasons and validated samples into columns.

Unobserved services and rejected samples are marked, and their reasons are kept alongside for display.
"""

from collections.abc import Callable, Mapping, Sequence

import msgspec

from fleetwarden.controllers.autoscaler.fallbacks import Fallbacks
from fleetwarden.domain.autoscaling import averages
from fleetwarden.domain.autoscaling.lagging_means import LaggingMeans
from fleetwarden.domain.autoscaling.tracking.columns import BlockTable, Seen, Verdicts, Words
from fleetwarden.domain.autoscaling.tracking.reasons import Reason
from fleetwarden.domain.autoscaling.tracking.state import Ints, TrackingState
from fleetwarden.domain.fleet import DesiredState, ObservedService, Service, ServiceStatus
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.images import names_of_version
from fleetwarden.domain.reconciliation.planner import in_service
from fleetwarden.domain.releases import versions
from fleetwarden.domain.signals.model import (
    CONFIDENT,
    Aggregation,
    Definition,
    NoSample,
    Pair,
    Reading,
    Sample,
    SampleFault,
)
from fleetwarden.domain.signals.parser import LOCAL
from fleetwarden.domain.signals.validation import (
    UTILISATION,
    Use,
    check,
    declared_problem,
    looks_like_a_fraction,
    looks_like_percent,
    use_of,
)

Declared = Callable[[str, str], Definition | None]  # looks up a definition by service and signal
_STATUS = {
    ServiceStatus.UP: Words.UP,
    ServiceStatus.DEGRADED: Words.DEGRADED,
    ServiceStatus.DOWN: Words.DOWN,
    ServiceStatus.UNKNOWN: Words.UNKNOWN,
}
_OPEN = 255
OF_THE_SOURCE = (SampleFault.SOURCE_FAILED, SampleFault.TIMED_OUT, SampleFault.WARNINGS, SampleFault.TOO_MANY_SERIES)


class TickInputs:
    """A tick's columns, with the details needed for display.

    Per pair, `readings` is the validated reading, `used` the last consumed sample's time, and `thin` why a valid sample
    cannot justify scaling down. Per row, `skipped` is why it was skipped, `grow_only` the reason that replaces a
    scale-down, and `diluted` describes an average that replicas without a sample have brought down to its target.
    `lagging` has the rows with a mean that was lowered, because it still describes fewer replicas.
    """

    __slots__ = ("columns", "diluted", "grow_only", "lagging", "readings", "skipped", "thin", "used")

    def __init__(
        self,
        columns: Seen,
        readings: Sequence[Reading],
        skipped: dict[int, str],
        used: Ints,
        thin: Mapping[int, str],
    ) -> None:
        self.columns = columns
        self.thin = thin
        self.readings = readings
        self.skipped = skipped
        self.used = used
        self.grow_only: dict[int, Reason] = {}
        self.diluted: dict[int, str] = {}
        self.lagging: set[int] = set()

    def of(self, table: BlockTable, row: int) -> list[Reading]:
        """The readings of one row's signals."""
        return list(self.readings[table.pairs_of(row)])

    def explain(self, table: BlockTable, verdicts: Verdicts) -> None:
        """Put the causes that only these inputs know into the verdicts."""
        for row in table.pair_row[(self.columns.fault == 1) | self.columns.no_down]:  # it keeps the window full
            if verdicts.reason[row] == Reason.WINDOW and verdicts.raw[row] < self.columns.current[row]:
                verdicts.reason[row] = Reason.BLOCKED_DOWN
        for row, reason in self.grow_only.items():
            if verdicts.reason[row] in (Reason.BLOCKED_DOWN, Reason.SCALE_DOWN):
                verdicts.reason[row], verdicts.desired[row] = reason, self.columns.current[row]
        for row in self.diluted:
            if verdicts.reason[row] in (Reason.AT_TARGET, Reason.DEADBAND):
                verdicts.reason[row] = Reason.NOT_PLACED
        for row in self.lagging:
            if verdicts.reason[row] in (Reason.AT_TARGET, Reason.DEADBAND):
                verdicts.reason[row] = Reason.WARMING

    def used_of(self, table: BlockTable, row: int) -> dict[str, Micros]:
        """Return the time of the last consumed sample of each of the row's signals."""
        pairs = table.pairs_of(row)
        names = table.pair_signal[pairs]
        return {name: int(at) for name, at in zip(names, self.used[pairs], strict=True) if at}


def collect_inputs(
    table: BlockTable,
    pairs: Sequence[Pair],
    services: Mapping[str, Service],
    observed: Mapping[str, ObservedService],
    answers: Mapping[Pair, Reading],
    declared: Declared,
    rollouts: Mapping[str, str],
    memory: TrackingState,
    now: Micros,
    watched: Mapping[str, str] = {},
    fallbacks: Fallbacks | None = None,
    means: LaggingMeans | None = None,
) -> TickInputs:
    """Fill the columns.  `rollouts`: by service, the rollout that is under way; samples used are noted in `memory`."""
    columns = Seen.blank(table)
    readings: list[Reading] = []
    incomplete: dict[int, str] = {}
    inputs = TickInputs(columns, readings, {}, memory.last_used, incomplete)
    _collect_services(table, inputs, services, observed, rollouts, watched, memory, now)
    failed: set[int] = set()
    for number, pair in enumerate(pairs):
        last = int(memory.last_used[number])
        definition = declared(pair.service, pair.signal)
        reading = check(pair, answers.get(pair), definition, now, last)
        if isinstance(reading, Sample) and reading.observed_at == last and not memory.spent[number]:
            reading = _check_repeated_timestamp(reading, float(memory.last_value[number]), definition)
        if isinstance(reading, Sample) and definition is None:
            reading = _reject_unit_change(reading, memory)
        warning = ""
        if isinstance(reading, Sample) and reading.unit in UTILISATION:
            reading, warning = _unit(table, memory, number, reading, int(columns.current[table.pair_row[number]]))
        readings.append(reading)
        if isinstance(reading, Sample):
            average = reading.aggregation is Aggregation.PER_REPLICA
            use = use_of(
                reading.observed_at,
                last,
                averaged=average,
                spent=bool(memory.spent[number]),
                changed_at=int(memory.changed_at[table.pair_row[number]]),
            )
            columns.again[number] = use is not Use.NEWS
            if use is Use.GONE:
                columns.fault[number] = 2
                continue
            memory.last_value[number] = reading.value
            seen, overlap = observed.get(pair.service), ""
            reading = reading if seen is None else _extend_to_ready_replicas(table, number, reading, definition, seen)
            if average:
                mean = _without_lag(means, reading, float(table.pair_target[number]), definition, seen, now)
                inputs.lagging.update([int(table.pair_row[number])] * (mean.value < reading.value))
                columns.value[number] = _per_replica_value(table, inputs, number, mean, definition, seen)
            else:
                columns.value[number], overlap = _capped_total(table, memory, number, reading, definition)
            columns.fault[number] = 0
            columns.per_replica[number] = average
            memory.last_used[number], memory.spent[number] = reading.observed_at, False
            counted = definition is None or not definition.series_vary
            lost = memory.series.note(number, reading.series, reading.observed_at) if counted else ""
            if lost := _incomplete(reading, definition, seen) or lost or warning or overlap:
                columns.no_down[number], incomplete[number] = True, f"{pair.signal}: {lost}"
        elif reading.fault is SampleFault.NOT_ASKED:
            columns.fault[number] = 2
        elif reading.fault in OF_THE_SOURCE:
            failed.add(int(table.pair_row[number]))
    if fallbacks is not None:
        fallbacks.apply(table, columns, now, readings)
    _skip_rows_without_samples(table, columns, failed, now)
    inputs.used = memory.last_used.copy()
    return inputs


def _collect_services(
    table: BlockTable,
    inputs: TickInputs,
    services: Mapping[str, Service],
    observed: Mapping[str, ObservedService],
    rollouts: Mapping[str, str],
    watched: Mapping[str, str],
    memory: TrackingState,
    now: Micros,
) -> None:
    columns, warmups, totals = inputs.columns, table.warmup_us.tolist(), memory.total.tolist()
    for row, name in enumerate(table.names):
        service, seen = services.get(name), observed.get(name)
        if (skip := _skip_reason(service, seen, rollouts, watched)) is not None:
            columns.reason[row], inputs.skipped[row] = skip
        elif service is not None and (service.paused or name in watched):
            inputs.grow_only[row] = Reason.PREVENTED if service.paused else Reason.SKIP_ROLLOUT
            inputs.skipped[row] = service.paused or watched[name]
            columns.no_down[table.pairs_of(row)] = True
        _fill_observed_columns(columns, row, service, seen, now, warmup=bool(warmups[row]))
        if seen is not None and seen.total != totals[row]:
            _recount(table, memory, row, seen, now)


def _skip_rows_without_samples(table: BlockTable, columns: Seen, failed: set[int], now: Micros) -> None:
    """Skip each row whose source failed and that has no other sample, unless it is below its floor."""
    floors = columns.floors(table, now)
    for row in failed:
        evaluated = columns.reason[row] == _OPEN and columns.status[row] >= Words.DEGRADED
        if evaluated and columns.current[row] >= floors[row] and columns.fault[table.pairs_of(row)].all():
            columns.reason[row] = Reason.SKIP_METRICS


def _extend_to_ready_replicas(
    table: BlockTable, number: int, sample: Sample, definition: Definition | None, seen: ObservedService
) -> Sample:
    """Extend an average with fewer series than ready replicas to all of them, where that is sound."""
    if averages.is_pushed_mean(sample, definition, seen):
        return msgspec.structs.replace(sample, series=0)
    if _has_silent_replicas(table, number, sample, seen):
        value = averages.with_silent(sample, float(table.pair_target[number]), seen.ready)
        return msgspec.structs.replace(sample, value=value, series=seen.ready)
    return sample


def _without_lag(
    means: LaggingMeans | None,
    sample: Sample,
    target: float,
    definition: Definition | None,
    seen: ObservedService | None,
    now: Micros,
) -> Sample:
    """Lower a mean that predates the newest replicas.

    The mean is never lowered below its target, because lag is no reason to scale down.
    """
    if means is None or seen is None or not averages.is_mean_of_all(sample, definition):
        return sample
    bound = max(target, means.bounded(sample, definition, averages.reporting(sample, definition, seen), now))
    return sample if sample.value <= bound else msgspec.structs.replace(sample, value=bound)


def _has_silent_replicas(table: BlockTable, number: int, sample: Sample, seen: ObservedService) -> bool:
    """Whether HPA's rule for a scale-down applies. Only the substrate's own series are known to be one per replica."""
    if not 0 < sample.series < seen.ready or sample.source != LOCAL or sample.aggregation is Aggregation.FLEET_TOTAL:
        return False
    return bool(table.with_behavior[table.pair_row[number]] and sample.value <= table.pair_target[number])


def _per_replica_value(
    table: BlockTable,
    inputs: TickInputs,
    number: int,
    sample: Sample,
    definition: Definition | None,
    seen: ObservedService | None,
) -> float:
    """Return the per-replica value to scale on, corrected for replicas that do not report."""
    if seen is None or (seen.ready >= seen.total and not 0 < sample.series < seen.total):  # the usual case
        return sample.value
    if (reported := averages.reporting(sample, definition, seen)) >= seen.total:
        return sample.value
    row, target = int(table.pair_row[number]), float(table.pair_target[number])
    value = averages.corrected(sample.value, target, reported, seen, float(table.lower_edge[row]))
    if value <= target * (1 + float(table.upper_edge[row])) < sample.value:
        lone = sample.series == 1 and reported < seen.ready and sample.source != LOCAL
        remedy = "; if its one series is the mean of all, set aggregated: true in signals.yml" if lone else ""
        inputs.diluted[row] = f"{sample.signal} is above its target on {reported} of {seen.total} replicas{remedy}"
    return value


def _capped_total(
    table: BlockTable, memory: TrackingState, number: int, sample: Sample, definition: Definition | None
) -> tuple[float, str]:
    """Return the total to scale on, capped if it overstates the load, and the reason for any cap."""
    target, replicas = float(table.pair_target[number]), int(memory.total[table.pair_row[number]])
    surplus = max(sample.series - replicas, 0)
    grew, memory.surplus[number] = surplus > memory.surplus[number] and sample.series > 1, surplus
    queried = definition is not None and definition.query and not definition.series_vary
    if grew and queried and 0 < target * replicas < sample.value:
        # The oldest series dates a queried sample, so the next sample is new only if all of them are still scraped.
        return target * replicas, "new series may be summed with ended ones: waiting for the next scrape"
    return sample.value, ""


def _reject_unit_change(sample: Sample, memory: TrackingState) -> Reading:
    """Reject an undeclared signal's sample if its unit, scope or aggregation differs from the first."""
    unit = f"{sample.unit} ({sample.scope}, {sample.aggregation})"
    first = memory.first_units.setdefault((sample.service, sample.signal), unit)
    if unit == first:
        return sample
    reason = f"it changed from {first} to {unit}: if that is intended, declare it in signals.yml"
    return NoSample(
        service=sample.service, signal=sample.signal, fault=SampleFault.MISMATCH, reason=reason, source=sample.source
    )


def _unit(table: BlockTable, memory: TrackingState, number: int, sample: Sample, current: int) -> tuple[Reading, str]:
    """Reject a sample whose unit is implausible. Also return a warning if the unit is merely doubtful."""
    target = float(table.pair_target[number])
    per_replica = sample.value if sample.aggregation is Aggregation.PER_REPLICA else sample.value / max(current, 1)
    problem = declared_problem(sample.unit, target) or looks_like_percent(sample.unit, per_replica)
    if problem:
        none = NoSample(
            service=sample.service,
            signal=sample.signal,
            fault=SampleFault.MISMATCH,
            reason=problem,
            source=sample.source,
        )
        return none, ""
    memory.above_one[number] |= per_replica > 1 or sample.source == LOCAL  # the plane knows its own units
    return sample, "" if memory.above_one[number] else looks_like_a_fraction(sample.unit, target, per_replica)


def _check_repeated_timestamp(sample: Sample, used: float, definition: Definition | None) -> Reading:
    """Treat a sample with the last used timestamp as a repeat, or as a replay if its value differs.

    The result of a query such as `rate()` changes between scrapes as its window moves, so its first value is kept
    instead.
    """
    if sample.value == used:
        return sample
    if definition is not None and (definition.age_of or definition.scrape):
        return msgspec.structs.replace(sample, value=used)
    return NoSample(
        service=sample.service,
        signal=sample.signal,
        fault=SampleFault.REPLAYED,
        reason="it has the same timestamp as the previous sample, but a different value",
        source=sample.source,
    )


def _skip_reason(
    service: Service | None, seen: ObservedService | None, rollouts: Mapping[str, str], watched: Mapping[str, str]
) -> tuple[Reason, str] | None:
    """Why the service is not evaluated."""
    if service is None:
        return Reason.SKIP_INVALID, "it is no longer declared"
    block = service.scaling
    if block is None or service.scaling_error is not None:
        detail = (
            "" if service.scaling_error is None else f"{service.scaling_error.field}: {service.scaling_error.reason}"
        )
        return Reason.SKIP_INVALID, f"its scaling block is invalid ({detail}): the count is unchanged"
    if service.desired is DesiredState.STOPPED:
        return Reason.SKIP_STOPPED, "its desired state is stopped"
    if service.count_origin is not None:
        return Reason.SKIP_OVERRIDE, f"its count is pinned by {service.count_origin.words}"
    if block.paused:
        return Reason.SKIP_PAUSED, "scaling.paused is set"
    if (rollout := rollouts.get(service.name)) is not None:
        return Reason.SKIP_ROLLOUT, rollout
    grows = service.capabilities.grows_in_rollout or service.capabilities.stepped  # with its stable revision
    if service.name in watched and not (grows or _replaced(service, seen)):
        return Reason.SKIP_ROLLOUT, watched[service.name]
    return None


def _replaced(service: Service, seen: ObservedService | None) -> bool:
    """Whether all replicas run the version that was rolled out, and that version has not failed."""
    return seen is not None and set(versions.running(seen)) <= {seen.version} and seen.version not in service.aside


def _fill_observed_columns(
    columns: Seen, row: int, service: Service | None, seen: ObservedService | None, now: Micros, *, warmup: bool
) -> None:
    if seen is None:
        return
    columns.current[row] = seen.total
    columns.ready[row] = seen.ready
    columns.existing[row] = seen.existing
    empty = seen.total == 0 and service is not None and in_service(service, seen)
    columns.status[row] = Words.UP if empty else _STATUS[seen.status]  # 0 of 0 is scaled to zero, not down
    if not seen.ready and seen.status is ServiceStatus.DOWN and any(replica.unready for replica in seen.instances):
        columns.status[row] = Words.DEGRADED  # overload can fail every readiness probe
    if warmup:
        start_times = [instance.started_at for instance in seen.instances if instance.started_at is not None]
        if start_times:
            columns.youngest_us[row] = max(0, now - max(start_times))
        elif seen.ready < seen.total:
            columns.youngest_us[row] = 0


def _recount(table: BlockTable, memory: TrackingState, row: int, seen: ObservedService, now: Micros) -> None:
    """Record the replica count, so that a scale-down explains a drop in series."""
    if seen.total < (before := int(memory.total[row])):
        memory.series.fewer_replicas(table.pairs_of(row), before, seen.total, now)
    memory.total[row] = seen.total


def _incomplete(sample: Sample, definition: Definition | None, seen: ObservedService | None) -> str:
    """Return why this sample cannot justify scaling down, or ""."""
    if sample.doubt:
        return sample.doubt
    if sample.confidence < CONFIDENT:
        return f"its source reports confidence {sample.confidence:.0%}, and {CONFIDENT:.0%} is required to scale down"
    partial = _is_partial(sample, definition, seen)
    return "it omits replicas, or describes a version that is not running" if partial else ""


def _is_partial(sample: Sample, definition: Definition | None, seen: ObservedService | None) -> bool:
    """Whether the sample omits some replicas or comes from another version."""
    if seen is None:
        return True
    if sample.version and seen.version and sample.version not in names_of_version(seen.version):
        return True
    omits = sample.aggregation is Aggregation.PER_REPLICA and 0 < sample.series < seen.ready
    return omits and (definition is None or not definition.aggregated)
