"""A container as the engine reports it, and the replica status that follows from its state."""

import json
import re
import signal
from collections.abc import Callable, Mapping
from datetime import datetime
from enum import StrEnum, auto
from itertools import pairwise
from typing import Any, Self

import msgspec

from fleetwarden.adapters.substrates.docker import labels
from fleetwarden.adapters.substrates.docker.client.podman import is_podman
from fleetwarden.adapters.substrates.docker.workloads import configuration, start_lock
from fleetwarden.domain.actions import Revision
from fleetwarden.domain.availability.allowance import names_database
from fleetwarden.domain.availability.crash_loops import RUNS_JUDGED, EndedRun
from fleetwarden.domain.busy.choice import FINISH_S
from fleetwarden.domain.fleet import Inactive, InstanceStatus, ObservedService
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.records import Record
from fleetwarden.domain.secrets.redaction import harmless_words, redact_error, redact_output, withheld
from fleetwarden.domain.wall_time import from_wall

STOP_TIMEOUT_S = 10  # the engine's default
SAVE_TIMEOUT_S = 60  # in its place for the release of a container with data, which may save that when it stops
UNFINISHED = "interrupted action"
JOB_RUN_MAX: Micros = 3600 * SECOND
PROBE_OUTPUT_MAX = 160
WITHHELD = withheld("let the plane read its folders and GET /containers/ID/archive")
CLONED = ("Id", "Name", "Config", "HostConfig", "Mounts", "NetworkSettings", "ImageManifestDescriptor")
_NO_DATA = re.compile(r"\.sock(et)?$|^/etc/(localtime|timezone)$|^/(proc|sys|dev/(bus|dri|log|net|shm|snd))(/|$)")
_UNDECIDED = {"starting": InstanceStatus.STARTING, "unreachable": InstanceStatus.UNKNOWN}


class ExitCause(StrEnum):
    """Why a container is not running.  An inspection cannot tell; only the engine's events can."""

    EXITED = auto()  # by itself
    ENGINE_SHUTDOWN = auto()
    STOPPED = auto()
    STOPPED_BY_US = auto()
    SCALED_TO_ZERO = auto()
    REMOVED = auto()  # by a scale-down, which deletes it once it has exited
    INTERRUPTED = auto()  # the plane stopped it as one step of a restart, replacement or removal
    UNKNOWN = auto()


