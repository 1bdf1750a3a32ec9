"""Response types of the core routes."""

from typing import Any, Literal, NotRequired, TypedDict

from fleetwarden.app.responses.autoscaling import Evaluation, Intent
from fleetwarden.app.responses.concerns import Concern
from fleetwarden.app.responses.fields import Block, Json, Time
from fleetwarden.app.responses.overrides import ForeignChange, ServiceOverride
from fleetwarden.domain.actions import ExecutionState, Tier, Verdict
from fleetwarden.domain.availability.judgement import Availability
from fleetwarden.domain.events.model import Severity
from fleetwarden.domain.fleet import DesiredState, InstanceStatus, Mode, Presence, ServiceStatus
from fleetwarden.domain.health import HealthStatus
from fleetwarden.domain.lifecycles import ApprovalState, OutboxState, WorkState
from fleetwarden.domain.policy.external import ExternalState

VoteDecision = Literal["approved", "denied"]
VoteOutcome = Literal["granted", "rejected", "noted"]
FreezeScope = Literal["all", "group", "kind", "service"]


class PageOf[T](TypedDict):
    """One page of a list, newest first.  `next` is the cursor of the page after, or null."""

    items: list[T]
    next: int | None


class KeptText(TypedDict):
    """A configuration snapshot. `at` is when it first became active."""

    digest: str
    kind: Literal["policy", "registry"]
    name: str
    body: str
    at: Time


class LedgerPage(TypedDict):
    """Items of the ledger's export, each with its `type`.  `next` is the cursor of the page after, or null."""

    items: list[dict[str, Any]]
    next: str | None


class Services(TypedDict):
    """All services, by name."""

    items: list[Service]
    next: None


class Finding(TypedDict):
    where: str
    reason: str


class ProblemDetails(TypedDict):
    """An error response (RFC 9457)."""

    type: str
    title: str
    status: int
    detail: str
    code: str
    hint: NotRequired[str]
    errors: NotRequired[list[Finding]]


class Desired(TypedDict):
    state: DesiredState
    replicas: int
    version: str | None
    source: str


class Observed(TypedDict):
    status: ServiceStatus
    presence: Presence
    ready: int
    existing: int
    total: int
    version: str | None
    observed_at: Time
    since: Time | None
    source: str
    detail: str
    uid: str | None
    resource_version: str | None


class Instance(TypedDict):
    id: str
    pid: int | None
    port: int | None
    status: InstanceStatus
    version: str
    started_at: Time | None
    detail: str
    busy: float | None
    busy_problem: str | None


class Decision(TypedDict):
    id: str
    at: Time
    kind: str
    target: str
    params: Json
    verdict: Verdict
    code: str
    rule: str
    rule_source: str
    policy_digest: str
    numbers: Json
    reason: str
    source: str
    requested_by: str
    token: str
    run: dict[str, str]
    teams: list[str]
    aliases: list[str]
    request_reason: str
    group: str
    substrate: str
    direction: str
    break_glass: bool
    request_digest: str
    dry_run: bool
    evidence: Json
    approval_id: str | None
    action_id: str | None


class DecisionWithRule(Decision):
    """A decision. `rule_text` is the rule's source at decision time, or null if it has none."""

    rule_text: str | None


class Quorum(TypedDict):
    """Empty `teams` allows anyone with the role."""

    count: int
    teams: list[str]


class Needed(Quorum):
    """An approval's quorum, and any that it must meet `also`. `nobody` means that no one can approve."""

    nobody: bool
    also: NotRequired[list[Quorum]]


class Vote(TypedDict):
    by: str
    decision: VoteDecision
    reason: str
    at: Time
    teams: list[str]


class Approval(TypedDict):
    id: str
    job_id: str
    short_id: str
    at: Time
    kind: str
    target: str
    params: Json
    status: ApprovalState
    digest: str
    decision_id: str
    reason: str
    request_reason: str
    waives: list[str]
    requested_by: str
    token: str
    run: dict[str, str]
    source: str
    dry_run: bool
    effect: NotRequired[dict[str, str]]  # short lines by term: with, stops, data, kept, ends, warning
    evidence: Json
    expires_at: Time
    needed: Needed
    votes: list[Vote]
    break_glass: bool
    note: str
    ended_at: Time | None
    superseded_by: str | None


