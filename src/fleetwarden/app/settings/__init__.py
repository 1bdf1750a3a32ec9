"""Plane settings, from the environment, then the folder's `.env`, then the defaults.

The environment is passed in explicitly, so tests and planes follow the same rules. A misspelt or out-of-range setting
is an error that gives its name, location and reason; it never falls back to the default. Settings of unimplemented
features accept only their default. Secrets print as asterisks and never appear in messages.
"""

import socket
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from difflib import get_close_matches
from pathlib import Path
from typing import Annotated, Any, Literal

import msgspec
from pydantic import (
    AfterValidator,
    BeforeValidator,
    ConfigDict,
    Field,
    PrivateAttr,
    SecretStr,
    ValidationError,
)

from fleetwarden._secret_files import read_secret
from fleetwarden.adapters.files.documents import find_yaml, read_document
from fleetwarden.adapters.files.yaml_tree import decode
from fleetwarden.app.settings import validators
from fleetwarden.app.settings.sections import (
    ApprovalSettings,
    CircuitBreakerSettings,
    EventSettings,
    ExternalSettings,
    LabelSettings,
    NotificationSettings,
    ScalingSettings,
    SignOnSettings,
)
from fleetwarden.app.settings.validators import ACTUATORS, WEAK_TOKEN_CHARACTERS
from fleetwarden.domain.errors import Misconfigured, Problem
from fleetwarden.domain.parsing.env_file import parse_env
from fleetwarden.domain.parsing.spellings import as_boolean, as_seconds, unquoted
from fleetwarden.domain.sharding import SHARDS_MAX
lazy from fleetwarden.app.settings.rotating_secrets import StoreAddress
lazy from fleetwarden.store.postgresql.session import place

__all__ = [
    "ACTUATORS",
    "ALIASES",
    "CLIENT_VARIABLES",
    "ENV_FILE",
    "GENERATED",
    "STORE_FILE",
    "Settings",
    "configuration_files",
    "evidence_age_s",
    "load_settings",
]

FILE_SUFFIX = "_FILE"  # every secret setting NAME can be given as NAME_FILE
ENV_FILE = ".env"
ENVIRONMENT = "environment"
STORE_FILE = "fleetwarden.db"
GENERATED = "generated"  # in the data folder: the configuration of `up --from`
SELF_SIGNED = "self-signed.pem"
OURS = (
    "FLEET_",
    "ACTION_POLICY_",
    "DEPLOY_WATCH_",
    "INTENT_",
    "LEDGER_",
    "SCALING_",
)  # unknown names with these prefixes are errors
CLIENT_VARIABLES = (
    "DOCKER_HOST",
    "DOCKER_CONTEXT",
    "DOCKER_CONFIG",
    "DOCKER_TLS_VERIFY",
    "DOCKER_CERT_PATH",
    "KUBECONFIG",
)
OURS_IN_ENVIRONMENT = OURS[:3]  # other programs may use SCALING_… there


LogLevel = Annotated[Literal["debug", "info", "warning", "error"], BeforeValidator(validators.lower)]
Finite = Annotated[float, Field(allow_inf_nan=False)]
Host = Annotated[str, AfterValidator(validators.host)]
WebUrl = Annotated[str, AfterValidator(validators.web_url)]