class Container(Record):
    """The fields of an inspection that the substrate uses.  Times are by the engine's clock."""

    id: str
    name: str
    revision: Revision  # its version is the image reference
    image_id: str
    settings: Mapping[str, str]  # a digest of each
    number: int  # within its Compose service
    state: str  # created, running, paused, restarting, removing, exited or dead; on Podman also stopping
    health: str  # starting, healthy, unhealthy or unreachable; "" without a health check
    probe_output: str
    probed: tuple[Micros, Micros] | None  # see `ObservedInstance`; no event announces a change
    exit_code: int
    oom_killed: bool
    created_at: Micros
    started_at: Micros
    finished_at: Micros
    restart_count: int
    restart_policy: str  # "" if it has none
    retries_max: int  # of the restart policy `on-failure:N`; otherwise 0
    stop_signal: int
    stop_timeout_s: int
    startup_s: float  # how long its health check can stay undecided
    env: Mapping[str, str]
    labels: Mapping[str, str]
    namespaces: Mapping[str, str]  # the container that owns its network, pid or ipc namespace, if another does
    auto_remove: bool
    exclusive: str  # a resource that a second replica could not have, or ""
    address: str = ""  # its first IP address; "" if it shares another container's network, or has none
    disconnected: bool = False  # it runs, and has lost all its networks
    published: tuple[int, ...] = ()  # its own TCP ports that the host forwards to, in ascending order
    unpublished: bool = False  # none of the ports that it is to publish is bound
    shares_ports: bool = False  # with the host or another container
    writable: str = ""  # the first volume or bind mount that it may write to
    platform: str = ""  # only the containerd image store reports it
    probed_by_plane: bool = False  # its health is that of a declared check
    check_unproven: bool = False  # that check cannot run, or has never passed for this workload
    start_error: str = ""  # the end of the engine's chain of causes
    failing: bool = False  # its latest probe failed; no event announces that
    start_period_s: float = 0.0
    repair_timeout_s: int = STOP_TIMEOUT_S  # the stop timeout in a restart while it is unhealthy
    default_timeout: bool = False  # it declares no stop timeout
    was_healthy: bool = False  # a probe of this run is known to have passed
    has_volume: bool = False
    names_database: bool = False
    unpaused: bool = False  # and not judged since; no event announces that it fails
    interactive: bool = False
    locked: bool = False  # see `start_lock`
    start_refused: bool = False  # by that lock, since its last run
    inspection: bytes = b""  # as JSON, the parts that a clone needs

    @classmethod
    def from_inspection(cls, body: Mapping[str, Any]) -> Self:
        body = start_lock.without_lock(body)
        state, config = body["State"], body["Config"]
        health, policy = state.get("Health") or {}, body["HostConfig"].get("RestartPolicy") or {}
        found = config.get("Labels") or {}
        (stop_timeout_s, repair_timeout_s), number = _stop_timeouts(config), found.get(labels.NUMBER, "")
        settings, check = configuration.setting_digests(body), config.get("Healthcheck") or {}
        passes = (micros(each["Start"]) for each in health.get("Log") or () if not each["ExitCode"])
        was_healthy, unpaused = max(passes, default=-1) >= micros(state["StartedAt"]), _is_unpaused(state, check)
        failing = bool(health.get("FailingStreak"))
        presumed = "healthy" if was_healthy and not failing else "starting"
        return cls(
            id=body["Id"],
            name=body["Name"].removeprefix("/"),
            revision=Revision(version=_version(body), definition=configuration.definition(body["Image"], settings)),
            image_id=body["Image"],
            locked=start_lock.LOCKED in body,
            start_refused=start_lock.REFUSED in body,
            settings=settings,
            number=int(number) if number.isdecimal() else 0,
            state=state["Status"],
            health=presumed if unpaused else health.get("Status", ""),
            was_healthy=was_healthy,
            unpaused=unpaused,
            interactive=bool(config.get("AttachStdin")),
            names_database=names_database(environment_of(config)),
            start_period_s=start_period_s(check) if health else 0,
            has_volume=any(each["RW"] and is_data_mount(each) for each in body.get("Mounts") or ()),
            probe_output=(health.get("Log") or [{}])[-1].get("Output", ""),
            probed=(0, 0) if unpaused else _probed(health, check),
            start_error=" ".join(": ".join(state.get("Error", "").removesuffix(": unknown").split(": ")[-2:]).split()),
            failing=failing,
            exit_code=state["ExitCode"],
            oom_killed=state["OOMKilled"],
            created_at=micros(body.get("Created", state["StartedAt"])),
            started_at=micros(state["StartedAt"]),
            finished_at=micros(state["FinishedAt"]),
            restart_count=body["RestartCount"],
            restart_policy="" if policy.get("Name") == "no" else policy.get("Name", ""),
            retries_max=policy.get("MaximumRetryCount", 0),
            stop_signal=_signal_number(config.get("StopSignal") or "TERM"),
            stop_timeout_s=stop_timeout_s,
            repair_timeout_s=repair_timeout_s,
            default_timeout=config.get("StopTimeout") is None,
            startup_s=_startup_s(check) if health else 0,
            env=environment_of(config),
            labels=found,
            namespaces={
                name: mode.removeprefix("container:")
                for name in ("network", "pid", "ipc")
                if (mode := body["HostConfig"].get(f"{name.title()}Mode", "")).startswith("container:")
            },
            auto_remove=body["HostConfig"]["AutoRemove"],
            exclusive=_exclusive_resource(body),
            inspection=msgspec.json.encode({part: body.get(part) for part in CLONED}),
            address=_address(body),
            disconnected=_is_disconnected(body),
            published=_published(body),
            unpublished=_is_unpublished(body),
            platform=platform_in(body),
            shares_ports=body["HostConfig"].get("NetworkMode", "").partition(":")[0] in ("host", "container"),
            writable=min(
                (each["Destination"] for each in body.get("Mounts") or () if each["RW"] and each["Type"] != "tmpfs"),
                default="",
            ),
        )

    @classmethod
    def removed(cls, inspection: bytes, image_id: str) -> Self:
        """Rebuild a container that may no longer exist from its stored `inspection` field."""
        never = "0001-01-01T00:00:00Z"
        state = {"Status": "removing", "ExitCode": 0, "OOMKilled": False, "StartedAt": never, "FinishedAt": never}
        return cls.from_inspection(json.loads(inspection) | {"Image": image_id, "State": state, "RestartCount": 0})

    @property
    def version(self) -> str:
        return self.revision.version

    @property
    def release_timeout_s(self) -> int:
        """The container's stop timeout in a deploy or rollback."""
        saves = self.has_volume and self.default_timeout and 0 < self.stop_timeout_s < SAVE_TIMEOUT_S
        return SAVE_TIMEOUT_S if saves else self.stop_timeout_s

    @property
    def scale_down_timeout_s(self) -> int:
        """The container's stop timeout in a scale-down."""
        is_default = self.default_timeout and self.stop_timeout_s == STOP_TIMEOUT_S
        return int(FINISH_S) if is_default else self.stop_timeout_s

    @property
    def restarts(self) -> bool:
        return bool(self.restart_policy)

    @property
    def outlasts_stop(self) -> bool:
        """Whether its restart policy could start it at a reboot although it was stopped."""
        is_suspended_by_stop = self.restart_policy == "unless-stopped" and not self.start_error
        return self.restarts and not is_suspended_by_stop

    @property
    def may_run(self) -> bool:
        """Whether it runs, or could after a reboot."""
        return self.alive or self.outlasts_stop

    @property
    def alive(self) -> bool:
        return self.state in ("running", "paused", "restarting", "stopping")

    @property
    def serving(self) -> bool:
        return self.state == "running" and self.health in ("", "healthy")

    @property
    def in_first_start(self) -> bool:
        return self.state == "running" and self.health == "starting" and not self.restart_count

    @property
    def unstarted(self) -> bool:
        """Whether the plane created it and has not started it."""
        return self.state == "created" and labels.ACTION in self.labels and not self.is_reset_job

    @property
    def is_reset_job(self) -> bool:
        """Whether a restore or a rollback has put it in the place of a job. Only Compose starts it."""
        return self.state == "created" and labels.AWAITED_BY in self.labels

    @property
    def fails_unproven_check(self) -> bool:
        return self.state == "running" and self.health == "unhealthy" and self.check_unproven

    @property
    def ended_like_a_job(self) -> bool:
        """Whether it ended after a short run, with no restart policy, health check or label that makes it a server."""
        server = self.restarts or self.health or labels.is_server(self.labels)
        return self.state == "exited" and not server and self.run_length < JOB_RUN_MAX

    @property
    def run_length(self) -> Micros:
        """The length of the container's last run. Valid only once that run has ended."""
        return self.finished_at - self.started_at

    @property
    def restarts_endlessly(self) -> bool:
        """Whether its restart policy has acted repeatedly, and sets no limit."""
        return self.restart_count > RUNS_JUDGED and not self.retries_max

    @property
    def identity(self) -> str:
        """Identifies this run of this container; see `restarted_by_request`."""
        return f"{self.id[:12]}:{self.started_at}:{self.restart_count}"

    def was_observed(self, observed: ObservedService | None, *, or_crashed_since: bool) -> bool:
        """Whether this run was. Another crash changes nothing for a replacement, and may follow every observation."""
        if observed is None:
            return True
        if or_crashed_since and self.restart_count:
            return any(seen.identity.startswith(f"{self.id[:12]}:") for seen in observed.instances)
        return any(seen.identity == self.identity for seen in observed.instances)

    @property
    def masked_start_error(self) -> str:
        """The engine's error may quote the container's command."""
        config = json.loads(self.inspection or b"{}").get("Config") or {}
        command = [*(config.get("Entrypoint") or ()), *(config.get("Cmd") or ())]
        return redact_error(self.start_error, command, self.env)

    @property
    def exit_description(self) -> str:
        return f"exited with code {self.exit_code}" + (" (out of memory)" if self.oom_killed else "")

    def failed_before(self, at: Micros) -> bool:
        """Whether it runs, and is unhealthy only by probes before that time."""
        return (self.state, self.health) == ("running", "unhealthy") and 0 < (self.probed or (0, 0))[1] < at

    def failed_probe_line(self, secrets: Callable[[], Mapping[str, str] | None]) -> str:
        """Return the redacted last line of the health check's output if the container runs and is unhealthy.

        Otherwise return "".
        """
        lines = self.probe_output.strip().splitlines() if (self.state, self.health) == ("running", "unhealthy") else []
        if not lines:
            return ""
        known = secrets()
        last_line = WITHHELD if known is None else next(redact_output(lines, {**self.env, **known}), "")
        return harmless_words([last_line], (self.name,))[0][:PROBE_OUTPUT_MAX]

    def status(self, cause: ExitCause, *, job: bool) -> tuple[InstanceStatus, str]:
        """The replica status with its explanation.  UNKNOWN marks containers that must be left alone.

        Health counts only while running: the engine reports stopped and paused containers as unhealthy.
        """
        if self.state == "running":
            if self.health == "unhealthy" and cause is ExitCause.STOPPED:
                return InstanceStatus.UNKNOWN, "stopping"
            if self.health == "unhealthy":
                return InstanceStatus.DOWN, "health check failed"
            detail = self.probe_output[:PROBE_OUTPUT_MAX] if self.probed_by_plane else ""
            return _UNDECIDED.get(self.health, InstanceStatus.UP), detail
        if self.state == "restarting":
            if self.restarts_endlessly and EndedRun(length=self.run_length, clean=not self.exit_code).crashed_early:
                return InstanceStatus.DOWN, f"crash loop: {self.exit_description}"
            return InstanceStatus.STARTING, f"{self.exit_description}; its restart policy is restarting it"
        if self.start_error and (self.state == "created" or cause in (ExitCause.EXITED, ExitCause.INTERRUPTED)):
            cause_text = re.sub(r" \([0-9a-f]{64}\)", "", self.masked_start_error)
            return InstanceStatus.DOWN, f"cannot start: {cause_text}"
        if self.unstarted:
            return InstanceStatus.DOWN, f"{UNFINISHED}: created and not started"
        return self._exit_status(cause, job=job) if self.state == "exited" else (InstanceStatus.UNKNOWN, self.state)

    def _exit_status(self, cause: ExitCause, *, job: bool) -> tuple[InstanceStatus, str]:
        if job and cause in (ExitCause.EXITED, ExitCause.UNKNOWN):
            failed = InstanceStatus.DOWN, f"job failed: {self.exit_description}"
            return failed if self.exit_code else (InstanceStatus.UNKNOWN, "job completed")
        if cause is ExitCause.EXITED:
            return InstanceStatus.DOWN, self.exit_description
        if cause is ExitCause.ENGINE_SHUTDOWN:
            return InstanceStatus.DOWN, "stopped by a shutdown of the engine"
        if cause is ExitCause.INTERRUPTED:
            return InstanceStatus.DOWN, f"{UNFINISHED}: stopped and not started again"
        if cause is not ExitCause.UNKNOWN:
            return InstanceStatus.UNKNOWN, "stopped"
        return InstanceStatus.UNKNOWN, f"{self.exit_description}; not known to be a crash"

    def inactive(self, cause: ExitCause, *, job: bool, declared: bool) -> Inactive | None:
        """Return the reason why the container's status is unknown, or None if in transition or unreachable."""
        if self.is_reset_job:
            return Inactive.COMPLETED
        if declared and self.state == "created":
            return Inactive.CREATED_JOB
        if self.state != "exited":
            return Inactive.STOPPED if self.state == "paused" else None
        if job and cause in (ExitCause.EXITED, ExitCause.UNKNOWN):
            return Inactive.COMPLETED if declared else Inactive.PRESUMED_JOB
        return Inactive.UNEXPLAINED_EXIT if cause is ExitCause.UNKNOWN else Inactive.STOPPED

    def on_request_only(self, cause: ExitCause, *, job: bool) -> str:
        """Return the reason why only a person may run the container again, or ""."""
        if job:
            return "it is a job"
        if self.fails_unproven_check:
            return "its health check has never passed, so the plane may be unable to reach it"
        if self.state != "exited" or cause is not ExitCause.EXITED:
            return ""
        if not (self.exit_code or self.start_error):
            return f"it exited with code 0 (if it is meant to end, label it {labels.JOB}=true)"
        if self.restart_count >= self.retries_max > 0:
            return f"its restart policy has used its {self.retries_max} retries"
        return ""


