"""Immutable records for each stage of an action.

The chain is request → decision → (approval) → outbox record → execution. A request's digest covers exactly what is
being authorised: kind, target, immutable identity and actuator parameters. Evidence (counts, times, signal values) is
excluded, so a newer observation does not make it a different request. Records contain no decision logic.
"""

from collections.abc import Mapping
from enum import StrEnum

from msgspec.structs import replace

from fleetwarden.domain.identifiers import JsonValue, Micros, digest, show_id
from fleetwarden.domain.lifecycles import ApprovalState, OutboxState
from fleetwarden.domain.reasons import Reason
from fleetwarden.domain.records import Record
from fleetwarden.domain.rollout_state import Rollout


class Kind(StrEnum):
    """Built-in action kinds. External requesters may use their own names."""

    RESTART = "restart_service"
    SCALE = "scale_service"
    STOP = "stop_service"
    START = "start_service"
    DEPLOY = "deploy_service"
    ROLLBACK = "rollback_service"
    DIAGNOSE = "diagnose"
    NOTIFY = "notify"
    NOOP = "noop"
    INVESTIGATE = "investigate_resource_pressure"
    FAILURE_GAP = "failure_gap"


ACTUATED_KINDS = frozenset({Kind.RESTART, Kind.SCALE, Kind.STOP, Kind.START, Kind.DEPLOY, Kind.ROLLBACK})
OBSERVING_KINDS = frozenset({Kind.DIAGNOSE, Kind.NOTIFY, Kind.NOOP})  # change nothing
KNOWN_KINDS = frozenset(Kind)
_SCALE_REASONS = frozenset({"from_replicas", "direction", "signal", "value", "target"})  # params that only explain
APPLICATION = "application"  # in a request's evidence: see `domain.releases.applications`
BY_APPROVER = "by_approver"  # in the evidence of a person's deploy of an update: that person has the role to approve it
FOR_S = "for_s"  # in the params of a person's scale: how long its override lasts
IMPACT = "impact"  # in a request's evidence: see `domain.reconciliation.impact`
REMEDY = "remedy"  # in a request's evidence: see `domain.playbooks.remedies`
PROPOSALS = frozenset({Kind.INVESTIGATE, Kind.FAILURE_GAP})  # manual tasks: a grant means that someone took it on


class Source(StrEnum):
    """Request sources. Most are built-in controllers; the structural check limits each to certain kinds."""

    RECONCILER = "reconciler"
    AUTOSCALER = "autoscaler"
    PLAYBOOK = "playbook"
    DEPLOY_WATCH = "deploy_watch"
    FOLLOW = "follow"
    OPERATOR = "operator"
    API = "api"


class Tier(StrEnum):
    """Autonomy levels of a rule, most permissive first."""

    AUTO = "auto"
    AUTO_NOTIFY = "auto_notify"
    APPROVAL_REQUIRED = "approval_required"
    FORBIDDEN = "forbidden"


class Verdict(StrEnum):
    """The result of a policy evaluation."""

    ALLOW = "allow"
    ALLOW_NOTIFY = "allow_notify"
    QUEUE_APPROVAL = "queue_approval"
    DENY = "deny"


class ExecutionState(StrEnum):
    """The state recorded in an execution row of the ledger."""

    EXECUTED = "executed"
    SIMULATED = "simulated"
    FAILED = "failed"
    RECOVERY_PENDING = "recovery_pending"


class Evidence(Record, gc=False):
    """The observation behind a request. `observed_at` is the store's time before the read began."""

    observed_at: Micros | None = None
    reason: str = ""
    facts: Mapping[str, JsonValue] = {}


class Revision(Record, gc=False):
    """The version that a replica starts from, with its definition's digest if the substrate has one."""

    version: str = ""
    definition: str = ""

    def matches(self, other: Revision) -> bool:
        """Whether they are the same, as far as both definitions are known. A partly known one is a prefix."""
        mine, theirs = self.definition, other.definition
        return self.version == other.version and (mine.startswith(theirs) or theirs.startswith(mine))


