"""The things that the plane can ask a person to do, and the one table of their commands.

A block, an incident, an update or a stalled rollout names a `Verb`. Only this module makes the command from it, and
the console chooses its button by the verb.
"""

from collections.abc import Mapping
from enum import StrEnum, auto


class Verb(StrEnum):
    """The action of a next step. The values appear in the API."""

    # To look
    STATUS = auto()
    EXPLAIN = auto()
    LOGS = auto()
    DOCTOR = auto()
    VALIDATE = auto()
    EXPLAIN_POLICY = auto()
    LIST_APPROVALS = auto()
    LIST_UPDATES = auto()
    LIST_SNAPSHOTS = auto()
    LIST_WORK = auto()
    CHECK_SIGNALS = auto()
    SHOW_ROLLOUT = auto()
    SHOW_EXECUTION = auto()
    # To change a service
    REQUEST = auto()
    BREAK_GLASS = auto()
    GRANT = auto()
    GRANT_ALL = auto()  # every approval that an incident's services wait for
    ROLL_BACK = auto()
    ROLL_BACK_WITH_DATA = auto()
    PROMOTE = auto()
    ABORT = auto()
    ABORT_ROLLBACK = auto()
    ACCEPT = auto()
    RESTART = auto()
    REASSERT = auto()
    HAND_OVER = auto()
    HAND_OVER_TO = auto()
    ADOPT = auto()
    START_AS_BEFORE = auto()
    PIN_COUNT = auto()
    SCALE = auto()
    DEPLOY = auto()
    ROLL_BACK_TO = auto()
    # To let an update go on
    CHECK_UPDATES = auto()
    DEPLOY_UPDATE = auto()
    FORCE_UPDATE = auto()
    RESUME_UPDATES = auto()
    ACCEPT_UNPROTECTED = auto()
    # To end what blocks the plane
    LIFT_FREEZE = auto()
    LIFT_ONE_FREEZE = auto()
    REMOVE_FREEZE_FILE = auto()
    RELEASE_STORE = auto()
    CLEAR_BREAKER = auto()
    CLEAR_QUARANTINE = auto()
    CLEAR_OVERRIDE = auto()
    DISMISS_ALERTS = auto()
    SETTLE = auto()


APPROVALS = frozenset({Verb.GRANT, Verb.GRANT_ALL})
ROLLBACKS = frozenset({Verb.ROLL_BACK, Verb.ROLL_BACK_WITH_DATA, Verb.ABORT})
PROPOSALS = ROLLBACKS | {Verb.REQUEST, Verb.BREAK_GLASS}  # the steps that policy may deny
_UNBLOCKING = {Verb.LIFT_FREEZE, Verb.CLEAR_BREAKER, Verb.CLEAR_QUARANTINE, Verb.SETTLE, Verb.REASSERT}
DECISIONS = APPROVALS | PROPOSALS | _UNBLOCKING  # an incident waits for these steps; any other is only advice

_COMMANDS: Mapping[Verb, str] = {
    Verb.STATUS: "fleetwarden status",
    Verb.EXPLAIN: "fleetwarden explain {service}",
    Verb.LOGS: "fleetwarden logs {service}",
    Verb.DOCTOR: "fleetwarden doctor",
    Verb.VALIDATE: "fleetwarden validate",
    Verb.EXPLAIN_POLICY: "fleetwarden policy explain {kind} {service}",
    Verb.LIST_APPROVALS: "fleetwarden approvals list",
    Verb.LIST_UPDATES: "fleetwarden updates",
    Verb.LIST_SNAPSHOTS: "fleetwarden snapshots list {service}",
    Verb.LIST_WORK: "fleetwarden work list",
    Verb.CHECK_SIGNALS: "fleetwarden signals check",
    Verb.SHOW_ROLLOUT: "fleetwarden rollout status {service}",
    Verb.SHOW_EXECUTION: "fleetwarden executions show {ref}",
    Verb.REQUEST: "fleetwarden action propose {kind} {service}{replica} --reason …",
    Verb.BREAK_GLASS: "fleetwarden action propose {kind} {service}{replica} --break-glass --reason …",
    Verb.GRANT: "fleetwarden approvals grant {ref}",
    Verb.GRANT_ALL: "fleetwarden approvals list",
    Verb.ROLL_BACK: "fleetwarden rollback {service} --reason …",
    Verb.ROLL_BACK_WITH_DATA: "fleetwarden rollback {service} --with-data --reason …",
    Verb.PROMOTE: "fleetwarden rollout promote {service}",
    Verb.ABORT: "fleetwarden rollout abort {service}",
    Verb.ABORT_ROLLBACK: "fleetwarden rollout abort {service}",
    Verb.ACCEPT: "fleetwarden rollout accept {service}",
    Verb.RESTART: "fleetwarden restart {service}",
    Verb.REASSERT: "fleetwarden reassert {service}",
    Verb.HAND_OVER: "fleetwarden handover {service} --to native",
    Verb.HAND_OVER_TO: "fleetwarden handover {service} --to {ref}",
    Verb.ADOPT: "fleetwarden adopt {service}",
    Verb.START_AS_BEFORE: "fleetwarden start {service} --as-before",
    Verb.PIN_COUNT: "fleetwarden override set {service} --replicas {ref}",
    Verb.SCALE: "fleetwarden scale {service} {ref}",
    Verb.DEPLOY: "fleetwarden deploy {service} {ref} --reason …",
    Verb.ROLL_BACK_TO: "fleetwarden rollback {service} {ref} --reason …",
    Verb.CHECK_UPDATES: "fleetwarden updates check",
    Verb.DEPLOY_UPDATE: "fleetwarden updates deploy {service}",
    Verb.FORCE_UPDATE: "fleetwarden updates deploy {service} --break-glass --reason …",
    Verb.RESUME_UPDATES: "fleetwarden updates resume {service}",
    Verb.ACCEPT_UNPROTECTED: "fleetwarden snapshots accept {service}",
    Verb.LIFT_FREEZE: "{ref}",  # one LIFT_ONE_FREEZE for each freeze in the way
    Verb.LIFT_ONE_FREEZE: "fleetwarden freeze off {ref}",
    Verb.REMOVE_FREEZE_FILE: "remove the FREEZE file",
    Verb.RELEASE_STORE: "fleetwarden db release --reason …",
    Verb.CLEAR_BREAKER: "fleetwarden storm clear --reason …",
    Verb.CLEAR_QUARANTINE: "fleetwarden quarantine clear {service} --reason …",
    Verb.CLEAR_OVERRIDE: "fleetwarden override clear {service}",
    Verb.DISMISS_ALERTS: "fleetwarden events dismiss {service} --reason …",
    Verb.SETTLE: "fleetwarden recover settle {ref} --as … --reason …",
}


def command_of(verb: Verb, service: str = "", *, kind: str = "", ref: str = "", replica: str = "") -> str:
    """Return the command of a step. `kind` is that of an action, and `ref` is a record's id or another argument."""
    parameter = f" --param replica={replica}" if replica else ""
    return _COMMANDS[verb].format(service=service, kind=kind, ref=ref, replica=parameter).rstrip()
