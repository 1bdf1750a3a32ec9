"""The database schema, shared by SQLite and PostgreSQL.

Columns are integers (times in microseconds, flags 0 or 1), text, and JSON as text, so that a row means the same on
SQLite and PostgreSQL and no driver has to convert anything.  What a rule depends on is a constraint here and not only
a check in code: one open record per target, one live record per key and per decision, one pending approval per kind
and target, one open work item per key, one execution per action and state.

Every query of a rule has its index (a test reads the query plans).  A change here needs a new revision in
`migrations/versions` and its name at the end of `REVISIONS`; a test compares a fresh schema with a migrated one.
"""

import sqlalchemy as sa

METADATA = sa.MetaData()
_BIG = sa.BigInteger().with_variant(sa.Integer(), "sqlite")  # only INTEGER can be SQLite's row id


def seq() -> sa.Column[int]:
    return sa.Column("seq", _BIG, sa.Identity(), primary_key=True)


def integer(name: str, *refers: sa.ForeignKey, null: bool = False, default: str | None = None) -> sa.Column[int]:
    """Define an integer column. `default` is a server default, for a column added to a populated table."""
    return sa.Column(name, _BIG, *refers, nullable=null, server_default=default)


def text(name: str, *, null: bool = False) -> sa.Column[str]:
    return sa.Column(name, sa.Text(), nullable=null)


def index(name: str, *columns: str, where: str | None = None, unique: bool = False) -> sa.Index:
    condition = None if where is None else sa.text(where)
    return sa.Index(name, *columns, unique=unique, sqlite_where=condition, postgresql_where=condition)


def table(name: str, *parts: sa.Column[int] | sa.Column[str] | sa.Index, keep_ids: bool = False) -> sa.Table:
    """Define a table. `keep_ids` prevents reuse of deleted rows' ids."""
    return sa.Table(name, METADATA, *parts, sqlite_strict=True, sqlite_autoincrement=keep_ids)


REVISIONS = (
    *("0001", "0002", "0003", "0004", "0005", "0006", "0007", "0008", "0009", "0010", "0011", "0012"),
    *("0013", "0014", "0015", "0016", "0017", "0018", "0019", "0020", "0021", "0022", "0023", "0024", "0025"),
    *("0026", "0027", "0028", "0029", "0030", "0031", "0032", "0033"),
)
VERSION_TABLE = "fleetwarden_schema"

_ALLOWED = "verdict IN ('allow', 'allow_notify') AND approval_seq IS NULL"
_SCALED = "kind = 'scale_service' AND state = 'executed' AND ok = 1 AND dry_run = 0"
_OPEN = "state IN ('prepared', 'running', 'recovery_pending')"

decisions = table(
    "decisions",
    seq(),
    integer("at"),
    text("kind"),
    text("target"),
    text("source"),
    text("key"),
    integer("dry_run"),
    text("request"),
    text("request_digest"),
    text("verdict"),
    text("code"),
    text("reason"),
    text("rule"),
    text("rule_source"),
    text("policy_digest"),
    text("numbers"),
    text("waives"),
    integer("approval_seq", null=True),  # no foreign keys: these two links are set after their rows are written
    integer("action_seq", null=True),
    sa.Column("account", sa.Text(), nullable=False, server_default=""),  # copied from `numbers` for budget queries
    index("decisions_denied_callers", "account", "at", where="account <> '' AND verdict = 'deny'"),
    index("decisions_of_key", "key"),
    index("decisions_of_target", "target", "seq"),
    index("decisions_of_target_kind", "target", "kind", "seq"),
    index("decisions_uses", "target", "kind", "dry_run", "at", where=_ALLOWED),
    index("decisions_targets", "kind", "dry_run", "at", "target", where=_ALLOWED),
)

approvals = table(
    "approvals",
    seq(),
    text("status"),
    text("kind"),
    text("target"),
    text("request"),
    text("digest"),
    integer("decision_seq", sa.ForeignKey("decisions.seq")),
    text("reason"),
    text("waives"),
    integer("created_at"),
    integer("expires_at"),
    text("needed"),
    text("votes"),
    text("note"),
    integer("ended_at", null=True),
    integer("superseded_by", null=True),
    integer("warned_at", null=True),  # when the expiry warning was sent
    sa.Column("amendments", sa.Text(), nullable=False, server_default="{}"),
    index("approvals_pending", "kind", "target", where="status = 'pending'", unique=True),
    index("approvals_open", "target", "seq", where="status IN ('pending', 'granted')"),
    index("approvals_in_status", "status", "seq"),
    index("approvals_of_decision", "decision_seq"),
    index("approvals_of_target", "target", "seq"),
)

