"""The sections of `Settings` that belong to one capability each."""

from pathlib import Path
from typing import Annotated, Literal

from pydantic import AfterValidator, BaseModel, BeforeValidator, Field, SecretStr

from fleetwarden.app.settings import validators

Finite = Annotated[float, Field(allow_inf_nan=False)]


class ApprovalSettings(BaseModel):
    """Times are in seconds."""

    fleet_rejected_hold_s: Finite = Field(
        default=600.0,
        ge=0,
        le=604_800,
        alias="FLEET_REJECTED_HOLD_S",
        description="How long the reconciler waits before proposing a rejected action again.",
    )


class EventSettings(BaseModel):
    """Event ingestion limits, retention and enabled playbook plugins."""

    fleet_playbooks: Annotated[tuple[str, ...], BeforeValidator(validators.words)] = Field(
        default=(),
        alias="FLEET_PLAYBOOKS",
        description="[Playbook plug-ins](../how-to/write-a-playbook.md#in-python) to enable, in matching order. "
        "Comma-separated.",
    )

    fleet_events_kept_days: int = Field(
        default=30,
        ge=1,
        le=3650,
        alias="FLEET_EVENTS_KEPT_DAYS",
        description="Event retention, in days since the last delivery.",
    )
    fleet_events_max: int = Field(
        default=1_000_000,
        ge=1_000,
        le=100_000_000,
        alias="FLEET_EVENTS_MAX",
        description="Maximum stored events. The least recently delivered are deleted first.",
    )
    fleet_events_body_bytes_max: int = Field(
        default=8 * 1024 * 1024,
        ge=64 * 1024,
        le=64 * 1024 * 1024,
        alias="FLEET_EVENTS_BODY_BYTES_MAX",
        description="Maximum size of an event request, in bytes.",
    )
    fleet_events_waiting_max: int = Field(
        default=20_000,
        ge=100,
        le=1_000_000,
        alias="FLEET_EVENTS_WAITING_MAX",
        description="Capacity of the ingest queue; one source may use half. A full queue returns 503.",
    )


class ExternalSettings(BaseModel):
    """Times are in seconds."""

    fleet_outside_start_s: Finite = Field(
        default=300.0,
        ge=10,
        le=86_400,
        alias="FLEET_OUTSIDE_START_S",
        description="Time to claim an automatically allowed [external action](http.md#external-actions). An approved "
        "one lasts as long as its approval.",
    )
    fleet_outside_run_s: Finite = Field(
        default=3600.0,
        ge=10,
        le=604_800,
        alias="FLEET_OUTSIDE_RUN_S",
        description="Time to report a claimed action's result before its outcome becomes unknown.",
    )
    fleet_gate_pass_s: Finite = Field(
        default=86_400.0,
        ge=0,
        le=2_592_000,
        alias="FLEET_GATE_PASS_S",
        description="How long a [Flagger gate](../how-to/govern-a-pipeline.md#flagger) stays open for one revision.",
    )


ServiceName = Annotated[str, AfterValidator(validators.fleet_name)]
WebUrl = Annotated[str, AfterValidator(validators.web_url)]


