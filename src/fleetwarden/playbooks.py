"""Public API for custom alert playbooks and for escalating repeated failures.

A playbook is a list of `PlaybookStep`s, or a pure function that returns the next one.
"""

from fleetwarden.app.embedding.failures import escalate_repeated_failure
from fleetwarden.app.events.playbooks import PlaybookPlugin, register_playbook
from fleetwarden.domain.playbooks.model import End, Playbook, PlaybookStep, StepKind, When

__all__ = [
    "End",
    "Playbook",
    "PlaybookPlugin",
    "PlaybookStep",
    "StepKind",
    "When",
    "escalate_repeated_failure",
    "register_playbook",
]