outbox = table(
    "outbox",
    seq(),
    text("key"),
    text("state"),
    text("kind"),
    text("target"),
    integer("dry_run"),
    text("request"),
    text("request_digest"),
    integer("decision_seq", sa.ForeignKey("decisions.seq")),
    integer("approval_seq", sa.ForeignKey("approvals.seq"), null=True),
    text("policy_digest"),
    text("host"),
    integer("prepared_at"),
    integer("expires_at"),
    text("fence", null=True),
    integer("started_at", null=True),
    integer("horizon_at", null=True),
    integer("final_if_acknowledged"),
    integer("negatives_by_person"),
    integer("finished_at", null=True),
    text("outcome", null=True),
    text("settled_by"),
    text("note"),
    text("rollout", null=True),
    integer("idle", default="0"),
    index("outbox_open_target", "target", where=f"{_OPEN} AND idle = 0", unique=True),
    index("outbox_rolling", "target", where="state = 'running' AND rollout IS NOT NULL", unique=True),
    index("outbox_live_key", "key", where="state <> 'abandoned'", unique=True),
    index("outbox_abandoned_key", "key", "seq", where="state = 'abandoned'"),
    index("outbox_live_decision", "decision_seq", where="state <> 'abandoned'", unique=True),
    index("outbox_abandoned_decision", "decision_seq", where="state = 'abandoned'"),
    index("outbox_of_decision", "decision_seq"),
    index("outbox_in_state", "state", "seq"),
    index("outbox_of_target", "target", "seq"),
    index("outbox_called", "target", "started_at", where="started_at IS NOT NULL"),
    index("outbox_of_approval", "approval_seq", "seq", where="approval_seq IS NOT NULL"),
    index("outbox_grants", "kind", "dry_run", "started_at", "target", where="approval_seq IS NOT NULL"),
    index("outbox_finished", "finished_at", where="finished_at IS NOT NULL"),
)

executions = table(
    "executions",
    seq(),
    integer("action_seq", sa.ForeignKey("outbox.seq")),
    integer("decision_seq", sa.ForeignKey("decisions.seq")),
    integer("at"),
    text("kind"),
    text("target"),
    text("source"),
    text("state"),
    integer("ok"),
    integer("dry_run"),
    text("code"),
    text("detail"),
    integer("started_at", null=True),
    integer("finished_at", null=True),
    text("evidence"),
    index("executions_of_action", "action_seq", "state", unique=True),
    index("executions_of_decision", "decision_seq"),
    index("executions_ended", "target", "at", "seq", where="state <> 'recovery_pending'"),
    index("executions_of_target", "target", "seq"),
    index("executions_in_state", "state", "seq"),
    index("executions_scales", "target", "at", where=_SCALED),
)

work_items = table(
    "work_items",
    seq(),
    text("kind"),
    text("key"),
    text("payload"),
    text("state"),
    integer("attempts"),
    integer("max_attempts"),
    integer("not_before"),
    integer("deadline", null=True),
    text("target"),
    text("host"),
    integer("token"),
    text("holder"),
    integer("lease_until", null=True),
    integer("due_at", null=True),  # when it can be claimed: not_before, the end of its lease, or never
    integer("created_at"),
    integer("updated_at"),
    text("error"),
    text("result"),
    index("work_items_open_key", "key", where="state IN ('ready', 'leased')", unique=True),
    index("work_items_due", "due_at", "seq", where="due_at IS NOT NULL"),
    index("work_items_in_state", "state", "seq"),
    index("work_items_of_target", "target", "seq"),
    index("work_items_changed", "updated_at"),
    keep_ids=True,  # finished items are pruned
)

leases = table(
    "leases",
    sa.Column("cadence", sa.Text(), primary_key=True),
    sa.Column("shard", sa.Text(), primary_key=True),
    text("holder"),  # empty if released
    integer("token"),
    integer("acquired_at"),
    integer("expires_at"),
)

