"""The signals that a service's own replicas supply."""

from collections.abc import Callable, Iterable

from msgspec.structs import replace

from fleetwarden.domain.fleet import Service
from fleetwarden.domain.signals.builtin import MEASURED, REPLICA_CPU
from fleetwarden.domain.signals.model import Definition, Scrape
from fleetwarden.domain.signals.parser import SignalsDocument
from fleetwarden.domain.signals.scrapes import metric_of, scraped


def with_line_signals(document: SignalsDocument, services: Iterable[Service]) -> SignalsDocument:
    """Add a definition for each undefined signal of an `autoscale` line.

    The signal is scraped from the replicas' metric of that name.
    """
    lines = (each.scaling for each in services if each.scaling is not None and each.scaling.written_as)
    names = {target.signal for block in lines for target in block.signals} - {*document.definitions, *MEASURED}
    own = {name: scraped(name, Scrape(choices=((metric,),))) for name in names if (metric := metric_of(name))}
    return replace(document, definitions={**own, **document.definitions}) if own else document


def could_not_wake(service: Service, declared: Callable[[str, str], Definition | None]) -> bool:
    """Whether it may scale to zero, although only its replicas report its load."""
    if service.scaling is None or service.scaling.min or not service.scaling.max:
        return False
    definitions = (declared(service.name, target.signal) for target in service.scaling.signals)
    return all(each is not None and (each.scrape is not None or each.name == REPLICA_CPU) for each in definitions)
