"""Public types of the action outbox, which durably records each action before its side effect.

`ActionOutboxStore` is the outbox part of a store. A store that cannot update it transactionally is refused.
"""

from fleetwarden.domain.actions import OutboxRecord, Outcome
from fleetwarden.domain.lifecycles import OutboxState
from fleetwarden.ports.stores import Outbox as ActionOutboxStore

__all__ = ["ActionOutboxStore", "OutboxRecord", "OutboxState", "Outcome"]