class Settings(
    ApprovalSettings,
    EventSettings,
    ExternalSettings,
    CircuitBreakerSettings,
    ScalingSettings,
    NotificationSettings,
    SignOnSettings,
    LabelSettings,
):
    """All settings of one plane or one command, valid and frozen.  Paths are absolute.

    The name in the environment is each field's alias.
    """

    model_config = ConfigDict(frozen=True, extra="forbid", hide_input_in_errors=True, validate_default=False)

    # --- files
    config_dir: Path = Field(
        alias="FLEET_CONFIG", description="Configuration folder. Cannot be set in `.env`. Default: `./fleet`."
    )
    fleet_registry_path: Path = Field(
        alias="FLEET_REGISTRY_PATH",
        description="The [registry](fleet-yml.md) of services. Default: `fleet.yml` in the configuration folder.",
    )
    fleet_desired_state_path: Path | None = Field(
        default=None,
        alias="FLEET_DESIRED_STATE_PATH",
        description="The [overlay](fleet-yml.md#desired-stateyml) for the registry. If set, the file "
        "must exist. Default: "
        "`desired-state.yml` in the configuration folder, if present.",
    )
    action_policy_path: Path | None = Field(
        default=None,
        alias="ACTION_POLICY_PATH",
        description="The [policy](policy-yml.md). Default: `policy.yml` in the configuration folder, else the "
        "built-in policy.",
    )
    fleet_config_poll_s: Finite = Field(
        default=5.0,
        ge=0.2,
        le=3600,
        alias="FLEET_CONFIG_POLL_S",
        description="Polling interval for configuration changes.",
    )

    # --- this plane
    fleet_data_dir: Path = Field(
        alias="FLEET_DATA_DIR",
        description="Folder for the store, logs and `admin.token`. If unset, a command with `--config` refuses a "
        "plane that runs another configuration. Default: `.fleetwarden` in the working directory.",
    )
    fleet_retention_days: int | None = Field(
        default=None,
        ge=7,
        le=3650,
        alias="FLEET_RETENTION_DAYS",
        description="Days of history to keep in the store. Older ledger rows are "
        "[archived](../how-to/back-up-and-restore.md#limit-growth) "
        "and other old rows deleted. Default: keep everything.",
    )
    fleet_archive_dir: Path | None = Field(
        default=None,
        alias="FLEET_ARCHIVE_DIR",
        description="Folder for archived ledger ranges. Default: `archive` in the data folder.",
    )
    fleet_store_url: Annotated[SecretStr, AfterValidator(validators.store_url)] = Field(
        alias="FLEET_STORE_URL",
        description="Database URL; never displayed. In-memory databases are rejected. Accepts `sqlite:///PATH`, a "
        "path or `postgresql://…`. Default: `fleetwarden.db` in the data folder.",
    )
    fleet_store_url_file: Path | None = Field(
        default=None,
        alias="FLEET_STORE_URL_FILE",
        description="File with the database URL, read per connection to allow password rotation. Changing host or "
        "database needs a restart.",
    )
    fleet_id: Annotated[str, AfterValidator(validators.fleet_name)] | None = Field(
        default=None,
        alias="FLEET_ID",
        description="Fleet name, used to mark processes and find them after a restart. Default: generated and stored.",
    )
    fleet_host: Host = Field(
        alias="FLEET_HOST",
        description="This host's name, matched against `host` in the registry. Default: the machine's host name.",
    )
    fleet_update_first: str = Field(
        default="",
        alias="FLEET_UPDATE_FIRST",
        description="With [several hosts](../how-to/several-hosts.md): the `FLEET_HOST` that takes a new image first, "
        "if it runs that image.",
    )
    fleet_log_level: Annotated[Literal["debug", "info", "warning", "error"], BeforeValidator(validators.lower)] = Field(
        default="info", alias="FLEET_LOG_LEVEL", description="Minimum log level."
    )

    # --- API and command line
    fleet_http_host: str = Field(
        default="127.0.0.1",
        min_length=1,
        pattern=r"^[A-Za-z0-9.:_-]+$",
        alias="FLEET_HTTP_HOST",
        description="Listen address. Anything but loopback requires TLS or `FLEET_HTTP_PROXY`.",
    )
    fleet_http_port: int = Field(
        default=8800, ge=0, le=65_535, alias="FLEET_HTTP_PORT", description="Listen port; 0 picks a free one."
    )
    fleet_http_tls_cert_file: Path | None = Field(
        default=None,
        alias="FLEET_HTTP_TLS_CERT_FILE",
        description="TLS certificate chain, read at startup. PEM format.",
    )
    fleet_http_tls_key_file: Path | None = Field(
        default=None, alias="FLEET_HTTP_TLS_KEY_FILE", description="TLS private key; required with the certificate."
    )
    fleet_http_tls_self_signed: bool = Field(
        default=False,
        alias="FLEET_HTTP_TLS_SELF_SIGNED",
        description="Serves TLS with a certificate that the plane makes and keeps in its data folder, for the host of "
        "`FLEET_PUBLIC_URL`. It excludes the two files.",
    )
    fleet_http_proxy: Annotated[tuple[str, ...], BeforeValidator(validators.networks)] | None = Field(
        default=None,
        alias="FLEET_HTTP_PROXY",
        description="Trusted TLS-terminating proxies. Other remote clients are refused. Comma-separated addresses or "
        "networks.",
    )
    fleet_url: WebUrl | None = Field(
        default=None, alias="FLEET_URL", description="URL of the plane, for the CLI. Default: the local plane."
    )
    fleet_token: SecretStr | None = Field(
        default=None,
        alias="FLEET_TOKEN",
        description="API token for the CLI. Default: `admin.token` of the data folder.",
    )
    fleet_admin_token: SecretStr | None = Field(
        default=None,
        alias="FLEET_ADMIN_TOKEN",
        description="Initial admin token. Use at least 16 characters. Default: generated into `admin.token`.",
    )
    fleet_token_file: Path | None = Field(
        default=None, alias="FLEET_TOKEN_FILE", description="File with the CLI's token, read for each request."
    )
    fleet_admin_token_file: Path | None = Field(
        default=None,
        alias="FLEET_ADMIN_TOKEN_FILE",
        description="File with the admin token. A change replaces the token at the next configuration poll.",
    )

    # --- acting
    fleet_actuator: Annotated[tuple[str, ...], BeforeValidator(validators.actuators)] = Field(
        default=("dryrun",),
        alias="FLEET_ACTUATOR",
        description="Comma-separated substrates to act on: `process`, `docker`, `kubernetes` (alias `k8s`) or a "
        "[plug-in](../how-to/extend-in-python.md#plug-ins). `dryrun` only simulates, and cannot be "
        "combined with others.",
    )
    fleet_executor_threads: int = Field(
        default=8, ge=1, le=256, alias="FLEET_EXECUTOR_THREADS", description="Maximum concurrent substrate calls."
    )
    fleet_executor_threads_min: int | None = Field(
        default=None,
        ge=1,
        le=256,
        alias="FLEET_EXECUTOR_THREADS_MIN",
        description="Size the [worker pool](../how-to/postgresql.md#worker-pools) by queue depth, from this number "
        "up to `FLEET_EXECUTOR_THREADS`. Default: a quarter of that with shards, and otherwise a fixed size.",
    )
    fleet_shards: int = Field(
        default=1,
        ge=1,
        le=SHARDS_MAX,
        alias="FLEET_SHARDS",
        description="Number of [shards](../how-to/postgresql.md#scale-out) that the planes on PostgreSQL "
        "divide among them. "
        "With 1, one plane leads and the others stand by.",
    )
    fence_gap_max_s: Finite = Field(
        default=2.0,
        ge=0.1,
        le=60,
        alias="FLEET_FENCE_GAP_MAX_S",
        description="Longest delay between an action's final check and its call; after that the call is skipped. Must"
        " be below `FLEET_LEASE_TTL_S`.",
    )
    foreign_hold_s: Finite = Field(
        default=1800.0,
        ge=1,
        le=604_800,
        alias="FOREIGN_HOLD_S",
        description="How long [drift](../how-to/freeze.md#overrides-and-drift) is left in place for an operator "
        "to review.",
    )
    fleet_prepared_ttl_s: Finite = Field(
        default=120.0,
        ge=1,
        le=86_400,
        alias="FLEET_PREPARED_TTL_S",
        description="An authorised action that has not started by then expires and releases its budget.",
    )
    fleet_lease_ttl_s: Finite = Field(
        default=15.0,
        ge=3,
        le=600,
        alias="FLEET_LEASE_TTL_S",
        description="Lease lifetime, and so the failover delay on PostgreSQL. An executor's lease lasts as long as "
        "its calls may take. On SQLite, where no plane takes over, a controller's lease lasts at least a minute.",
    )

    # --- controllers
    fleet_reconciler: bool = Field(
        default=False,
        alias="FLEET_RECONCILER",
        description="Enables the reconciler. Approved actions and playbooks also run without it.",
    )
    fleet_reconciler_interval: Finite = Field(
        default=120.0,
        ge=0.2,
        le=86_400,
        alias="FLEET_RECONCILER_INTERVAL",
        description="Interval between full reconciler passes.",
    )
    fleet_reconciler_max_actions: int = Field(
        default=5,
        ge=1,
        le=100_000,
        alias="FLEET_RECONCILER_MAX_ACTIONS",
        description="Maximum actions per pass. Raise it together with the policy's limits.",
    )
    deploy_watch_window: Finite = Field(
        default=300.0,
        ge=1,
        le=86_400,
        alias="DEPLOY_WATCH_WINDOW",
        description="Duration of the watch after an action.",
    )

    deploy_watch_poll: Finite = Field(
        default=15.0,
        ge=1,
        le=3_600,
        alias="DEPLOY_WATCH_POLL",
        description="Probe interval of a watch. Must be below `DEPLOY_WATCH_WINDOW`.",
    )

    fleet_insecure_registries: str = Field(
        default="",
        alias="FLEET_INSECURE_REGISTRIES",
        description="Image registries, as `HOST[:PORT]` with commas, that `follow` may ask without TLS or without"
        " verifying it. Loopback registries need no entry.",
    )

    # --- Kubernetes
    fleet_actuator_k8s_namespace: str = Field(
        default="platform",
        alias="FLEET_ACTUATOR_K8S_NAMESPACE",
        description="If set explicitly, `discover kubernetes` lists only this namespace. The default has no effect:"
        " all are listed. Never part of a workload's identity.",
    )

    _sources: dict[str, str] = PrivateAttr(default_factory=dict)
    _client_variables: dict[str, str] = PrivateAttr(default_factory=dict)
    _warnings: tuple[Problem, ...] = PrivateAttr(default=())

    @property
    def archive_dir(self) -> Path:
        """The folder of the ledger archive."""
        return self.fleet_archive_dir or self.fleet_data_dir / "archive"

    @property
    def generated(self) -> bool:
        """Whether the configuration is that of `up --from`."""
        return self.config_dir == self.fleet_data_dir / GENERATED

    @property
    def certificate_file(self) -> Path:
        """The certificate that a plane with TLS serves. A self-signed certificate's file has its key too."""
        return self.fleet_http_tls_cert_file or self.fleet_data_dir / SELF_SIGNED

    def config_file(self, name: str) -> Path:
        """The path of a configuration file such as `policy.yml`, which may also be spelt `.yaml`."""
        return find_yaml(self.config_dir / name)

    @property
    def store_url(self) -> str:
        """The store URL including its password. Use it only to connect."""
        return self.fleet_store_url.get_secret_value()

    @property
    def store_address(self) -> str | Callable[[], str]:
        """The store URL, or a function that re-reads its file for each connection."""
        if self.fleet_store_url_file is None or not self.store_url.startswith(SERVERS):
            return self.store_url
        start = self.fleet_store_url_file.parent
        return StoreAddress(
            self.fleet_store_url_file, self.store_url, normal=lambda address: _address(address, start), place=place
        )

    @property
    def sources(self) -> Mapping[str, str]:
        """Where each setting that is not a default was written: `environment`, `.env:LINE` or `--config`."""
        return dict(self._sources)

    @property
    def client_variables(self) -> Mapping[str, str]:
        """Variables of the substrates' client libraries, such as DOCKER_HOST, from the environment or `.env`."""
        return dict(self._client_variables)

    @property
    def warnings(self) -> tuple[Problem, ...]:
        """Warnings about ineffective or inadvisable settings."""
        return self._warnings


