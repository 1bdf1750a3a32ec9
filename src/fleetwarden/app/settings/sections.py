"""Sections of `Settings`: approvals, events, external actions, autoscaling, circuit breaker, notifications."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

from pydantic import AfterValidator, BaseModel, BeforeValidator, Field, SecretStr

from fleetwarden.app.settings import validators

__all__ = [
    "ApprovalSettings",
    "CircuitBreakerSettings",
    "EventSettings",
    "ExternalSettings",
    "NotificationSettings",
    "ScalingSettings",
]

Finite = Annotated[float, Field(allow_inf_nan=False)]


class ApprovalSettings(BaseModel):
    """Times are in seconds."""

    fleet_rejected_hold_s: Finite = Field(
        default=600.0,
        ge=0,
        le=604_800,
        alias="FLEET_REJECTED_HOLD_S",
        description="Seconds for which the reconciler does not ask again what a person rejected; 0 asks at once.",
    )


class EventSettings(BaseModel):
    """Event ingestion limits, retention and enabled playbook plugins."""

    fleet_playbooks: Annotated[tuple[str, ...], BeforeValidator(validators.words)] = Field(
        default=(),
        alias="FLEET_PLAYBOOKS",
        description="Installed playbooks that answer events, a comma list in the order in which they are asked.",
    )

    fleet_events_kept_days: int = Field(
        default=30,
        ge=1,
        le=3650,
        alias="FLEET_EVENTS_KEPT_DAYS",
        description="Days that an event is kept after it was last delivered.",
    )
    fleet_events_max: int = Field(
        default=1_000_000,
        ge=1_000,
        le=100_000_000,
        alias="FLEET_EVENTS_MAX",
        description="Events that are kept at most; beyond it the ones that were delivered the longest ago go first.",
    )
    fleet_events_body_bytes_max: int = Field(
        default=8 * 1024 * 1024,
        ge=64 * 1024,
        le=64 * 1024 * 1024,
        alias="FLEET_EVENTS_BODY_BYTES_MAX",
        description="Bytes of one body of events; a larger one is refused whole.",
    )
    fleet_events_waiting_max: int = Field(
        default=20_000,
        ge=100,
        le=1_000_000,
        alias="FLEET_EVENTS_WAITING_MAX",
        description="Events that may wait to be committed; beyond it senders are told to come again.",
    )


class ExternalSettings(BaseModel):
    """Times are in seconds."""

    fleet_outside_start_s: Finite = Field(
        default=300.0,
        ge=10,
        le=86_400,
        alias="FLEET_OUTSIDE_START_S",
        description="Seconds for which another system may claim what it was allowed; after that it asks again.",
    )
    fleet_outside_run_s: Finite = Field(
        default=3600.0,
        ge=10,
        le=604_800,
        alias="FLEET_OUTSIDE_RUN_S",
        description="Seconds after its claim in which it has to say how it ended; after that the outcome is unknown.",
    )
    fleet_gate_pass_s: Finite = Field(
        default=86_400.0,
        ge=0,
        le=2_592_000,
        alias="FLEET_GATE_PASS_S",
        description="Seconds for which a gate stays open for one and the same revision, as long as policy agrees.",
    )


ServiceName = Annotated[str, AfterValidator(validators.fleet_name)]
WebUrl = Annotated[str, AfterValidator(validators.web_url)]


class ScalingSettings(BaseModel):
    """Times are in seconds."""

    fleet_autoscaler: bool = Field(
        default=False, alias="FLEET_AUTOSCALER", description="Whether replica counts follow load."
    )
    fleet_autoscaler_interval: Finite = Field(
        default=60.0,
        ge=1,
        le=86_400,
        alias="FLEET_AUTOSCALER_INTERVAL",
        description="Seconds between passes of the autoscaler.",
    )
    scaling_prometheus_url: WebUrl | None = Field(
        default=None, alias="SCALING_PROMETHEUS_URL", description="The Prometheus that scaling signals are read from."
    )
    fleet_worker_service: ServiceName | None = Field(
        default=None,
        alias="FLEET_WORKER_SERVICE",
        description="The service whose replicas work on the plane's own queue: queue_depth and consumer_lag are its.",
    )
    intent_max_age_s: Finite = Field(
        default=300.0,
        ge=1,
        le=86_400,
        alias="INTENT_MAX_AGE_S",
        description="Seconds that an accepted scale intent may wait to be carried out; then it is rejected.",
    )
    intent_converge_s: Finite = Field(
        default=600.0,
        ge=1,
        le=86_400,
        alias="INTENT_CONVERGE_S",
        description="Seconds that an executed scale intent has until observers saw it hold.",
    )
    question_absent_s: Finite = Field(
        default=180.0,
        ge=0,
        le=86_400,
        alias="QUESTION_ABSENT_S",
        description="Seconds that load may ask for something else before a question to a person is withdrawn.",
    )
    question_silent_s: Finite = Field(
        default=600.0,
        ge=1,
        le=86_400,
        alias="QUESTION_SILENT_S",
        description="Seconds without evidence after which a question about a count is withdrawn, and not granted.",
    )
    question_floor_s: Finite = Field(
        default=300.0,
        ge=0,
        le=86_400,
        alias="QUESTION_FLOOR_S",
        description="Seconds at least between two replacements of a question about one service's count.",
    )
    ledger_skew_s: Finite = Field(
        default=5.0,
        ge=0,
        le=60,
        alias="LEDGER_SKEW_S",
        description="Seconds that an execution may be dated ahead and count as now; beyond it cooldowns are unknown.",
    )
    fleet_metrics_open: bool = Field(
        default=False, alias="FLEET_METRICS_OPEN", description="Whether /metrics answers without a token."
    )


class CircuitBreakerSettings(BaseModel):
    """Thresholds of unhealthy services at which automatic repair stops. The larger of the two applies."""

    fleet_storm_min: int = Field(
        default=3, ge=1, le=100_000, alias="FLEET_STORM_MIN", description="Sick services that open the storm breaker."
    )
    fleet_storm_percent: Finite = Field(
        default=30.0,
        ge=1,
        le=100,
        alias="FLEET_STORM_PERCENT",
        description="Percent of a scope's services that have to be sick for it.",
    )


class NotificationSettings(BaseModel):
    """Times are in seconds."""

    blocked_page_s: Finite = Field(
        default=300.0,
        ge=1,
        le=86_400,
        alias="BLOCKED_PAGE_S",
        description="Seconds that a service is down with its repair held up before people are told.",
    )
    fleet_public_url: WebUrl | None = Field(
        default=None, alias="FLEET_PUBLIC_URL", description="The console's address, for links in notifications."
    )
    fleet_heartbeat_url: Annotated[SecretStr, BeforeValidator(validators.web_url)] | None = Field(
        default=None, alias="FLEET_HEARTBEAT_URL", description="A URL that is requested while the plane is ready."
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
        description="The installed signal provider (entry point) that alone answers for scaling signals.",
    )
