"""Webhook gates for rollouts run by another controller.

`name`, `namespace` and `checksum` identify one canary revision, and an authorisation covers only that revision. Other
fields are recorded as evidence. A token in the payload is used for authentication and never stored.
"""

from collections.abc import Mapping

from fleetwarden.app.actions.external import request_of
from fleetwarden.app.auth.identity import Caller, Role, require_somewhere
from fleetwarden.app.context import ComponentContext
from fleetwarden.controllers.external.claims import ClaimService
from fleetwarden.controllers.external.rollout_gate import RolloutGate
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.identifiers import SECOND, JsonValue
from fleetwarden.domain.secrets.redaction import MASK, redact
from fleetwarden.domain.secrets.values import names_secret

KIND = "canary_rollout"
TOKEN, KIND_KEY, TARGET_KEY = "token", "kind", "target"
METADATA_MAX = 32
VALUE_MAX = 512


class Hook:
    """A gate webhook payload. `metadata` may hold `kind`, `target` and, if headers cannot be set, `token`."""

    def __init__(
        self, *, name: str, namespace: str = "", phase: str = "", checksum: str = "", metadata: Mapping[str, str] = {}
    ) -> None:
        self.name, self.namespace, self.phase, self.checksum = name, namespace, phase, checksum
        self.metadata = dict(metadata)


def token_of(metadata: Mapping[str, str]) -> str:
    """Return the token in a webhook's metadata, or ""."""
    return metadata.get(TOKEN, "").strip()


class RolloutGates:
    """The gates of one plane."""

    def __init__(self, parts: ComponentContext, claims: ClaimService) -> None:
        self._parts = parts
        settings = parts.settings
        self._gate = RolloutGate(
            parts.store,
            parts.configuration,
            parts.gate,
            claims,
            pass_us=int(settings.fleet_gate_pass_s * SECOND),
            rejected_us=int(settings.fleet_rejected_hold_s * SECOND),
        )

    def ask(self, caller: Caller, hook: Hook) -> dict[str, JsonValue]:
        """Evaluate the gate. Returns `{go, reason, kind, target, decision, decision_id, approval_id}`.

        Raises Forbidden, Misconfigured (invalid kind or target) or StoreUnavailable, all of which halt the rollout.
        """
        require_somewhere(caller, Role.OPERATOR)
        if len(hook.metadata) > METADATA_MAX:
            raise Misconfigured(f"{len(hook.metadata)} fields of metadata", hint=f"at most {METADATA_MAX}")
        kind, target = hook.metadata.get(KIND_KEY) or KIND, hook.metadata.get(TARGET_KEY) or hook.name
        request = request_of(
            self._parts,
            caller,
            kind=kind,
            target=target,
            params={"canary": hook.name, "namespace": hook.namespace, "checksum": hook.checksum},
            reason=f"gate of canary {hook.namespace}/{hook.name}, revision {hook.checksum or 'unknown'}"[:500],
            key=f"gate.{self._parts.ids.new()}",
            facts=_redacted_hook_facts(hook),
        )
        result = self._gate.ask(request)
        return {
            "go": result.go,
            "reason": result.reason,
            "kind": kind,
            "target": target,
            "decision": None if result.decision is None else result.decision.verdict.value,
            "decision_id": None if result.decision is None else result.decision.id,
            "approval_id": None if result.approval is None else result.approval.id,
        }


def _redacted_hook_facts(hook: Hook) -> dict[str, JsonValue]:
    metadata = {
        redact(name)[:64]: MASK if names_secret(name) else redact(value)[:VALUE_MAX]
        for name, value in hook.metadata.items()
        if name not in (TOKEN, KIND_KEY, TARGET_KEY)
    }
    return {"phase": redact(hook.phase)[:64], "metadata": metadata}