def restarted_by_request(before: str, after: str) -> bool:
    """Whether a changed identity shows a restart call, which keeps the id and resets the restart policy's count."""
    return before.partition(":")[0] == after.partition(":")[0] and after.endswith(":0")


def deployed_as(found: Mapping[str, str], image: str) -> str:
    """The reference under which the plane deployed this image id or digest, or ""."""
    try:
        return str(json.loads(found[labels.VERSIONS])[image])
    except KeyError, TypeError, ValueError:
        return ""


def _version(body: Mapping[str, Any]) -> str:
    """Return the image reference that the container was deployed with.

    Podman shows any name of the image, not the one in the request.
    """
    named = str(body["Config"]["Image"])
    return deployed_as(body["Config"].get("Labels") or {}, body["Image"] if is_podman(body) else named) or named


def _stop_timeouts(config: Mapping[str, Any]) -> tuple[int, int]:
    """Return the timeouts for any stop, and for the restart of an unhealthy container.

    Autoheal's label shortens only the latter.
    """
    own = STOP_TIMEOUT_S if config.get("StopTimeout") is None else config["StopTimeout"]
    labelled = labels.repair_timeout_s(config.get("Labels") or {})
    repair = own if labelled is None else labelled
    return -1 if min(own, repair) < 0 else max(own, repair), repair