class ScalingSettings(BaseModel):
    """Times are in seconds."""

    fleet_autoscaler: bool = Field(
        default=False, alias="FLEET_AUTOSCALER", description="Enables [autoscaling](../how-to/scale-on-load.md)."
    )
    fleet_autoscaler_interval: Finite = Field(
        default=60.0,
        ge=1,
        le=86_400,
        alias="FLEET_AUTOSCALER_INTERVAL",
        description="Interval between autoscaler ticks.",
    )
    scaling_prometheus_url: WebUrl | None = Field(
        default=None,
        alias="SCALING_PROMETHEUS_URL",
        description="URL of the [signal source](signals-yml.md#sources) named `prometheus`.",
    )
    fleet_worker_service: ServiceName | None = Field(
        default=None,
        alias="FLEET_WORKER_SERVICE",
        description="The service that may scale on the [plane's own queue](signals-yml.md#built-in-signals).",
    )
    intent_max_age_s: Finite = Field(
        default=300.0,
        ge=1,
        le=86_400,
        alias="INTENT_MAX_AGE_S",
        description="An accepted scale intent that is not executed by then is rejected as stale.",
    )
    intent_converge_s: Finite = Field(
        default=600.0,
        ge=1,
        le=86_400,
        alias="INTENT_CONVERGE_S",
        description="An executed scale intent that is not verified by then fails, with a notification.",
    )
    question_absent_s: Finite = Field(
        default=180.0,
        ge=0,
        le=86_400,
        alias="QUESTION_ABSENT_S",
        description="Withdraw a pending scale approval once load has not supported it for this long. The default is "
        "three ticks, to tolerate noise.",
    )
    question_silent_s: Finite = Field(
        default=600.0,
        ge=1,
        le=86_400,
        alias="QUESTION_SILENT_S",
        description="Withdraw a pending scale approval after this long without samples. At least three ticks; with "
        "over 64 queries, allow a full rotation.",
    )
    question_floor_s: Finite = Field(
        default=300.0,
        ge=0,
        le=86_400,
        alias="QUESTION_FLOOR_S",
        description="Minimum time before a replacement scale approval is itself replaced.",
    )
    ledger_skew_s: Finite = Field(
        default=5.0,
        ge=0,
        le=60,
        alias="LEDGER_SKEW_S",
        description="Tolerated clock skew. An execution dated further ahead makes cooldowns unknown and blocks "
        "scaling.",
    )
    fleet_metrics_open: bool = Field(
        default=False, alias="FLEET_METRICS_OPEN", description="Serves `/metrics` without authentication."
    )


class CircuitBreakerSettings(BaseModel):
    """Thresholds of unhealthy services at which automatic repair stops. The larger of the two applies."""

    fleet_storm_min: int = Field(
        default=3,
        ge=1,
        le=100_000,
        alias="FLEET_STORM_MIN",
        description="Minimum number of unhealthy services to open the "
        "[circuit breaker](../how-to/troubleshoot.md#failure-storms).",
    )
    fleet_storm_percent: Finite = Field(
        default=30.0,
        ge=1,
        le=100,
        alias="FLEET_STORM_PERCENT",
        description="Minimum percentage of unhealthy services to open the circuit breaker. Both minimums must be met.",
    )


Duties = Annotated[tuple[str, ...], BeforeValidator(validators.duties)]


class LabelSettings(BaseModel):
    """The inputs of the configuration that `up --from` and `init --by-label` generate."""

    fleet_auto: Annotated[tuple[str, ...], BeforeValidator(validators.automatic_duties)] = Field(
        default=(),
        alias="FLEET_AUTO",
        description="With [`up --from`](../how-to/run-one-container.md): what runs unasked, of `heal`, `update` and "
        "`scale`, with commas. Anything else asks for approval.",
    )
    fleet_unlabelled: Duties = Field(
        default=(),
        alias="FLEET_UNLABELLED",
        description="With `up --from`: which of `heal` and `update` also applies to containers without a label.",
    )
    fleet_notify: SecretStr | None = Field(
        default=None,
        alias="FLEET_NOTIFY",
        description="With `up --from`: the URLs that get the notifications, with spaces or commas between them.",
    )
    fleet_notify_file: Path | None = Field(
        default=None, alias="FLEET_NOTIFY_FILE", description="A file with the value of `FLEET_NOTIFY`, read at startup."
    )
    fleet_notify_quiet: bool = Field(
        default=True,
        alias="FLEET_NOTIFY_QUIET",
        description="With `up --from`: `false` sends every event to push, chat and mail URLs too, in place of the "
        "[quiet style](notify-yml.md#the-quiet-style).",
    )
    fleet_report_at: Annotated[str, AfterValidator(validators.time_of_day)] = Field(
        default="",
        alias="FLEET_REPORT_AT",
        description="With `up --from`: the time of a daily report in the zone `TZ`, such as `08:00`. "
        "Without it, a report follows each round of updates.",
    )
    fleet_notify_level: Annotated[
        Literal["info", "warning", "error", "critical"], BeforeValidator(validators.lower)
    ] = Field(
        default="info",
        alias="FLEET_NOTIFY_LEVEL",
        description="With `up --from`: the lowest severity that is sent. Reports are `info`, and approvals `warning`.",
    )
    fleet_update_interval: Finite = Field(
        default=3600.0,
        ge=1,
        le=2_592_000,
        alias="FLEET_UPDATE_INTERVAL",
        description="With `up --from`: the time between polls of a registry.",
    )
    fleet_update_only: str = Field(
        default="",
        alias="FLEET_UPDATE_ONLY",
        description="With `up --from`: the names of the containers to update, with commas. They need no label.",
    )
    fleet_update_hours: Annotated[str, AfterValidator(validators.hours)] = Field(
        default="",
        alias="FLEET_UPDATE_HOURS",
        description="With `up --from`: when automatic updates begin, such as `04:00-06:00`, in the zone `TZ`. "
        "Default: at any time.",
    )
    fleet_trust_clone: bool = Field(
        default=False,
        alias="FLEET_TRUST_CLONE",
        description="With `up --from`: also update a Compose service unasked whose "
        "[files the plane cannot read](docker.md#compose-files).",
    )


