"""Validation of a request's reason, and per-user idempotency keys."""

from fleetwarden.domain.actions import ActionRequest
from fleetwarden.domain.errors import Misconfigured, OutboxConflict
from fleetwarden.domain.identifiers import digest

KEY_MAX = 200  # characters
REASON_MAX = 2000


def check_request_fields(reason: str, key: str | None) -> None:
    """Raises Misconfigured where the reason is missing or too long, or the key empty or too long."""
    if not reason.strip() or len(reason) > REASON_MAX:
        raise Misconfigured(f"a proposal needs a reason of 1 to {REASON_MAX} characters", hint="nothing was proposed")
    if key is not None and not 1 <= len(key) <= KEY_MAX:
        raise Misconfigured(f"an idempotency key must have 1 to {KEY_MAX} characters", hint="nothing was proposed")


def key_of(person: str, key: str) -> str:
    """Namespace an idempotency key by user, so that two users' keys cannot collide."""
    return digest(["proposal", person, key]).removeprefix("sha256:")


def other_body(before: ActionRequest) -> OutboxConflict:
    """Build the error for a key reused with a different request."""
    return OutboxConflict(
        f"this idempotency key was used for another request: {before.kind} {before.target}",
        hint="use a new key for a new request",
    )