freezes = table(
    "freezes",
    seq(),
    text("scope"),
    text("value"),
    text("owner"),
    text("reason"),
    integer("at"),
    integer("until", null=True),
    integer("lifted_at", null=True),
    text("lifted_by"),
    integer("told_at", null=True),  # when its expiry was recorded
    index("freezes_standing", "seq", where="lifted_at IS NULL"),
)

overrides = table(
    "policy_overrides",
    sa.Column("id", sa.Text(), primary_key=True),
    text("rule"),
    integer("active"),
    text("written_by"),
    integer("at"),
)

tokens = table(
    "tokens",
    seq(),
    text("name"),
    text("live_name", null=True),  # the name while this row holds it, else null: two live tokens never share one
    text("secret_digest"),
    text("roles"),
    text("person"),
    integer("created_at"),
    integer("expires_at", null=True),
    integer("revoked_at", null=True),
    sa.Column("teams", sa.Text(), nullable=False, server_default="[]"),
    index("tokens_live_name", "live_name", unique=True),
    index("tokens_digest", "secret_digest", unique=True),
)

journal = table(
    "journal",
    seq(),
    integer("at"),
    text("topic"),
    text("actor"),
    text("subject"),
    text("severity"),
    text("summary"),
    text("detail"),
    # PostgreSQL transaction id, for gap-free readers; 0 on SQLite and in older rows
    integer("xact", default="0"),
    index("journal_of_topic", "topic", "seq"),
    index("journal_of_subject", "subject", "seq"),
    index("journal_feed", "topic", "xact", "seq"),
)

reports = table(
    "reports",
    seq(),
    integer("at"),
    text("kind"),
    text("body"),
    index("reports_of_kind", "kind", "seq"),
    keep_ids=True,  # old reports are pruned
)

facts = table(
    "facts",
    sa.Column("name", sa.Text(), primary_key=True),
    text("value"),
    integer("at"),
)


# Alembic's version table. It records the schema revision and is not part of METADATA.
version_table = sa.Table(
    VERSION_TABLE,
    sa.MetaData(),
    sa.Column("version_num", sa.String(32), nullable=False),
    sa.PrimaryKeyConstraint("version_num", name=f"{VERSION_TABLE}_pkc"),
)

# Autoscaler status per service.
autoscale_rows = table(
    "autoscale_rows",
    sa.Column("service", sa.Text(), primary_key=True),
    integer("at"),
    text("reason"),
    text("body"),
)

# Pool allocations of elastic units.
allocations = table(
    "allocations",
    sa.Column("service", sa.Text(), primary_key=True),
    integer("units"),
    integer("at"),
)

# Overrides and drift. A service has at most one open override, and active rows are found without scanning ended ones.
service_overrides = table(
    "service_overrides",
    seq(),
    text("service"),
    integer("replicas", null=True),
    text("state", null=True),
    text("reason"),
    text("written_by"),
    integer("at"),
    integer("until", null=True),
    integer("ended_at", null=True),
    text("ended_by"),
    text("ended_how"),
    index("service_overrides_standing", "service", where="ended_at IS NULL", unique=True),
    index("service_overrides_of_service", "service", "seq"),
)

foreign_changes = table(
    "foreign_changes",
    seq(),
    text("service"),
    text("field"),
    text("before"),
    text("after"),
    text("writer"),
    integer("at"),
    integer("hold_until", null=True),
    integer("pauses"),
    text("status"),
    integer("ended_at", null=True),
    text("ended_by"),
    text("note"),
    index("foreign_changes_standing", "seq", where="status IN ('held', 'adopted')"),
    index("foreign_changes_of_service", "service", "seq"),
)

