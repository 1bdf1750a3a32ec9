"""Built-in signals: the plane's work queue, resource usage, and the load of inference servers.

Queue signals apply only to the one service that the deployment names, whether read from local gauges or Prometheus. A
definition with the same name in the file takes precedence.
"""

from collections.abc import Mapping
from typing import Final

import msgspec

from fleetwarden.domain.signals.model import Aggregation, Definition, Metric, Scrape, SignalKind, SignalScope
from fleetwarden.domain.signals.parser import LOCAL, SignalsDocument
from fleetwarden.domain.signals.scrapes import scraped

QUEUE_DEPTH: Final = "queue_depth"
CONSUMER_LAG: Final = "consumer_lag"
SUBSTRATE_CPU: Final = "substrate_cpu"  # unlike `cpu`, no source takes it over
REPLICA_CPU: Final = "replica_cpu"  # of its request, else of its limit, else of one core; the `cpu` of a line
_CPU_SECONDS: Final = 'process_cpu_seconds_total{service!=""}'
_CPU: Final = Definition(
    name="cpu",
    kind=SignalKind.CPU,
    unit="percent",
    scope=SignalScope.SERVICE,
    aggregation=Aggregation.PER_REPLICA,
    # Not aggregated, so that service and version stay; `and` drops replicas that have ended within the range.
    query=f"100 * rate({_CPU_SECONDS}[2m]) and {_CPU_SECONDS}",
    by="service",
    age_of=_CPU_SECONDS,
)
USAGE: Final = {  # measured by the substrate, unless a definition or a Prometheus takes the name
    name: Definition(
        name=name, kind=kind, unit=unit, scope=SignalScope.SERVICE, aggregation=Aggregation.PER_REPLICA, source=LOCAL
    )
    for name, kind, unit in (
        ("cpu", SignalKind.CPU, "percent"),
        (SUBSTRATE_CPU, SignalKind.CPU, "percent"),
        (REPLICA_CPU, SignalKind.CPU, "percent"),
        ("ram", SignalKind.RAM, "bytes"),
        ("cpu_utilization", SignalKind.CPU, "percent"),
        ("ram_utilization", SignalKind.RAM, "percent"),
    )
}


def _metric_choices(*sums: str) -> tuple[tuple[Metric, ...], ...]:
    """Return the metric choices for these sums, in both of their spellings.

    Newer client libraries put underscores in the place of colons.
    """
    spellings = (*sums, *(each.replace(":", "_") for each in sums if not each.startswith("llamacpp")))
    return tuple(tuple(Metric(name=name) for name in each.split(" + ")) for each in spellings)


_REQUESTS: Final = _metric_choices(
    "vllm:num_requests_running + vllm:num_requests_waiting",
    "sglang:num_running_reqs + sglang:num_queue_reqs",
    "llamacpp:requests_processing + llamacpp:requests_deferred",
)
_KV_CACHE: Final = _metric_choices("vllm:kv_cache_usage_perc", "vllm:gpu_cache_usage_perc", "sglang:token_usage")
_TOKENS: Final = _metric_choices(
    "vllm:generation_tokens_total", "sglang:generation_tokens_total", "llamacpp:tokens_predicted_total"
)
_INFERENCE: Final = (
    scraped("requests", Scrape(choices=_REQUESTS), SignalKind.REQUEST, "requests"),
    scraped(
        "kv_cache", Scrape(choices=_KV_CACHE, averaged=True), SignalKind.KV_CACHE, "fraction", Aggregation.PER_REPLICA
    ),
    # Some servers count the tokens of an answer only at its end, so the range is long.
    scraped("tokens", Scrape(choices=_TOKENS, rate=True, range_s=60), SignalKind.TOKEN, "tokens/s"),
)
MEASURED: Final = USAGE | {each.name: each for each in _INFERENCE}  # these need no definition and no server


def shipped_signals(service: str) -> Mapping[str, Definition]:
    """Return the definitions of the built-in queue signals, bound to `service`."""
    return {
        name: _queue_gauge_definition(name, unit, service)
        for name, unit in ((QUEUE_DEPTH, "items"), (CONSUMER_LAG, "messages"))
    }


def _queue_gauge_definition(name: str, unit: str, service: str) -> Definition:
    return Definition(
        name=name,
        kind=SignalKind.QUEUE,
        unit=unit,
        scope=SignalScope.FLEET,
        aggregation=Aggregation.FLEET_TOTAL,
        source=LOCAL,
        services=(service,),
    )


def with_shipped(document: SignalsDocument, service: str) -> SignalsDocument:
    """Add the built-in definitions, using the document's first Prometheus if it has one. `service` may be ""."""
    built_in = shipped_signals(service) if service else {}
    if (source := next(iter(document.prometheus), None)) is not None:
        built_in = {name: _via_prometheus(gauge, source) for name, gauge in built_in.items()}
        built_in[_CPU.name] = msgspec.structs.replace(_CPU, source=source)
    return msgspec.structs.replace(document, definitions={**built_in, **document.definitions})


def _via_prometheus(gauge: Definition, source: str) -> Definition:
    """Redefine a built-in gauge as a query to a Prometheus that scrapes /metrics.

    Every plane reports the whole queue, so any plane's series will do.
    """
    metric = f"fleetwarden_{gauge.name}"
    return msgspec.structs.replace(gauge, source=source, query=f"max({metric})", age_of=metric, series_vary=True)
