"""Idempotent client steps: what operators, monitoring and external systems send to the plane.

A client that got no response because the plane died retries with the same key.
"""

import json
from pathlib import Path
from typing import Any

import msgspec

from fleetwarden.app.auth.identity import Caller, Role
from fleetwarden.app.bootstrap import Plane
from fleetwarden.app.events.operations import Delivery
from fleetwarden.domain.errors import Conflict
from fleetwarden.domain.lifecycles import ApprovalState
from fleetwarden.domain.signals.attestation import SentSample
from fleetwarden.domain.signals.model import Aggregation, SignalKind

__all__ = ["PERSON", "People"]

PERSON = Caller(person="alice", token="of a test", roles=(Role.ADMIN.value,))
PIPELINE = Caller(person="pipeline", token="of another test", roles=(Role.OPERATOR.value,))
OUTSIDE = "merge_promotion"


class People:
    """The client steps of a plan. External systems append a line to the file `deeds` for each real action."""

    plane: Plane
    folder: Path

    def do_ask(self, kind: str, target: str, **params: Any) -> None:
        """An operator proposes a built-in action."""
        key = f"{kind} {target}"
        self.plane.proposing.propose(PERSON, kind=kind, target=target, params=params, reason="go on", key=key)

    def do_take_over(self) -> None:
        """An operator responds to an escalation by proposing the action, which the plane executes at once."""
        for approval in self.plane.store.read(lambda tx: tx.approvals.in_state(ApprovalState.PENDING)):
            self.plane.approving.answer(PERSON, approval.id, decision="denied", reason="I do it myself")
            request = approval.request
            self.do_ask(request.kind, request.target, **request.params)

    def do_alert(self, service: str, starts_at: str, status: str = "down") -> None:
        """Monitoring reports a service as down or as up again, and retries until it is acknowledged."""
        body = {
            "service": service,
            "status": status,
            "severity": "critical",
            "summary": "it does not answer",
            "fingerprint": f"{service} is down",
            "starts_at": starts_at,
        }
        self.plane.events.take(PERSON, Delivery(body=json.dumps(body).encode(), name="generic"))

    def do_load(self, service: str, value: float) -> None:
        """Set the service's load, which is pushed again whenever time passes."""
        (self.folder / "load").write_text(json.dumps([service, value]), encoding="utf-8")
        self.report_load()

    def report_load(self) -> None:
        """Push a fresh sample for each service that has a load."""
        file = self.folder / "load"
        if not file.exists():
            return
        service, value = json.loads(file.read_text(encoding="utf-8"))
        sample = SentSample(
            source=f"{service}-1",
            service=service,
            kind=SignalKind.QUEUE,
            value=value,
            aggregation=Aggregation.FLEET_TOTAL,
            unit="messages",
            sampled_at=self.plane.store.read(lambda tx: tx.now()),
        )
        rejected = self.plane.signals.push(PERSON, [sample])
        assert not rejected, [msgspec.to_builtins(item) for item in rejected]

    # --- an external action, from proposal to result

    def do_outside_ask(self, target: str) -> None:
        self._outside(target)

    def do_outside_claim(self, target: str) -> None:
        """Claim the action. An existing claim in our own name means that the response was lost."""
        action = self._outside(target)
        if action["state"] == "authorised":
            self.plane.components.external.claim(PIPELINE, action["action_id"])

    def do_outside_deed(self, target: str) -> None:
        """Act, but only under a claim that is ours."""
        action = self.plane.components.external.show(PIPELINE, self._outside(target)["action_id"])
        assert (action["state"], action["claimed_by"]) == ("running", PIPELINE.person), action
        with (self.folder / "deeds").open("a", encoding="utf-8") as deeds:
            deeds.write(f"{OUTSIDE} {target}\n")

    def do_outside_result(self, target: str) -> None:
        """Report the result. A conflict means that it was already reported."""
        action = self._outside(target)
        try:
            self.plane.components.external.report(PIPELINE, action["action_id"], ok=True, detail="merged")
        except Conflict as error:
            if error.code != "already_reported":
                raise

    def _outside(self, target: str) -> dict[str, Any]:
        action: dict[str, Any] = self.plane.components.external.propose(
            PIPELINE, kind=OUTSIDE, target=target, params={}, reason="tests are green", key=target
        )
        return action