service_releases = table(
    "service_releases",
    sa.Column("service", sa.Text(), primary_key=True),
    integer("is_open"),
    text("document"),
    index("service_releases_open", "service", where="is_open = 1"),
)
application_releases = table(
    "application_releases",
    sa.Column("id", sa.Text(), primary_key=True),
    text("first_member"),
    text("document"),
    index("application_releases_of_member", "first_member"),
)
image_repositories = table(
    "image_repositories",
    sa.Column("name", sa.Text(), primary_key=True),
    text("document"),
)
service_updates = table(
    "service_updates",
    sa.Column("service", sa.Text(), primary_key=True),
    text("document"),
)
update_holds = table(
    "update_holds",
    sa.Column("service", sa.Text(), primary_key=True),
    sa.Column("cause", sa.Text(), primary_key=True),
    sa.Column("subject", sa.Text(), primary_key=True),
    text("document"),
)
baselines = table(
    "baselines",
    sa.Column("service", sa.Text(), primary_key=True),
    integer("replicas", null=True),
    text("version", null=True),
    integer("stopped", null=True),
    integer("at"),
)

# Epochs started by a restore or copy. Each records when history was lost, the freeze that an operator must release, and
# the sequence numbers that the lost history may have used.
epochs = table(
    "epochs",
    seq(),
    text("kind"),  # restored | copied
    integer("at"),
    text("origin"),  # JSON description of the source
    integer("freeze_seq", null=True),  # active until the epoch is released
    integer("released_at", null=True),
    text("released_by"),
    text("reason"),
)

number_floors = table(
    "number_floors",
    sa.Column("name", sa.Text(), primary_key=True),  # table name
    integer("floor"),  # the highest number that may have been given out
)

# Monitoring events and alert state.
events = table(
    "events",
    seq(),
    integer("at"),
    text("key"),
    text("source"),
    text("severity"),
    text("phase"),
    text("class"),
    text("service"),  # empty if no service matched
    text("body"),
    integer("seen_at"),
    integer("repeats"),
    integer("repeat_of", null=True),
    integer("flap"),
    integer("late"),
    integer("closes", null=True),
    integer("ended_at", null=True),
    integer("ended_by", null=True),
    text("remediation_status"),
    text("remediation_log"),
    index("events_key", "key", unique=True),
    index("events_of_service", "service", "seq"),
    index("events_outages", "service", "at", where="class = 'down' AND phase = 'firing'"),
    index("events_seen", "seen_at"),
    index("events_repeats", "repeat_of", where="repeat_of IS NOT NULL"),
    keep_ids=True,  # old events are pruned
)

alerts = table(
    "alerts",
    sa.Column("alert", sa.Text(), primary_key=True),
    text("service"),
    integer("firing"),
    text("class"),
    text("severity"),
    integer("starts_at", null=True),
    integer("changed_at"),
    integer("seen_at"),
    integer("event_seq"),
    text("origin"),
    index("alerts_of_service", "service", where="class = 'down'"),
    index("alerts_firing", "origin", where="firing = 1"),
    index("alerts_seen", "seen_at"),
)

# Pre-action evidence and version history.
captures = table(
    "captures",
    sa.Column(
        "action_seq", sa.BigInteger().with_variant(sa.Integer(), "sqlite"), primary_key=True, autoincrement=False
    ),
    integer("at"),
    text("digest"),
    text("body"),
    index("captures_at", "at"),
)

ran_versions = table(
    "ran_versions",
    seq(),
    text("service"),
    text("version"),
    text("before"),
    text("kind"),
    integer("complete"),
    integer("action_seq"),
    integer("at"),
    index("ran_versions_of_service", "service", "seq"),
    index("ran_versions_of_action", "action_seq", unique=True),
)

# Scale intents: one revision sequence per service. Unique constraints prevent duplicate revisions and intents.
_MOVING = "state IN ('proposed', 'intent_accepted', 'recovery_pending', 'executed', 'observed')"

intents = table(
    "intents",
    seq(),
    text("service"),
    integer("revision"),
    text("intent_id"),
    text("state"),
    text("operation"),
    integer("desired"),
    text("intent"),
    integer("decision_seq", sa.ForeignKey("decisions.seq"), null=True),
    integer("approval_seq", sa.ForeignKey("approvals.seq"), null=True),
    integer("action_seq", sa.ForeignKey("outbox.seq"), null=True),
    integer("created_at"),
    integer("accepted_at", null=True),
    integer("moved_at"),
    text("note"),
    text("convergence"),
    index("intents_revision", "service", "revision", unique=True),
    index("intents_identity", "intent_id", unique=True),
    index("intents_moving", "state", "seq", where=_MOVING),
    index("intents_in_state", "state", "seq"),
    index("intents_of_decision", "decision_seq"),
    index("intents_of_service", "service", "seq"),
    index("intents_of_approval", "approval_seq", where="approval_seq IS NOT NULL"),
    index("intents_of_action", "action_seq", where="action_seq IS NOT NULL"),
)

