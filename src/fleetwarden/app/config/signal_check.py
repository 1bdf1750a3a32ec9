"""Find the signals that fleet.yml uses and nothing defines."""

from collections.abc import Iterator

from fleetwarden.domain.autoscaling.own_signals import with_line_signals
from fleetwarden.domain.autoscaling.parser import NATIVE
from fleetwarden.domain.fleet import Fleet, Service
from fleetwarden.domain.parsing.values import close
from fleetwarden.domain.signals.builtin import MEASURED
from fleetwarden.domain.signals.parser import SignalsDocument


def undefined_signals(fleet: Fleet, signals: SignalsDocument) -> Iterator[str]:
    """Yield a problem for each use of an undefined signal. `signals` includes the built-in definitions."""
    signals = with_line_signals(signals, fleet.services.values())
    known = {*MEASURED, *signals.definitions}
    for service in fleet.services.values():
        for block, name in _used_signals(service):
            where = f"{service.source}: {block} of {service.name}"
            if name not in known:
                yield f"{where}: the signal {name!r} is not defined{close(name, known)}"
            elif name in signals.definitions and signals.definition(service.name, name) is None:
                yield f"{where}: the signal {name!r} is defined only for other services"


def _used_signals(service: Service) -> Iterator[tuple[str, str]]:
    if service.scaling is not None and service.scaling.controller_mode == NATIVE:
        yield from (("scaling", target.signal) for target in service.scaling.signals)
    if service.watch is not None:
        yield from (("watch", check.signal) for check in service.watch.checks)