ALIASES: Mapping[str, str] = {str(field.alias): name for name, field in Settings.model_fields.items()}
SECRETS = frozenset(
    {"FLEET_STORE_URL", "FLEET_TOKEN", "FLEET_ADMIN_TOKEN", "FLEET_HEARTBEAT_URL", "FLEET_OIDC_CLIENT_SECRET"}
    | {"FLEET_NOTIFY"}
)
PATHS = frozenset(
    {"FLEET_REGISTRY_PATH", "FLEET_DESIRED_STATE_PATH", "ACTION_POLICY_PATH", "FLEET_DATA_DIR"}
    | {name + FILE_SUFFIX for name in SECRETS}
    | {"FLEET_HTTP_TLS_CERT_FILE", "FLEET_HTTP_TLS_KEY_FILE", "FLEET_ARCHIVE_DIR"}
)
DURATIONS = ("_S", "_INTERVAL", "_WINDOW", "_POLL")  # suffixes of the settings in seconds
SERVERS = ("postgresql://",)


class _Written(msgspec.Struct, frozen=True):
    """A raw setting and its location. Relative paths are resolved from `start`."""

    value: str
    file: str
    line: int
    start: Path

    @property
    def source(self) -> str:
        return f"{self.file}:{self.line}" if self.line else self.file

    def problem(self, reason: str) -> Problem:
        return Problem(self.file, self.line, reason)


