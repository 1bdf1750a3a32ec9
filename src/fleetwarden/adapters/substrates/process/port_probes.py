"""Probe the declared port of local processes: to compare a release with its predecessor, and to find a hung server."""

from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path

import psutil
from msgspec.structs import replace

from fleetwarden.adapters.substrates.health import port_requests
from fleetwarden.adapters.substrates.health.port_polls import Poll, PortPolls, Routes, is_probed
from fleetwarden.adapters.substrates.process import revisions
from fleetwarden.adapters.substrates.process.inventory import Inventory
from fleetwarden.adapters.substrates.process.slots import SlotFiles
from fleetwarden.domain.actions import Revision
from fleetwarden.domain.errors import FleetError
from fleetwarden.domain.fleet import HealthKind, InstanceStatus, Listening, ObservedInstance, ObservedService, Service
from fleetwarden.domain.watches.serving import regression


class PortProbes:
    """A replica with a health check is asked only after its start, and at the end of its watch."""

    def __init__(self, files: SlotFiles, on_change: Callable[[str], None]) -> None:
        self._files = files
        self._polls = PortPolls(on_change)
        self._compared: dict[str, list[Poll]] = {}  # by service, once one of its revisions has answered

    def close(self) -> None:
        self._polls.close()

    def ask(self, service: Service) -> bool:
        """See `PortProber`."""
        pending = [poll for poll in self._compared.get(service.name, ()) if self._polls.refresh(poll)]
        return bool(pending)

    def applied(self, service: Service, inventory: Inventory, observed: ObservedService) -> ObservedService:
        """Return the observation with the answers so far, and keep polling its replicas."""
        polls = [self._get_or_start_poll(service, inventory, each) for each in observed.instances]
        listened = {
            each.revision: Listening(revision=each.revision, ports=each.ports)
            for each in inventory.revisions.stored
            if each.ports
        }
        self._compared[service.name] = [each for each in polls if each is not None and listened]
        instances, stored = [], {each.revision for each in inventory.revisions.stored}
        for instance, poll in zip(observed.instances, polls, strict=True):
            instances.append(instance if poll is None else replace(instance, ports=poll.ports, unanswered=poll.problem))
            revision = Revision(version=instance.version, definition=instance.definition)
            if (
                poll is not None
                and poll.ports
                and revision in stored
                and _is_better(poll.ports, listened.get(revision))
            ):
                with suppress(FleetError):  # the next observation tries again
                    revisions.remember_ports(self._files, service.name, revision, poll.ports)
        return replace(
            observed, instances=tuple(instances), listened=tuple(listened.values()) if is_probed(service) else ()
        )

    def _get_or_start_poll(self, service: Service, inventory: Inventory, instance: ObservedInstance) -> Poll | None:
        replica = f"{service.name}/{instance.id}"
        if not (is_probed(service) and instance.status is InstanceStatus.UP and instance.pid and instance.port):
            self._polls.end(replica)
            return None
        if (poll := self._polls.of(replica, instance.identity)) is None:
            check = revisions.health_of(
                service, inventory, Revision(version=instance.version, definition=instance.definition)
            )
            locate = partial(route_to, instance.pid, instance.port)
            poll = Poll(
                service=service.name, run=instance.identity, locate=locate, repeats=check.kind is HealthKind.ALIVE
            )
            self._polls.begin(replica, poll)
        return poll


def _is_better(ports: Mapping[int, int], known: Listening | None) -> bool:
    """Whether these probe results should replace the best known results of the revision.

    Replicas have different ports, so only the statuses are compared.
    """
    return known is None or (
        set(ports.values()) != set(known.ports.values()) and not regression(known, ports) and any(ports.values())
    )


def route_to(pid: int, port: int) -> Routes | None:
    """Return the route to the port if the process or a descendant listens on it, and None if another program does."""
    listeners = {
        f"socket:[{inode}]": address
        for address, own, inode, _ in port_requests.sockets_in(port_requests.LISTEN)
        if own == port
    }
    if not listeners:
        return {}
    for process in _family(pid):
        with suppress(OSError):
            if owned := listeners.keys() & set(_open_files(process)):
                program = Path(f"/proc/{process}/comm").read_text(errors="replace")
                address = port_requests.reached_at(min(listeners[each] for each in owned))
                return {port: (address, port) if port_requests.may_speak_http(port, program) else None}
    return None


def _open_files(pid: int) -> Iterator[str]:
    for descriptor in Path(f"/proc/{pid}/fd").iterdir():
        with suppress(FileNotFoundError):
            yield str(descriptor.readlink())


def _family(pid: int) -> Iterator[int]:
    """Yield the process and then its descendants, which are listed only if they are needed."""
    yield pid
    with suppress(psutil.Error):
        yield from (child.pid for child in psutil.Process(pid).children(recursive=True))