class ActionRequest(Record, gc=False):
    """A request to change one target.

    `key` is the idempotency key. `params` contains what the actuator reads. `identity` pins the exact target
    (host, uid) and is set by the deployment, never by the caller. `revision` is what the actuator must run. It is
    named from the evidence whenever policy is evaluated, for the last time at commit 1.
    """

    kind: str
    target: str
    params: Mapping[str, JsonValue] = {}
    source: str
    requested_by: str
    reason: str = ""
    key: str
    group: str = ""
    substrate: str = ""
    direction: str = ""  # "", "up" or "down": which way a count would move
    identity: Mapping[str, JsonValue] = {}
    dry_run: bool = False
    evidence: Evidence = Evidence()
    holds: bool = False  # an operator request that becomes desired state once executed
    break_glass: bool = False  # administrators only: passes freezes, windows and rate limits above 0
    revision: Revision | None = None
    irreversible: bool = False  # a start or rollout of a version that is marked so
    token: str = ""  # the name of the credential of its caller, or of the author whose command has set it off
    teams: tuple[str, ...] = ()  # of that person, when they made the request or gave the command
    aliases: tuple[str, ...] = ()  # the logins that are linked to that person
    run: Mapping[str, str] = {}  # of a CI job's request: the claims of its token that identify the run

    @property
    def asked_by(self) -> str:
        """The requester's display name: a user name or a controller's source."""
        return self.requested_by if self.is_manual else self.source

    @property
    def is_manual(self) -> bool:
        """Whether an operator or an API client made the request, and no controller."""
        return self.source in (Source.OPERATOR, Source.API)

    @property
    def is_remedy(self) -> bool:
        """Whether a playbook requests it because an alert fires, even if the service looks healthy."""
        return self.source == Source.PLAYBOOK and REMEDY in self.evidence.facts

    @property
    def application(self) -> JsonValue:
        """The release of several services that this request is part of, or None.

        For a manual request, that release is an update or a restore.
        """
        by_person = self.source == Source.OPERATOR and self.kind in (Kind.DEPLOY, Kind.ROLLBACK)
        restores = self.kind == Kind.ROLLBACK and "snapshot" in self.params
        own = self.source in (Source.FOLLOW, Source.DEPLOY_WATCH) or by_person or restores or self.is_remedy
        return self.evidence.facts.get(APPLICATION) if own else None

    @property
    def lasting_effect(self) -> str:
        """The lasting effect of the action, or "" if its kind and parameters already show that effect."""
        impact = self.evidence.facts.get(IMPACT)
        return str(impact.get("lasts", "")) if isinstance(impact, Mapping) else ""

    def with_fact(self, name: str, value: JsonValue) -> ActionRequest:
        """Return a copy whose evidence also has this fact."""
        return replace(self, evidence=replace(self.evidence, facts={**self.evidence.facts, name: value}))

    def digest(self) -> str:
        """Return the digest that approvals are bound to: kind, target, identity, params and members.

        The members are those of the request's application, if it has one.
        """
        params = self.params
        if self.application:
            params = {
                **params,
                APPLICATION: {each["name"]: each.get("version") for each in self.application["members"]},
            }
        if self.source == Source.AUTOSCALER:  # a newer sample must not void an approval
            params = {name: value for name, value in params.items() if name not in _SCALE_REASONS}
        return digest([self.kind, self.target, self.identity, params])


class ActionDecision(Record, gc=False):
    """A verdict recorded in the ledger. `numbers` holds the deciding figures (budget uses, limits, times)."""

    seq: int
    at: Micros
    request: ActionRequest
    request_digest: str
    verdict: Verdict
    code: str  # which check decided: structure, freeze, tier, rate, storm, min_healthy, blast, window, ok, error, grant
    reason: str
    rule: str  # the rule in words, e.g. "restart_service web-* auto"; "defaults" where none matched
    rule_source: str  # file:line, override:<id>, shipped default
    policy_digest: str
    numbers: Mapping[str, JsonValue] = {}
    waives: tuple[str, ...] = ()
    approval_seq: int | None = None
    action_seq: int | None = None

    @property
    def id(self) -> str:
        return show_id("D", self.seq)


class Vote(Record):
    """One person's vote on an approval."""

    by: str
    decision: str  # approved | denied
    reason: str = ""
    at: Micros
    teams: tuple[str, ...] = ()  # of the voter, when it was cast