def load_settings(config_dir: Path | None, environ: Mapping[str, str], *, working_dir: Path | None = None) -> Settings:
    """Read and check all settings.  Raises Misconfigured with every problem found.

    `config_dir` is what `--config` named, or None.  A relative path in `.env` starts from the folder that holds it, any
    other one from the working directory.  An empty value counts as not written.
    """
    working_dir = (working_dir or Path.cwd()).absolute()
    problems: list[Problem] = []
    warnings: list[Problem] = []
    folder = _resolve_config_folder(config_dir, environ, working_dir)
    written = _from_env_file(folder, problems, warnings)
    written |= _from_environment(environ, working_dir, warnings)
    client = _client_variables(written)
    defaults, values = _defaults(folder, working_dir), dict[str, Any]()
    written |= _from_secret_files(written, environ, problems)
    for name, setting in written.items():
        try:
            values[name] = _as_path(setting, environ) if name in PATHS else _as_value(name, setting.value)
        except ValueError as error:
            problems.append(setting.problem(f"{name}: {error}"))
    data_dir = values.get("FLEET_DATA_DIR", defaults["FLEET_DATA_DIR"])
    defaults["FLEET_STORE_URL"] = f"sqlite:///{data_dir / STORE_FILE}"
    if "FLEET_STORE_URL" in written:
        values["FLEET_STORE_URL"] = _store(written["FLEET_STORE_URL"])
    settings = _validated(defaults | values, defaults, written, problems)
    problems += _contradictions(settings, written)
    warnings += (*_weak_tokens(settings, written), *_unused(settings, written))
    if problems:
        count = len(problems)
        raise Misconfigured(f"settings: {count} problem{'s' if count > 1 else ''}", sorted(problems))
    settings._sources.update({name: setting.source for name, setting in written.items()})  # noqa: SLF001 - made here
    settings._client_variables.update(client)  # noqa: SLF001 - made here
    settings._warnings = tuple(sorted(warnings))  # noqa: SLF001 - made here
    return settings


