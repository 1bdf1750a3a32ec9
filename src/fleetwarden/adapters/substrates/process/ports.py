"""The port of a new process. Replica N has the first port plus N, until a start-first rollout moves it."""

from itertools import count

from fleetwarden.adapters.substrates.process.inventory import Inventory
from fleetwarden.domain.fleet import Service


def port_for(service: Service, inventory: Inventory, index: int, *, spare: bool = False) -> int | None:
    """Choose the port of a slot's new process.

    That is the slot's present or usual port, unless another process of the service has it: then the lowest port that
    the service does not use.
    """
    assert service.process is not None
    first, moves = service.process.port, service.rollout.spare
    if first is None:
        return None
    own, held = [], set()
    for slot in (*inventory.counted, *inventory.leaving):
        for record in (each.record for each in (slot, slot.spare) if each is not None and each.record is not None):
            same_range = record.launched is not None and record.launched.port == first
            if slot.index == index and not spare:
                own += [record.port] if same_range and moves else []
            elif (same_range or moves) and (slot.index != index or record is slot.record):
                held.add(record.port)
    wanted = (*own, *(() if spare else (first + index,)))
    return next((port for port in wanted if port not in held), None) or next(p for p in count(first) if p not in held)
