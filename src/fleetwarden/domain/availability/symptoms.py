"""The evidence that a service does not serve although its replicas are ready: alerts and the port probe. Pure."""

from fleetwarden.domain.events.model import Severity
from fleetwarden.domain.identifiers import Micros, rfc3339
from fleetwarden.domain.records import Record
from fleetwarden.domain.sentences import clipped, listed, prose

SUMMARY_MAX = 160


class OpenAlert(Record):
    """An alert of severity `error` or `critical` that matches a service, and has not resolved."""

    event: int  # the event that opened the alert
    name: str
    severity: Severity
    summary: str = ""
    runbook_url: str = ""
    since: Micros
    heard_at: Micros  # when its sender last reported that it fires
    firing: bool = True  # otherwise it has not been heard of, and is evidence of neither a failure nor a recovery

    @property
    def state(self) -> str:
        """Return a clause such as "the alert HighErrorRate fires"."""
        if self.firing:
            return f"the alert {self.name} fires"
        return f"the alert {self.name} has not been heard of since {rfc3339(self.heard_at)}"

    def explained(self, clause: str) -> str:
        """Return a clause about this alert, followed by the alert's summary and runbook link."""
        if self.summary not in ("", self.name):
            clause = f"{clause}: {clipped(self.summary, SUMMARY_MAX)}"
        return prose(clause, self.runbook_url and f"Runbook: {self.runbook_url}")


class Symptoms(Record):
    """The signs that a service does not serve, apart from the state of its replicas."""

    alerts: tuple[OpenAlert, ...] = ()  # one for each alerting rule, the newest first
    unanswered: bool = False  # its release has failed the port probe, or a port has stopped answering

    @property
    def firing(self) -> list[OpenAlert]:
        return [each for each in self.alerts if each.firing]

    @property
    def summary(self) -> str:
        """Return a clause that names the symptoms, or "" if there are none."""
        names = [each.name for each in self.firing]
        clauses = ["it does not serve on its port"] if self.unanswered else []
        if len(names) > 1:
            clauses.append(f"the alerts {listed(names)} fire")
        elif names:
            clauses.append(self.firing[0].state)
        return ", and ".join(clauses)


NO_SYMPTOMS = Symptoms()