def _client_variables(written: dict[str, _Written]) -> dict[str, str]:
    """Take the clients' variables out of `written`, and add the settings that providers read."""
    client = {name: written.pop(name).value for name in CLIENT_VARIABLES if name in written}
    shared = ("FLEET_ACTUATOR", "FLEET_ACTUATOR_K8S_NAMESPACE")
    return client | {name: written[name].value for name in shared if name in written}


def _resolve_config_folder(config_dir: Path | None, environ: Mapping[str, str], working_dir: Path) -> Path:
    named = environ.get("FLEET_CONFIG", "").strip()
    if config_dir is None and not named:
        return _or_generated(working_dir / "fleet", environ, working_dir)
    source = "--config" if config_dir is not None else "FLEET_CONFIG"
    folder = working_dir / (config_dir if config_dir is not None else named)
    if not folder.is_dir():
        reason = "does not exist" if not folder.exists() else "is not a folder"
        raise Misconfigured(
            f"{source}: {folder} {reason}", hint="fleetwarden init DIR makes a configuration folder to start from"
        )
    return _or_generated(folder, environ, working_dir) if config_dir is None else folder


def _or_generated(folder: Path, environ: Mapping[str, str], working_dir: Path) -> Path:
    """Return `folder`, or the folder that `up --from` has generated if `folder` has no configuration."""
    named = _Written(environ.get("FLEET_DATA_DIR", "").strip() or ".fleetwarden", ENVIRONMENT, 0, working_dir)
    with suppress(OSError, ValueError):
        if (generated := _as_path(named, environ) / GENERATED).is_dir() and not configuration_files(folder):
            return generated
    return folder


def configuration_files(folder: Path) -> list[str]:
    found = folder.iterdir() if folder.is_dir() else ()
    return sorted(file.name for file in found if file.name == ENV_FILE or file.suffix in (".yml", ".yaml"))


def _from_environment(environ: Mapping[str, str], working_dir: Path, warnings: list[Problem]) -> dict[str, _Written]:
    written: dict[str, _Written] = {}
    for name, value in environ.items():
        if name in ALIASES or name in CLIENT_VARIABLES:
            if unquoted(value) and name != "FLEET_CONFIG":
                written[name] = _Written(value.strip(), ENVIRONMENT, 0, working_dir)
        elif name.startswith(OURS_IN_ENVIRONMENT):
            warnings.append(Problem(ENVIRONMENT, 0, f"{name} is not a setting and has no effect{_close(name)}"))
    return written


