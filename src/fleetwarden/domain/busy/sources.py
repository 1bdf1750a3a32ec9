"""Where a service's reading of its work in progress comes from. Pure."""

from collections.abc import Callable

from fleetwarden.domain.fleet import Service
from fleetwarden.domain.records import Record
from fleetwarden.domain.signals.builtin import MEASURED
from fleetwarden.domain.signals.busy_block import JsonValueAt
from fleetwarden.domain.signals.model import Definition, Scrape


class BusySource(Record):
    """One form of a reading. `redis` names the source in signals.yml that has RQ's records."""

    name: str
    scrape: Scrape | None = None
    document: JsonValueAt | None = None
    command: tuple[str, ...] = ()
    redis: str = ""


def source_of(service: Service, declared: Callable[[str, str], Definition | None]) -> BusySource | None:
    """Return the source that measures the service's work in progress, or None.

    A scaling signal serves only if it is known to be zero on an idle replica, which most gauges need not be.
    """
    if (block := service.busy) is not None:
        own = BusySource(name="busy", scrape=block.scrape, document=block.document, command=block.command)
        return None if block.is_off else own
    requests = MEASURED["requests"].scrape
    assert requests is not None
    for target in () if service.scaling is None else service.scaling.signals:
        if (definition := declared(service.name, target.signal)) is None:
            continue
        if definition.scrape is not None and definition.scrape.choices == requests.choices:
            return BusySource(name="requests", scrape=definition.scrape)
        if definition.lookup is not None and definition.lookup.form == "rq":
            return BusySource(name="rq", redis=definition.source)
    return None