class Needed(Record):
    """An approval's quorum. Empty `teams` allows anyone with the role; `nobody` means that no one can approve.

    `also` are further quorums that must each be met. A vote counts towards every one that accepts its teams.
    """

    count: int = 1
    teams: tuple[str, ...] = ()
    nobody: bool = False
    also: tuple[Needed, ...] = ()

    @property
    def parts(self) -> tuple[Needed, ...]:
        return (Needed(count=self.count, teams=self.teams, nobody=self.nobody), *self.also)


class ActionApproval(Record):
    """An approval request, bound to one request digest. `votes` leaves out those that were withdrawn."""

    seq: int
    status: ApprovalState
    request: ActionRequest
    digest: str
    decision_seq: int
    reason: str
    waives: tuple[str, ...]
    created_at: Micros
    expires_at: Micros
    needed: Needed = Needed()
    votes: tuple[Vote, ...] = ()
    note: str = ""  # why it ended, if it has
    ended_at: Micros | None = None
    superseded_by: int | None = None
    warned_at: Micros | None = None  # when the expiry warning was sent
    vote_tokens: tuple[str, ...] = ()  # the name of the token behind each of `votes`, or "" if unknown

    @property
    def id(self) -> str:
        return show_id("A", self.seq)

    @property
    def job_id(self) -> str:
        return f"action_approval:{self.seq}"


class LeaseFence(Record, gc=False):
    """A lease's fencing token. Tokens only increase, and writes with an older one are refused."""

    cadence: str
    shard: str
    holder: str
    token: int


class Outcome(Record):
    """An actuator's result: exactly one of success, refusal (`ok` false) or `unknown_outcome`.

    `notes` continue the `detail`, and become a part of it when the outcome is stored. `output` quotes a program.
    """

    ok: bool
    dry_run: bool = False
    detail: str = ""
    code: str = ""  # machine-readable, at most 64 characters; empty when ok
    unknown_outcome: bool = False
    evidence: Mapping[str, JsonValue] = {}
    notes: tuple[Reason, ...] = ()
    output: str = ""

    def __post_init__(self) -> None:
        if self.ok and self.unknown_outcome:
            raise ValueError("an outcome is known or unknown, not both")
        if len(self.code) > 64:
            raise ValueError(f"outcome code {self.code[:64]!r}… is longer than 64 characters")


class OutboxRecord(Record):
    """The outbox row for an action's side effect. Its state alone decides whether the actuator may be called.

    A `rollout` stays running through all its steps. Between them it is `idle`, and another record of its target may be
    open. Its `fence` and `horizon_at` are those of its latest step.
    """

    seq: int
    key: str
    state: OutboxState
    request: ActionRequest
    request_digest: str
    decision_seq: int
    approval_seq: int | None
    policy_digest: str
    host: str = ""
    prepared_at: Micros
    expires_at: Micros  # past this a prepared record is abandoned
    fence: LeaseFence | None = None  # written by commit 1
    started_at: Micros | None = None  # commit 1, by the store's clock
    horizon_at: Micros | None = None  # after this the effect can no longer land (PRO)
    final_if_acknowledged: bool = True  # an acknowledged call cannot be delivered again
    negatives_by_person: bool = False  # the adapter knows no lateness bound
    finished_at: Micros | None = None
    outcome: Outcome | None = None
    settled_by: str = ""  # "", "evidence" or the person who settled it
    note: str = ""
    rollout: Rollout | None = None
    idle: bool = False

    @property
    def id(self) -> str:
        return show_id("X", self.seq)


class ActionExecution(Record):
    """A ledger row: evidence derived from an outbox record.  One row per (action, state)."""

    seq: int
    action_seq: int
    decision_seq: int
    at: Micros  # of the outcome, the evidence or the settlement, never of the call's start
    kind: str
    target: str
    source: str
    state: ExecutionState
    ok: bool
    dry_run: bool
    code: str = ""
    detail: str = ""
    started_at: Micros | None = None
    finished_at: Micros | None = None
    evidence: Mapping[str, JsonValue] = {}

    @property
    def id(self) -> str:
        return show_id("X", self.action_seq)


def stands_for_intent(request: ActionRequest) -> bool:
    """Whether this request is backed by a scale intent."""
    source = request.source
    return source == Source.AUTOSCALER or (source == Source.DEPLOY_WATCH and request.kind == Kind.SCALE)