def _from_env_file(folder: Path, problems: list[Problem], warnings: list[Problem]) -> dict[str, _Written]:
    document = read_document(folder / ENV_FILE, ENV_FILE)
    written: dict[str, _Written] = {}
    if document.data is None:
        if document.problem:
            problems.append(Problem(ENV_FILE, 0, document.problem))
        return written
    try:
        assignments, found = parse_env(decode(document.data, ENV_FILE), ENV_FILE)
    except Misconfigured as error:
        problems += error.problems
        return written
    problems += found
    for assignment in assignments:
        if assignment.name == "FLEET_CONFIG":
            problems.append(
                Problem(ENV_FILE, assignment.line, "FLEET_CONFIG names the folder of this very file: set it outside")
            )
        elif assignment.name in ALIASES or assignment.name in CLIENT_VARIABLES:
            if assignment.value.strip():
                written[assignment.name] = _Written(assignment.value.strip(), ENV_FILE, assignment.line, folder)
        elif assignment.name.upper().startswith(OURS) or _close(assignment.name):
            problems.append(
                Problem(ENV_FILE, assignment.line, f"unknown setting {assignment.name}{_close(assignment.name)}")
            )
        else:
            warnings.append(Problem(ENV_FILE, assignment.line, f"{assignment.name} is not a setting and has no effect"))
    return written


def _as_value(name: str, text: str) -> str | float | bool:
    """Read a switch or a duration. Any other text is left to validation, without its quotes unless it is a secret."""
    if name in SECRETS:
        return text
    value: float | bool | None = None
    if Settings.model_fields[ALIASES[name]].annotation is bool:
        value = as_boolean(text)
    elif name.endswith(DURATIONS):
        value = as_seconds(text)
    return unquoted(text) if value is None else value


def _as_path(one: _Written, environ: Mapping[str, str]) -> Path:
    """Convert a setting to an absolute path. `~` is the home directory that the environment names."""
    path = one.start / one.value
    if one.value == "~" or one.value.startswith("~/"):
        if not environ.get("HOME"):
            raise ValueError("begins with ~, but the environment names no HOME")
        path = Path(environ["HOME"]) / one.value[2:]
    return path.resolve() if ".." in path.parts else path


def _defaults(folder: Path, working_dir: Path) -> dict[str, Any]:
    """Return the defaults that depend on the folders. All others are in `Settings`."""
    return {
        "FLEET_CONFIG": folder,
        "FLEET_REGISTRY_PATH": folder / "fleet.yml",
        "FLEET_DATA_DIR": working_dir / ".fleetwarden",
        "FLEET_HOST": socket.gethostname(),
    }


def _from_secret_files(
    written: dict[str, _Written], environ: Mapping[str, str], problems: list[Problem]
) -> dict[str, _Written]:
    """Read NAME_FILE secrets. Giving both forms in one source is an error; otherwise the environment wins."""
    found: dict[str, _Written] = {}
    for name in sorted(SECRETS):
        plain, named = written.get(name), written.get(name + FILE_SUFFIX)
        if named is None:
            continue
        if plain is not None and plain.file == named.file:
            problems.append(named.problem(f"{name} and {name}{FILE_SUFFIX} are both given: leave one out"))
        elif plain is not None and plain.file == ENVIRONMENT:
            del written[name + FILE_SUFFIX]
        else:
            try:
                file = _as_path(named, environ)
                found[name] = _Written(read_secret(file), str(file), 0, file.parent)
            except ValueError as error:
                problems.append(named.problem(f"{name}{FILE_SUFFIX}: {error}"))
    return found


def _store(one: _Written) -> str:
    """The store's address, with an absolute path if it is a file."""
    return _address(one.value, one.start)


def _address(address: str, start: Path) -> str:
    for old in ("postgres://", "postgresql+psycopg://"):
        if address.startswith(old):
            address = "postgresql://" + address.removeprefix(old)
    if "://" not in address:
        return f"sqlite:///{start / address}"
    path = address.removeprefix("sqlite:///")
    return f"sqlite:///{start / path}" if path and path != address else address