# The notification queue, and the services that wait to be escalated to an incident.
deliveries = table(
    "deliveries",
    seq(),
    integer("at"),
    text("target"),
    text("kind"),
    text("subject"),
    text("severity"),
    text("lines"),
    integer("count"),
    integer("first_entry"),
    integer("last_entry"),
    text("state"),
    integer("attempts"),
    integer("not_before"),
    integer("claimed_until", null=True),
    text("error"),
    integer("ended_at", null=True),
    sa.Column("key", sa.Text(), nullable=False, server_default=""),
    sa.Column("fields", sa.Text(), nullable=False, server_default="{}"),
    index("deliveries_of_key", "key", "seq"),
    index("deliveries_open", "target", "seq", where="state IN ('waiting', 'sending')"),
    index("deliveries_made", "target", "at"),
    index("deliveries_ended", "ended_at", where="ended_at IS NOT NULL"),
    keep_ids=True,  # old messages are pruned
)

blocked_services = table(
    "blocked_services",
    sa.Column("service", sa.Text(), primary_key=True),
    integer("since"),
    text("code"),
    text("reason"),
    integer("told_at", null=True),
    integer("times"),
)

service_faults = table(
    "service_faults",
    sa.Column("service", sa.Text(), primary_key=True),
    integer("incident_seq"),
    text("document"),
)

incidents = table(
    "incidents",
    seq(),
    integer("opened_at"),
    text("state"),
    text("subject"),
    text("document"),
    index("incidents_in_state", "state", "seq"),
    index("incidents_of_subject", "subject", "seq"),
    keep_ids=True,  # old incidents are pruned
)

console_sessions = table(
    "console_sessions",
    sa.Column("digest", sa.Text(), primary_key=True),
    integer("ends_at"),
    text("document"),
    index("console_sessions_ending", "ends_at"),
)

chart_segments = table(
    "chart_segments",
    seq(),
    text("service"),
    integer("starts_at"),
    text("points"),
    index("chart_segments_of_service", "service", "starts_at", unique=True),
    index("chart_segments_starting", "starts_at"),
)

# Placements, hosts and published observations. A null `host_sightings.observed_at` means unchanged as of the host's
# latest observation, so an idle fleet costs one row write per observation.
placements = table(
    "placements",
    sa.Column("service", sa.Text(), primary_key=True),
    text("host"),
    integer("at"),
)

hosts = table(
    "hosts",
    sa.Column("host", sa.Text(), primary_key=True),
    text("folder"),  # the id of the data folder that its processes are kept in
    text("holder"),  # the plane that published last
    integer("looked_at", null=True),
)

host_sightings = table(
    "host_sightings",
    sa.Column("host", sa.Text(), primary_key=True),
    sa.Column("service", sa.Text(), primary_key=True),
    integer("observed_at", null=True),
    text("body"),
)

# Tables of the sealed ledger: what was entered, events of rows that change, the seals, and texts by digest.
#
# `ledger` has one row for every row that belongs to the ledger, written in the same transaction.  Its position is null
# until it is sealed.  `seals.number` and positions count without a gap, whatever numbers an epoch skips elsewhere.
ledger = table(
    "ledger",
    seq(),
    text("kind"),
    integer("ref"),
    text("digest"),
    integer("xact", default="0"),
    integer("position", null=True),
    index("ledger_of_row", "kind", "ref", unique=True),
    index("ledger_positions", "position", unique=True, where="position IS NOT NULL"),
    index("ledger_open", "xact", "seq", where="position IS NULL"),
)

ledger_events = table(
    "ledger_events",
    seq(),
    integer("at"),
    text("topic"),
    integer("ref"),
    text("body"),
    index("ledger_events_of", "topic", "ref", "seq"),
)

seals = table(
    "seals",
    sa.Column("number", sa.BigInteger().with_variant(sa.Integer(), "sqlite"), primary_key=True, autoincrement=False),
    integer("first"),
    integer("last"),
    integer("count"),
    text("root"),
    text("previous"),
    integer("at"),
    text("digest"),
    index("seals_last", "last", unique=True),
)

