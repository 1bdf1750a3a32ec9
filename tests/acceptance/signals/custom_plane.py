"""A plane with a custom observer, actuator, signal provider and notifier, written against the public modules only.

The platform is the working directory: `NAME.count` holds a service's replica count, and `NAME.down` marks it as down.
"""

from pathlib import Path

from fleetwarden import cli
from fleetwarden.actuation import Outcome, set_fleet_actuator
from fleetwarden.notify import set_default_notifier
from fleetwarden.observation import ObservedService, ServiceStatus, set_fleet_observer
from fleetwarden.signals import Aggregation, Sample, SignalScope, set_scaling_signal_provider


def append(name, line):
    with Path(name).open("a") as file:
        print(line, file=file)


class Observer:
    name, substrates = "portal", frozenset({""})

    def observe(self, services, at):
        return {service.name: self.read(service.name, at) for service in services}

    def read(self, name, at):
        total, down = int(Path(f"{name}.count").read_text()), Path(f"{name}.down").exists()
        status, ready = (ServiceStatus.DOWN, 0) if down else (ServiceStatus.UP, total)
        return ObservedService(name=name, observed_at=at, source=self.name, status=status, ready=ready, total=total)


class Actuator:
    substrate, kinds = "", frozenset({"restart_service", "scale_service"})
    simulates, lateness_s, acknowledged_is_final = False, 0.0, True

    def deadline_s(self, request, service):
        return 30.0

    def refusal(self, request, service):
        return None

    def actuate(self, call):
        request = call.request
        append("calls", f"{request.kind} {request.target}")
        if request.kind == "scale_service":
            Path("next").write_text(str(request.params["replicas"]))
            Path("next").replace(f"{request.target}.count")
        else:
            Path(f"{request.target}.down").unlink()
        return Outcome(ok=True)


class Signals:
    name = "meter"

    def signal_values(self, pairs, at):
        fields = {"source": self.name, "unit": "items", "scope": SignalScope.SERVICE, "observed_at": at}
        return {
            pair: Sample(
                service=pair.service, signal=pair.signal, value=50, aggregation=Aggregation.FLEET_TOTAL, **fields
            )
            for pair in pairs
        }


class Notifier:
    name = "chat"

    def notify(self, notice):
        append("notifications", notice.summary)
        return True


if __name__ == "__main__":
    set_fleet_observer(Observer())
    set_fleet_actuator(Actuator())
    set_scaling_signal_provider(Signals())
    set_default_notifier(Notifier())
    cli.main()