def _validated(
    values: dict[str, Any], defaults: Mapping[str, Any], written: Mapping[str, _Written], problems: list[Problem]
) -> Settings:
    """Validate the settings, recording and dropping invalid values so that the rest can still be checked."""
    try:
        return Settings.model_validate(values)
    except ValidationError as error:
        for detail in error.errors(include_url=False, include_input=False, include_context=False):
            name = str(detail["loc"][0])
            source = written[name] if name in written else _Written(str(values[name]), f"default of {name}", 0, Path())
            shown = "" if name in SECRETS else f" {source.value[:80]!r}"
            reason = detail["msg"].removeprefix("Value error, ")
            problems.append(source.problem(f"{name}{shown}: {reason[:1].lower() + reason[1:]}"))
            if name not in written:
                raise Misconfigured(f"settings: {name} has to be set", problems) from None
            del values[name]
    return Settings.model_validate(dict(defaults) | values)


def _contradictions(settings: Settings, written: Mapping[str, _Written]) -> Iterable[Problem]:
    gap, ttl = "FLEET_FENCE_GAP_MAX_S", "FLEET_LEASE_TTL_S"
    yield from _below(settings, written, gap, ttl, "a lease outlives the start of a call")
    yield from _below(
        settings, written, "DEPLOY_WATCH_POLL", "DEPLOY_WATCH_WINDOW", "a watch must probe before it ends"
    )
    if (settings.fleet_executor_threads_min or 0) > settings.fleet_executor_threads:
        yield written["FLEET_EXECUTOR_THREADS_MIN"].problem(
            f"FLEET_EXECUTOR_THREADS_MIN is above FLEET_EXECUTOR_THREADS ({settings.fleet_executor_threads}): lower it"
        )
    halves = ("FLEET_HTTP_TLS_CERT_FILE", "FLEET_HTTP_TLS_KEY_FILE")
    given = [name for name in halves if getattr(settings, ALIASES[name]) is not None]
    if len(given) == 1:
        [missing] = set(halves) - set(given)
        yield written[given[0]].problem(f"{given[0]} and {missing} belong together: give both or neither")
    if given and settings.fleet_http_tls_self_signed:
        yield written[given[0]].problem(f"{given[0]} excludes FLEET_HTTP_TLS_SELF_SIGNED: remove one")


def _unused(settings: Settings, written: Mapping[str, _Written]) -> Iterable[Problem]:
    for name in (str(field.alias) for field in LabelSettings.model_fields.values()):
        if name in written and not settings.generated:
            yield written[name].problem(f"{name} has no effect without up --from: the files decide")


def _below(settings: Settings, written: Mapping[str, _Written], low: str, high: str, why: str) -> Iterable[Problem]:
    """Require setting `low` to be below `high`, reporting at whichever was set explicitly."""
    least, upper = getattr(settings, ALIASES[low]), getattr(settings, ALIASES[high])
    if least >= upper and low in written:
        yield written[low].problem(f"{low} ({least:g}) has to be below {high} ({upper:g}): {why}")
    elif least >= upper:
        yield written[high].problem(f"{high} ({upper:g}) has to be above {low} ({least:g}): {why}")


def _weak_tokens(settings: Settings, written: Mapping[str, _Written]) -> Iterable[Problem]:
    token = settings.fleet_admin_token
    if token is not None and len(token.get_secret_value()) < WEAK_TOKEN_CHARACTERS:
        reason = f"FLEET_ADMIN_TOKEN has fewer than {WEAK_TOKEN_CHARACTERS} characters: it can be guessed"
        yield written["FLEET_ADMIN_TOKEN"].problem(reason)


def _close(name: str) -> str:
    found = get_close_matches(name.upper(), list(ALIASES), n=3, cutoff=0.8)
    last_word = name.upper().rpartition("_")[2]
    found.sort(key=lambda each: not each.endswith(f"_{last_word}"))
    return f" (did you mean {found[0]}?)" if found else ""


def _shown(default: object) -> str:
    return "not set" if default is None else f"{default:g}" if isinstance(default, float) else str(default)


def evidence_age_s(settings: Settings) -> float:
    """Return the maximum evidence age: two reconciler intervals, with a minimum that allows for a slow probe."""
    return max(2.0 * settings.fleet_reconciler_interval, 10.0)