class SignOnSettings(BaseModel):
    """The rest of single sign-on is in `sso.yml`."""

    fleet_oidc_client_secret: SecretStr | None = Field(
        default=None,
        alias="FLEET_OIDC_CLIENT_SECRET",
        description="Client secret for [single sign-on](../how-to/single-sign-on.md). Changing it ends all sign-ins.",
    )
    fleet_oidc_client_secret_file: Path | None = Field(
        default=None,
        alias="FLEET_OIDC_CLIENT_SECRET_FILE",
        description="File with the client secret, read again at each configuration poll.",
    )
    fleet_oidc_audience: str | None = Field(
        default=None,
        alias="FLEET_OIDC_AUDIENCE",
        description="Makes the CLI in GitHub Actions authenticate with [the job's OIDC token]"
        "(../how-to/single-sign-on.md) for this audience, unless a token is given.",
    )


class NotificationSettings(BaseModel):
    """Times are in seconds."""

    blocked_page_s: Finite | None = Field(
        default=None,
        ge=1,
        le=86_400,
        alias="BLOCKED_PAGE_S",
        description="Notify of a failing service after this long. Unless it is set, a repair that waits for a person "
        "is notified at once, and a service with no ready replica after 60 s.",
    )
    fleet_public_url: WebUrl | None = Field(
        default=None,
        alias="FLEET_PUBLIC_URL",
        description="The console's address, for links in notifications and for single sign-on.",
    )
    fleet_heartbeat_url: Annotated[SecretStr, BeforeValidator(validators.web_url)] | None = Field(
        default=None,
        alias="FLEET_HEARTBEAT_URL",
        description="A push monitor's URL, which a healthy plane requests as its "
        "[heartbeat](../how-to/monitor-the-plane.md#heartbeat).",
    )
    fleet_heartbeat_url_file: Path | None = Field(
        default=None, alias="FLEET_HEARTBEAT_URL_FILE", description="A file that holds the heartbeat URL."
    )
    fleet_heartbeat_interval: Finite = Field(
        default=60.0, ge=1, le=86_400, alias="FLEET_HEARTBEAT_INTERVAL", description="Seconds between heartbeats."
    )
    fleet_otel_endpoint: Annotated[WebUrl, AfterValidator(validators.otel_installed)] | None = Field(
        default=None, alias="FLEET_OTEL_ENDPOINT", description="An OTLP/HTTP collector for traces of actions."
    )
    fleet_signal_provider: str | None = Field(
        default=None,
        alias="FLEET_SIGNAL_PROVIDER",
        description="Signal provider [plug-in](../how-to/extend-in-python.md#plug-ins) that replaces all other "
        "sources.",
    )
