"""Add the replicas' work in progress to observations, and measure it again just before a stop."""

from collections.abc import Mapping, Sequence

from msgspec.structs import replace

from fleetwarden.domain.actions import ActionRequest, Kind
from fleetwarden.domain.busy.readings import Readings, with_readings
from fleetwarden.domain.busy.waits import may_wait
from fleetwarden.domain.fleet import ObservedService, Service
from fleetwarden.ports.busy import BusyReader


class BusyMonitor:
    """Adds readings of work in progress to observations. Without a `reader`, it changes nothing."""

    def __init__(self, reader: BusyReader | None = None) -> None:
        self._reader = reader

    def applied(self, services: Sequence[Service], seen: Mapping[str, ObservedService]) -> dict[str, ObservedService]:
        """Return the observations that have readings. A slow reading delays this only briefly."""
        if self._reader is None:
            return {}
        candidates = [each for each in services if (each.busy or (each.scaling and each.spec)) and each.name in seen]
        found = self._reader.read(candidates, fresh=False) if candidates else {}
        return {name: with_readings(seen[name], readings) for name, readings in found.items()}

    def read_now(self, service: Service) -> Readings | None:
        return None if self._reader is None else self._reader.read([service], fresh=True).get(service.name)

    def completed(self, service: Service, observed: ObservedService) -> ObservedService:
        """Wait for the readings if none has arrived in time for the observation."""
        is_late = all(each.busy is None for each in observed.instances)
        readings = self.read_now(service) if is_late else None
        return observed if readings is None else with_readings(observed, readings)

    def before_action(self, request: ActionRequest, service: Service, observed: ObservedService) -> ObservedService:
        """Read again if the action waits for work or chooses among replicas. Without a reading, CPU decides that."""
        shrinks = request.kind == Kind.SCALE and 0 < request.params.get("replicas", 0) < observed.total
        if request.dry_run or not (shrinks or may_wait(request, service)):
            return observed
        if (readings := self.read_now(service)) is not None:
            return with_readings(observed, readings)
        has_choice = shrinks and all(each.removal_rank is None for each in observed.instances)
        if self._reader is None or not has_choice:
            return observed
        used = self._reader.cpu_percent(service)
        instances = tuple(replace(each, cpu_percent=used.get(each.id)) for each in observed.instances)
        return replace(observed, instances=instances)
