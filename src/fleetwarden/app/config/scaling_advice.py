"""Warnings about valid scaling blocks that do not do what their authors are likely to expect."""

from collections.abc import Collection, Iterator

from msgspec.structs import replace

from fleetwarden.domain.autoscaling.growth import growth_time_s
from fleetwarden.domain.autoscaling.own_signals import could_not_wake, with_line_signals
from fleetwarden.domain.autoscaling.parser import NATIVE
from fleetwarden.domain.fleet import Fleet, Service
from fleetwarden.domain.parsing.values import close
from fleetwarden.domain.registry.substrates import ScalingAdvisor, UsageAdvisor
from fleetwarden.domain.signals.builtin import MEASURED, SUBSTRATE_CPU, USAGE, with_shipped
from fleetwarden.domain.signals.parser import SignalsDocument
from fleetwarden.domain.specs.scaling import ScalingBlock

SLOW_S = 900.0


def scaling_advice(fleet: Fleet, signals: SignalsDocument, tick_s: float) -> Iterator[tuple[str, str]]:
    """Yield each warning with its remedy."""
    cpu = None if "cpu" in signals.definitions else with_shipped(signals, "").definitions.get("cpu")
    measured = USAGE.keys() - with_shipped(signals, "").definitions.keys()
    known = {**MEASURED, **signals.definitions}
    all_signals = with_line_signals(replace(signals, definitions=known), fleet.services.values())
    for service in fleet.services.values():
        if (block := service.scaling) is None:
            continue
        found = list(_advice_on_block(service, block, tick_s)) if block.controller_mode == NATIVE else []
        found += _advice_on_own_signals(service, block, all_signals, known.keys())
        spec: object = service.spec
        if block.controller_mode == NATIVE and isinstance(spec, UsageAdvisor):
            used = [target.signal for target in block.signals if target.signal in measured]
            found += [advice for signal in used for advice in spec.usage_advice(signal)]
        if cpu is not None and any(target.signal == "cpu" for target in block.signals):
            warning = f"cpu is read from the source {cpu.source} (process_cpu_seconds_total), not from the substrate"
            found.append((warning, f"use signal: {SUBSTRATE_CPU}, or define cpu in signals.yml"))
        yield from ((f"{service.source}: scaling of {service.name}: {text}", remedy) for text, remedy in found)


def _advice_on_own_signals(
    service: Service, block: ScalingBlock, signals: SignalsDocument, known: Collection[str]
) -> Iterator[tuple[str, str]]:
    if could_not_wake(service, signals.definition):
        warning = "it keeps one replica despite a minimum of 0, since only its replicas report its load"
        yield warning, "define a signal from outside in signals.yml, such as a queue, or raise the minimum to 1"
    for name in (target.signal for target in block.signals if block.written_as and target.signal not in known):
        if hint := close(name, known):
            yield f"{name} is read as a metric of its replicas{hint}", "correct the name, or define it in signals.yml"


def _advice_on_block(service: Service, block: ScalingBlock, tick_s: float) -> Iterator[tuple[str, str]]:
    if (seconds := growth_time_s(block, tick_s)) is not None and seconds > SLOW_S:
        faster = f"set scale_up_step: {block.max} and cooldown_up_s: 15, without stabilization"
        if block.behavior is not None:
            faster = "set cooldown_s: 0, and leave out or relax behavior.scaleUp"
        yield f"it needs {seconds / 60:,.0f} minutes to grow from {block.min} to {block.max} replicas", faster
    if block.behavior is not None and block.raw.keys().isdisjoint(("cooldown_s", "cooldown_up_s")):
        warning = f"behavior keeps the default cooldown of {block.cooldown_up_s:g} s, also before scaling up"
        yield warning, "set cooldown_s: 0 to scale as an HPA does"
    spec: object = service.spec
    if isinstance(spec, ScalingAdvisor):
        yield from spec.scaling_advice()