texts = table(
    "texts",
    sa.Column("digest", sa.Text(), primary_key=True),
    text("kind"),
    text("name"),
    text("body"),
    integer("at"),
    text("base", null=True),  # if set, the body is a delta against the text with this digest
    index("texts_of_name", "name", "at"),
    index("texts_of_base", "base"),
)

# Shadow evaluations, as runs of equal verdicts, and missing replicas.
shadow_runs = table(
    "shadow_runs",
    sa.Column("service", sa.Text(), primary_key=True),
    sa.Column("number", sa.BigInteger().with_variant(sa.Integer(), "sqlite"), primary_key=True),
    integer("at"),
    integer("until", null=True),  # null while ongoing
    integer("current"),
    integer("desired"),
    integer("raw"),
    text("reason"),
    index("shadow_runs_open", "service", where="until IS NULL", unique=True),
    index("shadow_runs_ended", "until", where="until IS NOT NULL"),
)

concerns = table(
    "concerns",
    sa.Column("topic", sa.Text(), primary_key=True),
    sa.Column("name", sa.Text(), primary_key=True),
    integer("is_open"),
    integer("since"),
    text("document"),
    index("concerns_by_state", "is_open", "since"),
)

# Tables of pushed samples: the newest of each, and the sequences of their sources.
pushed_samples = table(
    "pushed_samples",
    sa.Column("source", sa.Text(), primary_key=True),
    sa.Column("service", sa.Text(), primary_key=True),
    sa.Column("scale_unit", sa.Text(), primary_key=True),
    sa.Column("kind", sa.Text(), primary_key=True),
    integer("sampled_at"),
    text("body"),
    index("pushed_samples_of_service", "service"),
)

signal_marks = table(
    "signal_marks",
    sa.Column("source", sa.Text(), primary_key=True),
    integer("sequence"),
    integer("at"),
)

# Votes for quorums: one row per person and approval, however many tokens the person has.
votes = table(
    "votes",
    seq(),
    integer("approval_seq", sa.ForeignKey("approvals.seq")),
    text("person"),
    text("decision"),
    text("reason"),
    text("teams"),
    integer("at"),
    index("votes_of_approval", "approval_seq", "person"),
)

# Deploy watches and quarantines.
deploy_watches = table(
    "deploy_watches",
    seq(),
    text("service"),
    integer("action_seq", null=True),
    text("kind"),
    text("source"),
    text("version"),
    text("from_version"),
    integer("from_replicas", null=True),
    text("definition"),
    text("replica"),
    integer("changes_version"),
    text("on_fail"),
    text("status"),
    integer("started"),
    integer("settled"),
    integer("grace_until"),
    integer("deadline"),
    integer("poll"),
    integer("made"),
    integer("usable"),
    integer("healthy"),
    integer("last_at", null=True),
    text("probes"),
    text("judged"),
    integer("proven"),
    text("reason"),
    integer("ended_at", null=True),
    integer("replaced_by", null=True),
    text("follow_up"),
    sa.Column("findings", sa.Text(), nullable=False, server_default="{}"),
    text("failure", null=True),
    index("deploy_watches_running", "service", where="status = 'running'", unique=True),
    index("deploy_watches_of_action", "action_seq", where="action_seq IS NOT NULL", unique=True),
    index("deploy_watches_of_service", "service", "seq"),
    index(
        "deploy_watches_of_versions",
        "service",
        "seq",
        where="proven = 1 OR (changes_version = 1 AND status = 'failed')",
    ),
    index("deploy_watches_of_changes", "service", "seq", where="changes_version = 1"),
)

quarantines = table(
    "quarantines",
    seq(),
    text("service"),
    text("version"),
    integer("watch_seq"),
    text("reason"),
    integer("at"),
    integer("cleared_at", null=True),
    text("cleared_by"),
    text("note"),
    sa.Column("definition", sa.Text(), nullable=False, server_default=""),
    text("failure", null=True),
    index("quarantines_active", "service", "version", "definition", where="cleared_at IS NULL", unique=True),
    index("quarantines_of_service", "service", "seq"),
)