def environment_of(config: Mapping[str, Any]) -> dict[str, str]:
    return dict(entry.partition("=")[::2] for entry in config.get("Env") or ())


def is_data_mount(mount: Mapping[str, Any]) -> bool:
    """Whether a mount of a container or Swarm task may contain data.

    The paths decide, because the engine does not say whether a path is a socket.
    """
    return mount.get("Type") not in ("tmpfs", "npipe") and not any(
        _NO_DATA.search(mount.get(end, "")) for end in ("Source", "Destination", "Target")
    )


def _is_unpaused(state: Mapping[str, Any], check: Mapping[str, Any]) -> bool:
    """Whether the container is reported as unhealthy only because it was paused.

    After a pause the engine says unhealthy until a probe passes, although too few have failed.
    """
    health = state.get("Health") or {}
    unproven = state["Status"] == "running" and health.get("FailingStreak", 0) < (check.get("Retries") or 3)
    return bool(unproven and health.get("Status") == "unhealthy")


def _signal_number(name: str) -> int:
    """Convert a signal's number, name (with or without SIG) or offset (RTMIN+3) into its number.

    Events carry Linux's numbers.
    """
    name = name.upper().removeprefix("SIG")
    if name.startswith(("RTMIN", "RTMAX")):
        return (34 if name.startswith("RTMIN") else 64) + int(name[5:] or 0)
    return int(name) if name.isdecimal() else int(getattr(signal, f"SIG{name}", signal.SIGTERM))