class Answered(Approval):
    """An approval after a vote."""

    outcome: VoteOutcome
    message: str


class Execution(TypedDict):
    id: str
    action_id: str
    at: Time
    decision_id: str
    kind: str
    target: str
    source: str
    state: ExecutionState
    ok: bool
    dry_run: bool
    code: str | None
    detail: str
    started_at: Time | None
    finished_at: Time | None
    evidence: Json


class ExecutionWithHistory(Execution):
    """An action's latest execution record, its full history (oldest first) and the evidence captured before it."""

    history: list[Execution]
    captured: Json | None


class Action(TypedDict):
    """The record of one side effect. `paused` means that it is a running rollout in a pause."""

    id: str
    action_id: str
    at: Time
    kind: str
    target: str
    params: Json
    state: OutboxState
    key: str
    digest: str
    decision_id: str
    approval_id: str | None
    source: str
    requested_by: str
    dry_run: bool
    prepared_at: Time
    expires_at: Time
    started_at: Time | None
    horizon_at: Time | None
    finished_at: Time | None
    ok: bool | None
    code: str | None
    detail: str
    settled_by: str | None
    note: str
    paused: bool


class Work(TypedDict):
    id: str
    at: Time
    kind: str
    target: str
    params: Json
    state: WorkState
    attempts: int
    attempts_max: int
    not_before: Time
    deadline: Time | None
    lease_until: Time | None
    holder: str
    error: str | None
    result: Json


class Report(TypedDict):
    """What one pass did or refused; further fields by kind."""

    id: str
    at: Time
    kind: str


class Freeze(TypedDict):
    """A freeze. For a FREEZE file, `id` is "file" and `at` is null."""

    id: str
    at: Time | None
    scope: FreezeScope
    value: str
    owner: str
    reason: str
    until: Time | None
    lifted_at: Time | None
    lifted_by: str | None


class FreezeStatus(TypedDict):
    """The active freezes, and the actions that had already started."""

    frozen: bool
    freezes: list[Freeze]
    freeze_file: str | None
    in_flight: list[str]
    in_flight_actions: list[Action]


class Journal(TypedDict):
    id: str
    at: Time
    kind: str
    target: str
    actor: str
    severity: str
    summary: str
    detail: Json


class Alert(TypedDict):
    """An alert of severity `error` or `critical` that matches a service, and has not resolved."""

    event: str
    name: str
    state: Literal["firing", "unheard"]  # unheard: its sender has fallen silent, or has lost the alert's series
    severity: Severity
    summary: str
    runbook_url: str | None
    since: Time
    heard_at: Time


class Service(TypedDict):
    id: str
    at: Time
    name: str
    group: str | None
    owner: str | None
    substrate: str | None
    host: str | None
    mode: Mode
    acts: bool
    controller_mode: str
    desired: Desired
    observed: Observed | None
    status: ServiceStatus
    availability: Availability
    alerts: list[Alert]
    application: NotRequired[str]  # its Compose project, Swarm stack or namespace
    version_names: NotRequired[dict[str, str]]  # the short name of each image that it runs or is requested to run
    ready: int
    instances: list[Instance]
    last_decision: Decision | None
    last_action: Execution | None
    open_action: Action | None
    approval: Approval | None
    reason: str
    reason_code: str
    retry_at: Time | None
    block: Block | None
    depends_on: list[str]
    overrides: ServiceOverride | None
    foreign: list[ForeignChange]
    notes: list[str]
    freeze: list[Freeze] | None
    last_counts: list[int] | None
    scaling_warning: NotRequired[str]
    scaling_error: NotRequired[Json | None]
    scaling: Evaluation | None
    intent: Intent | None


class Explanation(TypedDict):
    """The reason for a service's status, and what would change it."""

    service: str
    at: Time
    verdict: Literal["allow", "allow_notify", "queue_approval", "deny", "nothing"]
    reason: str
    status: ServiceStatus
    availability: Availability
    alerts: list[Alert]
    desired: Desired
    observed: Observed | None
    instances: list[Instance]
    proposed: Json | None
    evidence: list[Json]
    decision: Json | None
    signals: list[Json]
    limits: list[Json]
    rules: NotRequired[list[Json]]
    block: Block | None
    would_change_if: list[str]
    overrides: ServiceOverride | None
    foreign: list[ForeignChange]
    notes: list[str]
    concerns: list[Concern]
    last_action: Execution | None
    open_action: Action | None
    approval: Approval | None
    now: NotRequired[Json]
    autoscale: NotRequired[Json | None]
    scaling: Evaluation | None
    intent: Intent | None