def start_period_s(check: Mapping[str, int]) -> float:
    """Return a health check's start period, extended to cover its first probe.

    No container is ready before its first probe, which may come only after an interval.
    """
    first_probe = (check.get("Interval") or 30e9) + (check.get("Timeout") or 30e9)
    return max(check.get("StartPeriod", 0), first_probe) / 1e9


def _startup_s(check: Mapping[str, int]) -> float:
    """Return the seconds that a health check may take to give a verdict after a start.

    The check's durations are in nanoseconds, and 0 means the engine's default.
    """
    probes = (check.get("Retries") or 3) * (check.get("Interval") or 30e9)
    return (check.get("StartPeriod", 0) + probes + (check.get("Timeout") or 30e9)) / 1e9


def _address(body: Mapping[str, Any]) -> str:
    networks = body["NetworkSettings"]["Networks"] or {}
    addresses = (networks[name].get("IPAddress", "") for name in sorted(networks))
    return "127.0.0.1" if "host" in networks else next(filter(None, addresses), "")


def _is_disconnected(body: Mapping[str, Any]) -> bool:
    """Whether a running container should have a network and has none. Several Podman modes need none."""
    if body["State"]["Status"] not in ("running", "restarting") or body["NetworkSettings"]["Networks"]:
        return False
    mode = str(body["HostConfig"].get("NetworkMode", ""))
    needs_none = mode in ("", "none", "host") or ":" in mode or body["Config"].get("NetworkDisabled")
    return mode == "bridge" if is_podman(body) else not needs_none