class PolicyInShort(TypedDict):
    source: str
    digest: str
    rules: int
    allow_self_approval: bool


class Shards(TypedDict):
    """The number of shards, and those of each live plane (`host:pid:id`)."""

    count: int
    planes: dict[str, list[int]]


class RecentRelease(TypedDict):
    """A release of the last half hour. `tool` is the other tool that has made it, where known."""

    service: str
    at: Time
    version: str
    origin: str
    tool: str | None
    phase: str


class Status(TypedDict):
    """Fleet status. Fields ending in `_s` are in seconds. `stale` says why it may be out of date."""

    at: Time
    version: str
    store: str
    stale: NotRequired[str | None]
    services_total: int
    services_by_status: dict[str, int]
    acting_on: list[str]
    reconciler: Literal["on", "off"]
    autoscaler: Literal["on", "off"]
    last_pass_s: float | None
    freezes: list[Freeze]
    freeze_file: str | None
    approvals_waiting: int
    outcome_unknown: int
    health: HealthStatus
    policy: PolicyInShort
    warnings: list[str]
    concerns: list[Concern]
    controllers: dict[str, Json]
    shards: Shards | None
    config_dir: str
    data_dir: str
    services: list[Service]
    recent_releases: NotRequired[list[RecentRelease]]


class Overview(Status):
    """Status with one page of services. `matching` counts the services that pass the filters."""

    matching: int


class Override(TypedDict):
    """A policy rule that was written at run time."""

    id: str
    at: Time
    type: Literal["governance_rule"]
    scope: Literal["action_policy"]
    active: bool
    rule: Json
    written_by: str
    warnings: NotRequired[list[str]]


class Defaults(TypedDict):
    tier: Tier


class Policy(TypedDict):
    """The active policy in file syntax, and any errors in a newer file."""

    digest: str
    source: str
    defaults: Defaults
    rules: list[Json]
    options: Json
    overrides: list[Override]
    error: str | None
    problems: list[str]


class Token(TypedDict):
    id: str
    at: Time
    name: str
    person: str
    roles: list[str]
    teams: list[str]
    expires_at: Time | None
    revoked_at: Time | None
    suspended: bool


class TokenWithSecret(Token):
    """A new token.  Its secret is shown here and never again."""

    secret: str


class Dependency(TypedDict):
    status: HealthStatus
    checked_at: Time
    last_success_at: Time | None
    freshness_seconds: float | None
    error_class: str
    diagnostics: list[str]


class Health(TypedDict):
    """fleet.health.v1"""

    schema_version: Literal["fleet.health.v1"]
    status: HealthStatus
    ready: bool
    convergence_ready: bool
    autoscaling_ready: bool
    generated_at: Time
    dependencies: dict[str, Dependency]


class Asked(TypedDict):
    service: str
    answer: str
    reason: str
    decision_id: str | None
    approval_id: str | None
    grant_refusal: str | None
    action_id: str | None


class Stopping(TypedDict):
    """The result of a shutdown request.

    With `services`, the plane stays up and `running` lists what is left to stop.
    """

    ending: bool
    running: NotRequired[list[str]]
    asked: NotRequired[list[Asked]]
    blocked: NotRequired[list[str]]
    unsupported: NotRequired[list[str]]


class Proposed(TypedDict):
    """The result of a proposal.

    `held` describes how the change will be kept in place once started, and `lasts` what remains of it. `state` applies
    to actions that the caller executes.
    """

    decision: Verdict
    decision_id: str
    approval_id: str | None
    action_id: str | None
    state: NotRequired[ExternalState | None]
    reason: str
    requested_by: str
    dry_run: bool
    break_glass: bool
    held: str | None
    impact: NotRequired[str]
    effect: NotRequired[dict[str, str]]
    lasts: NotRequired[str]
    approval: Approval | None


class Preview(TypedDict):
    """The verdict that a proposal would get now. `params` include the defaults, such as a rollback's version."""

    kind: str
    target: str
    params: Json
    verdict: Verdict
    reason: str
    rule: str
    rule_source: str
    dry_run: bool
    impact: str
    effect: NotRequired[dict[str, str]]
    lasts: str