def _published(body: Mapping[str, Any]) -> tuple[int, ...]:
    bound = body["NetworkSettings"].get("Ports") or {}
    ports = (name.partition("/") for name, bindings in bound.items() if bindings)
    return tuple(sorted(int(port) for port, _, protocol in ports if protocol == "tcp" and port.isdecimal()))


def _is_unpublished(body: Mapping[str, Any]) -> bool:
    bound = body["NetworkSettings"].get("Ports") or {}
    return bool(body["HostConfig"].get("PortBindings")) and not any(bound.values())


def _exclusive_resource(body: Mapping[str, Any]) -> str:
    for bindings in (body["HostConfig"].get("PortBindings") or {}).values():
        for binding in bindings or ():
            if (port := binding.get("HostPort", "")).isdecimal() and int(port):
                return f"fixed host port {port}"
    for network in (body["NetworkSettings"]["Networks"] or {}).values():
        fixed = network.get("IPAMConfig") or {}
        if address := fixed.get("IPv4Address") or fixed.get("IPv6Address"):
            return f"fixed IP address {address}"
    anonymous = any(configuration.ANONYMOUS_VOLUME.fullmatch(each.get("Name", "")) for each in body.get("Mounts") or ())
    unclear = is_podman(body) and body["HostConfig"].get("VolumesFrom") and anonymous  # it shows them as its own
    return "volumes_from with anonymous volumes on Podman" if unclear else ""


def micros(timestamp: str) -> Micros:
    """The store time of one of the engine's timestamps."""
    return from_wall(wall_micros(timestamp))


def wall_micros(timestamp: str) -> Micros:
    """Convert an engine timestamp into wall-clock microseconds. Its year 1 for "never" becomes 0."""
    return max(0, round(datetime.fromisoformat(timestamp).timestamp() * SECOND))


def platform_in(body: Mapping[str, Any]) -> str:
    platform = (body.get("ImageManifestDescriptor") or {}).get("platform") or {}
    return "/".join(filter(None, map(platform.get, ("os", "architecture", "variant"))))


def _probed(health: Mapping[str, Any], check: Mapping[str, Any]) -> tuple[Micros, Micros] | None:
    """Return the times of the first and last probe in the current streak of passes or failures.

    The engine keeps only five results, so the start of a longer streak is estimated.
    """
    if not (results := health.get("Log")):
        return None
    last = micros(results[-1]["Start"])
    if health["Status"] == "unhealthy":
        return last - (health["FailingStreak"] - 1) * (check.get("Interval") or 30 * 10**9) // 1000, last
    if results[-1]["ExitCode"]:
        return 0, 0
    recoveries = (micros(after["Start"]) for before, after in pairwise(results) if before["ExitCode"])
    return max(recoveries, default=0), last
