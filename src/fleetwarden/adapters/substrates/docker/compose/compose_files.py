"""A container's declaration, as the Compose CLI resolves it from its files. No Compose file is parsed here.

The files count only if they result in the hash that the container carries.
"""

import hashlib
import json
import math
import os
import re
import shutil
import subprocess
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from graphlib import TopologicalSorter
from itertools import islice
from pathlib import Path, PurePosixPath
from threading import Event, Thread
from typing import Any

from msgspec.structs import replace

from fleetwarden.adapters.substrates.docker.client.connection import Connection
from fleetwarden.adapters.substrates.docker.client.own_container import own_container_id
from fleetwarden.adapters.substrates.docker.compose.project_cache import ProjectCache
from fleetwarden.adapters.substrates.docker.labels import COMPLETED, COMPOSE, CONFIG_HASH, NUMBER, config_hash
from fleetwarden.adapters.substrates.docker.workloads.container import Container
from fleetwarden.domain.images import unpinned
from fleetwarden.domain.records import Record

RUN_S = 15.0  # for all commands within a step, which has 20 s
WAIT_S = 6.0  # for a resolution, which then goes on in the background
RESOLVE_S = 60.0
RETRY_S = 10.0
KNOWN_MAX = 2_000
UNANSWERED = "docker compose config has not answered yet"
_NO_CLI = "the plane has no docker compose command, or one that is too old"
CHANGED = "its Compose files or their variables have changed since it was created"
_UNREADABLE = "the output of docker compose config cannot be read; update Compose"
_UNHASHED = [  # by ever older versions
    ("build", "pull_policy", "scale", *more) for more in (("depends_on", "profiles"), ("depends_on",), ())
]
_GO_ESCAPES = {ord(each): f"\\u{ord(each):04x}" for each in "<>&\u2028\u2029"}
_INHERITED = ("PATH", "HOME", "DOCKER_CONFIG", "DOCKER_HOST")  # the plane's other variables may be secrets
_WITHOUT_ENV_FILES = "{env_file: !reset []}"
_HOME = re.compile(r"(/var)?/home/[^/]+|/root(?=/|$)")
_EXTRAS = re.compile(rb"post_start|pre_stop|secrets|configs|include|extends")
_JOBS = re.compile(rb"service_completed_successfully|include|extends|profiles|restart\W*(no|on-failure)")
_KEYS = {"user": "User", "working_dir": "WorkingDir", "stop_signal": "StopSignal", "entrypoint": "Entrypoint"}
_KEYS |= {"command": "Cmd", "platform": "Platform"}


class Hook(Record):
    command: tuple[str, ...]
    user: str = ""
    privileged: bool = False
    working_dir: str = ""
    environment: tuple[str, ...] = ()
    image: str = ""  # of a pre_start hook, unless it is the service's


class Declared(Record):
    """The settings that the Compose files declare for a container.

    `problem` says why the files cannot be trusted. A clone then still keeps what they declare, but no hook runs.
    """

    problem: str = ""
    pending: bool = False  # the files are still being resolved
    settings: frozenset[str] = frozenset()  # by the engine's names
    environment: frozenset[str] = frozenset()
    labels: frozenset[str] = frozenset()
    health: frozenset[str] = frozenset()  # the fields of its health check, by the engine's names
    macs: frozenset[str] = frozenset()
    addresses: Mapping[str, Mapping[str, str]] = {}  # its fixed ones by network, which Podman does not show
    copied: tuple[str, ...] = ()  # the secrets and configs that Compose copies in, instead of mounting them
    secrets: tuple[str, ...] = ()  # the paths of all its secrets
    post_start: tuple[Hook, ...] = ()
    pre_stop: tuple[Hook, ...] = ()
    skips_start_hook: bool = False  # it declares one that does not run
    skipped_hooks: str = ""  # which hooks do not run, and why
    start_first: bool = False
    has_pre_start: bool = False
    pre_start: tuple[Hook, ...] = ()
    image: str = ""
    jobs: Mapping[str, str] = {}  # in their order, the image of each service whose completion another one awaits
    job_dependencies: Mapping[str, str] = {}  # the label `depends_on` of each, which `create` leaves empty
    followed: frozenset[str] = frozenset()  # those of them that follow a registry
    one_shots: Mapping[str, str] = {}  # the same for the others that may run to their end
    inactive: frozenset[str] = frozenset()  # the services that run only with a profile
    overlay: Mapping[str, Any] = {}  # what Compose replaces in the service before it computes the hash


class Resolved(Record):
    """The result of resolving a whole project with one run of Compose.

    Services with hooks are left out, because hooks may contain secrets.
    """

    images: Mapping[str, str]  # by service
    declared: Mapping[str, Declared]  # by service
    hashes: Mapping[str, tuple[str, ...]]  # by service: those that `docker compose up` may give it


_PLAIN = Declared(problem="Compose did not create it")
_PENDING = Declared(problem=f"{UNANSWERED} (try again)", pending=True)


def files_of(container: Container) -> list[str]:
    return [file for file in container.labels.get(f"{COMPOSE}project.config_files", "").split(",") if file]


def env_files_of(container: Container) -> list[str]:
    """Return the files that supply the variables of its project. The default one need not exist."""
    named = [file for file in container.labels.get(f"{COMPOSE}project.environment_file", "").split(",") if file]
    folder = container.labels.get(f"{COMPOSE}project.working_dir", "")
    return named or [str(Path(folder, ".env"))]


def image_named(project: Mapping[str, Any], service: str) -> str:
    """Return the image that a resolved project gives this service, or ""."""
    return str((project["services"].get(service) or {}).get("image", ""))


def may_declare_extras(container: Container) -> bool | None:
    """Whether its files may declare hooks, secrets or configs, judged without the CLI. None if they cannot be read."""
    files = [Path(file) for file in files_of(container)]
    if not files or not all(file.is_absolute() and _exists(str(file)) for file in files):
        return None
    try:
        return any(_EXTRAS.search(file.read_bytes()) for file in files)
    except OSError:
        return None


class _Unresolved(Exception):
    pass


class _Failed(_Unresolved):
    """Compose ran, and exited with an error."""


class ComposeFiles:
    """Remembers each result by the container's hash, so that a later edit of the files does not void it."""

    def __init__(self, environment: Mapping[str, str], cache: Path | None = None, *, writes: bool = True) -> None:
        """Cache the results of whole projects in the folder `cache`, which is read-only without `writes`."""
        self._projects = ProjectCache(Resolved, cache, writes=writes)
        self._environment = {name: environment[name] for name in _INHERITED if name in environment}
        if self._environment.get("DOCKER_CONFIG") == "/":  # as in Watchtower's container; the CLI fails with it
            del self._environment["DOCKER_CONFIG"]
        self._known: dict[tuple[str, ...], tuple[float, Declared]] = {}
        self._prepared: dict[tuple[str, ...], tuple[str, Mapping[str, str]]] = {}  # by `_key` and version
        self._resolving: dict[tuple[str, ...], Event] = {}

    def known(self, container: Container) -> Declared | None:
        """Return the container's cached declaration without any I/O, or None if there is no result yet."""
        return self._known.get(_key(container.labels), (0, None))[1] if NUMBER in container.labels else _PLAIN

    def declared(self, container: Container) -> Declared:
        """Return the container's declaration, or a pending one if Compose has not resolved it in time."""
        if NUMBER not in container.labels:
            return _PLAIN
        key = _key(container.labels)
        at, found = self._known.get(key, (0.0, None))
        if found is None or (found.problem and not found.pending and time.monotonic() - at > RETRY_S):
            self._remember(key, found or _PENDING)
            self._resolving[key] = done = Event()
            Thread(target=self._resolve_and_remember, args=(container, done), name="compose", daemon=True).start()
        if (resolving := self._resolving.get(key)) is not None:
            resolving.wait(max(0.0, self._known.get(key, (0.0,))[0] + WAIT_S - time.monotonic()))
        return self.known(container) or _PENDING

    def create(self, beside: Container, service: str, connection: Connection, image: str) -> str:
        """Have Compose create a service of this container's project without starting it.

        Return the reason for a failure, or "".
        """
        words = ("up", "--no-start", "--no-deps", "--no-build", "--pull=never", "--", service)
        try:
            overlay = {"image": image} if image else None
            self._run_for(beside, service, overlay, time.monotonic() + RESOLVE_S, words, _cli_options(connection))
        except _Unresolved as error:
            return str(error)
        return ""

    def project(self, container: Container, until: float) -> dict[str, Any] | None:
        """Return the container's whole project as its files are now, or None if Compose cannot resolve it in time."""
        service = container.labels.get(f"{COMPOSE}service", "")
        try:
            project = json.loads(self._run_for(container, service, None, until, ("config", "--format", "json")))
        except _Unresolved, ValueError:
            return None
        return project if isinstance(project, dict) and isinstance(project.get("services"), dict) else None

    def resolved(self, container: Container) -> Resolved | None:
        """Return the container's whole project, which is resolved again only once one of its files has changed."""

        def resolve() -> Resolved | None:
            project = self.project(container, time.monotonic() + RESOLVE_S)
            with suppress(ValueError, KeyError, TypeError, AttributeError):
                return None if project is None else _parse_project(project)
            return None if project is None else Resolved(images=_images(project), declared={}, hashes={})

        names = [container.labels.get(f"{COMPOSE}{each}", "") for each in ("project", "project.working_dir")]
        home = self._host_home_variables(container, names[1]).get("HOME", self._environment.get("HOME", ""))
        return self._projects.get([*names, home], files_of(container), env_files_of(container), resolve)

    def recall(self, container: Container, declared: Declared) -> None:
        """Take over what an earlier plane has resolved for this container's hash."""
        self._remember(_key(container.labels), declared)

    def _resolve_and_remember(self, container: Container, done: Event) -> None:
        key = _key(container.labels)
        try:
            self._remember(key, self._resolve(container))
        finally:
            self._resolving.pop(key, None)
            done.set()

    def prepare(self, container: Container, version: str, variables: Mapping[str, str]) -> None:
        """Find the result of `hash_with` now, so that Compose need not run while the service is down.

        `variables` are those that change with the line that supplies its tag.
        """
        found = self._compute_hash_with(
            container, {"image": version, **({"environment": variables} if variables else {})}
        )
        if len(self._prepared) >= KNOWN_MAX:
            self._prepared.clear()
        if found:
            self._prepared[*_key(container.labels), version] = found, variables

    def variables_with(self, container: Container, version: str) -> Mapping[str, str]:
        """Return the variables that the service gets once its files name this image, as given to `prepare`."""
        return self._prepared.get((*_key(container.labels), version), ("", {}))[1]

    def hash_with(self, container: Container, version: str) -> str:
        """The hash of the service with this image, so that `compose up` keeps it once the files name that image."""
        prepared = self._prepared.get((*_key(container.labels), version), ("", {}))[0]
        return (
            prepared or self._compute_hash_with(container, {"image": version}) or container.labels.get(CONFIG_HASH, "")
        )

    def _compute_hash_with(self, container: Container, changes: Mapping[str, Any]) -> str:
        until, declared = time.monotonic() + RUN_S, self.declared(container)
        try:
            method = None if declared.problem else self._hash_method_index(container, declared.overlay, until)
            hashes = self._hashes(container, {**declared.overlay, **changes}, until)
            found = "" if method is None else next(islice(hashes, method, None))
        except _Unresolved:
            found = ""
        if found:
            self._remember((*_key(container.labels)[:-1], found), declared)
        return found

    def _remember(self, key: tuple[str, ...], declared: Declared) -> None:
        if len(self._known) >= KNOWN_MAX:
            self._known.clear()
        self._known[key] = time.monotonic(), declared

    def _resolve(self, container: Container) -> Declared:
        name, whole = container.labels.get(f"{COMPOSE}service", ""), self.resolved(container)
        if whole is not None and container.labels.get(CONFIG_HASH) in whole.hashes.get(name, ()):
            return whole.declared[name]
        try:
            project = json.loads(self._config(container, None, math.inf, "--format", "json", name))
            service = project["services"][name]
            overlay = _namespace_overlay(container, service)
            same = self._hash_method_index(container, overlay, math.inf) is not None
            problem = "" if same else _changed_files_problem(container)
            return _with_jobs(
                _declared(project, service, overlay, problem), self._project_if_jobs(container) or project, name
            )
        except _Unresolved as error:
            return Declared(problem=str(error))
        except ValueError, KeyError, TypeError, AttributeError:
            return Declared(problem=_UNREADABLE)

    def _project_if_jobs(self, container: Container) -> Mapping[str, Any] | None:
        """Resolve the whole project if its files may declare a job. Otherwise return None.

        A failure also gives None, so that a mistake in another service does not affect this service.
        """
        with suppress(OSError, _Unresolved):
            if any(_JOBS.search(Path(file).read_bytes()) for file in files_of(container)):
                return dict(json.loads(self._config(container, None, math.inf, "--format", "json", "")))
        return None

    def _hash_method_index(self, container: Container, overlay: Mapping[str, Any], until: float) -> int | None:
        """Return the position of the container's own hash in `_hashes`, or None."""
        images = dict.fromkeys((unpinned(container.version), container.version))
        candidates = (*({**overlay, "image": image} for image in images), overlay)
        hashes = (pair for each in candidates for pair in enumerate(self._hashes(container, each, until)))
        return next((method for method, found in hashes if found == container.labels.get(CONFIG_HASH)), None)

    def _hashes(self, container: Container, overlay: Mapping[str, Any], until: float) -> Iterator[str]:
        """The hashes that `docker compose up` may have given the service, lazily.

        Before 5.5, `config --hash` reads no `env_file`, and `up` does. Compose 2 spells out a default of bind mounts.
        """
        name = container.labels.get(f"{COMPOSE}service", "")
        yield "".join(self._config(container, overlay, until, "--hash", name).split()[-1:])
        try:
            output = self._config(container, overlay, until, "--format", "json", name)
            service = json.loads(output.replace("$$", "$"))["services"][name]
            if "volumes_from" in service:  # `up` hashes the containers that it has found for them
                service["volumes_from"] = json.loads(container.inspection)["HostConfig"]["VolumesFrom"]
            yield from _hashes_of(service)
        except (ValueError, KeyError, TypeError, AttributeError) as error:
            raise _Unresolved(_UNREADABLE) from error

    def _config(self, container: Container, overlay: Mapping[str, Any] | None, until: float, *words: str) -> str:
        until = min(until, time.monotonic() + RESOLVE_S)
        command = ("config", *words[:-1], *(["--"] if "--hash" not in words else []), *filter(None, words[-1:]))
        return self._run_for(container, words[-1], overlay, until, command)

    def _run_for(
        self,
        container: Container,
        service: str,
        overlay: Mapping[str, Any] | None,
        until: float,
        words: Sequence[str],
        engine: Sequence[str] = (),
    ) -> str:
        """Run a command about one service, to which `overlay` adds keys.

        All profiles are active, so Compose also requires the env files of services that the user never starts.
        After a failure, the command is repeated without the env files of the other services.
        """
        own = {service: json.dumps(overlay)} if overlay else {}
        try:
            return self._run(container, own, until, words, engine)
        except _Failed as failure:
            try:
                names = self._run(container, {}, until, ("config", "--services")).split()
            except _Failed:
                raise failure from None
        others = {name: _WITHOUT_ENV_FILES for name in names if name != service}
        return self._run(container, others | own, until, words, engine)

    def _run(
        self,
        container: Container,
        overlay: Mapping[str, str],
        until: float,
        words: Sequence[str],
        engine: Sequence[str] = (),
    ) -> str:
        """Run Compose on the container's project. `overlay` has further keys by service, as inline YAML."""
        limit_s = until - time.monotonic()
        entries = ", ".join(f"{json.dumps(name)}: {keys}" for name, keys in overlay.items())
        labels, files = container.labels, files_of(container)
        if problem := next(filter(None, (_why_unreadable(file, labels) for file in files or ["-"])), ""):
            raise _Unresolved(problem)
        if (docker := shutil.which("docker", path=self._environment.get("PATH"))) is None:
            raise _Unresolved(_NO_CLI)
        folder = labels.get(f"{COMPOSE}project.working_dir") or str(Path(files[0]).parent)
        options = [
            f"--project-name={labels.get(f'{COMPOSE}project', '')}",
            f"--project-directory={folder}",
            "--profile=*",
        ]
        options += [
            f"--env-file={file}" for file in labels.get(f"{COMPOSE}project.environment_file", "").split(",") if file
        ]
        options += [f"--file={file}" for file in (*files, *(["-"] if overlay else []))]
        try:
            done = subprocess.run(  # noqa: S603 - no shell, and each label is the value of one option
                [docker, *engine, "compose", *options, *words],
                input=f"services: {{{entries}}}" if overlay else "",
                capture_output=True,
                text=True,
                env=self._environment | {"PWD": folder} | self._host_home_variables(container, folder),
                timeout=limit_s,
                check=False,
            )
        except subprocess.TimeoutExpired as error:
            raise _Unresolved(f"docker compose {words[0]} took more than {limit_s:.0f} s (try again)") from error
        except (OSError, ValueError) as error:
            raise _Unresolved(f"docker compose {words[0]} could not run ({type(error).__name__})") from error
        if done.returncode and re.search("unknown (command|flag)|not a docker command", done.stderr):
            raise _Unresolved(_NO_CLI)
        if done.returncode:  # its message may quote a secret
            raise _Failed(f"docker compose {words[0]} fails in {folder}")
        return done.stdout

    def _host_home_variables(self, container: Container, folder: str) -> dict[str, str]:
        """Return the variables that make Compose use the host's home folder, or {} if none are needed.

        The home folder of the plane's container differs from the one that `~` and `$HOME` have named on the host.
        """
        own = self._environment.get("HOME", "/root")
        mounts = json.loads(container.inspection)["Mounts"] if own_container_id() else None
        sources = [each["Source"] for each in mounts or () if each["Type"] == "bind"]
        paths = sorted([*sources, folder], key=lambda path: (Path(path).is_relative_to(folder), path))
        home = next(filter(None, map(_HOME.match, paths)), None)
        if mounts is None or home is None or any(Path(each).is_relative_to(own) for each in sources):
            return {}
        return {"HOME": home[0], "DOCKER_CONFIG": self._environment.get("DOCKER_CONFIG", f"{own}/.docker")}


def _changed_files_problem(container: Container) -> str:
    problem = CHANGED
    with suppress(OSError):
        if any(re.search(rb"~/|\$\{?HOME\b", Path(file).read_bytes()) for file in files_of(container)):
            return f"{problem}, or they name another home folder (then give the plane that HOME)"
    return problem


def _cli_options(connection: Connection) -> list[str]:
    """Return the docker CLI options that select this engine, whatever the CLI's own context is."""
    if connection.context:
        return [f"--context={connection.context}"]
    certificate, key = connection.client_certificate or ("", "")
    files = {"cacert": connection.ca, "cert": certificate, "key": key}
    tls = ["--tlsverify" if connection.verify else "--tls", *(f"--tls{kind}={at}" for kind, at in files.items() if at)]
    return [f"--host={connection.address}", *(tls if connection.tls else ())]


def _images(project: Mapping[str, Any]) -> dict[str, str]:
    return {name: image_named(project, name) for name in project["services"]}


def _parse_project(project: Mapping[str, Any]) -> Resolved:
    declared, hashes = {}, {}
    for name, service in project["services"].items():
        if service.keys().isdisjoint(("pre_start", "post_start", "pre_stop")):
            declared[name] = _with_jobs(_declared(project, service, {}, ""), project, name)
            hashes[name] = tuple(set(_hashes_of(json.loads(json.dumps(service).replace("$$", "$")))))
    return Resolved(images=_images(project), declared=declared, hashes=hashes)


def _hashes_of(service: Mapping[str, Any]) -> Iterator[str]:
    """Yield the hash that each version of Compose gives a resolved service. This changes its bind mounts."""
    yield from (_hash_of(service, unhashed) for unhashed in _UNHASHED)
    for mount in (each for each in service.get("volumes") or () if "bind" in each):
        mount["bind"] = _bind_of_compose_2(mount["bind"])
    yield from (_hash_of(service, unhashed) for unhashed in _UNHASHED)


def _hash_of(service: Mapping[str, Any], unhashed: tuple[str, ...]) -> str:
    """Compute a service's configuration hash as Compose does.

    Compose hashes the service's JSON, in the order in which it prints it, without the keys that need no new container.
    """
    hashed = {key: value for key, value in service.items() if key not in unhashed}
    if "deploy" in hashed:
        hashed["deploy"] = {key: value for key, value in hashed["deploy"].items() if key != "replicas"}
    text = json.dumps(hashed, separators=(",", ":"), ensure_ascii=False).translate(_GO_ESCAPES)
    return hashlib.sha256(text.encode()).hexdigest()


def _bind_of_compose_2(bind: Mapping[str, Any]) -> dict[str, Any]:
    """Return a bind mount's options as Compose 2 prints them.

    Compose 2 prints `create_host_path` if it is true, and later versions if it is false.
    """
    options = {"create_host_path": True, **bind}
    order = ("selinux", "propagation", "create_host_path", *bind)
    return {key: options[key] for key in order if options.get(key)}


def _why_unreadable(file: str, labels: Mapping[str, str]) -> str:
    """Why the plane cannot read a Compose file, with the remedy, or ""."""
    if file == "-":
        return "its Compose file was piped in"
    if Path(file).is_absolute() and _exists(file) and os.access(file, os.R_OK):
        return ""
    try:
        os.close(os.open(file, os.O_RDONLY | os.O_NONBLOCK))
    except PermissionError:
        return f"user {os.geteuid()} may not read {file}"
    except OSError, ValueError:
        folder = Path(labels.get(f"{COMPOSE}project.working_dir") or file)
        folder = folder if folder in Path(file).parents else Path(file).parent
        if own_container_id():
            return (
                "its files are either inside a tool such as Portainer or Komodo, which needs FLEET_TRUST_CLONE, "
                f"or the plane's container lacks the mount {folder}:{folder}:ro"
            )
    return f"{file} is not on the plane's host"


def _exists(file: str) -> bool:
    try:
        return Path(file).is_file()
    except OSError, ValueError:
        return False


def _key(labels: Mapping[str, str]) -> tuple[str, ...]:
    return labels.get(f"{COMPOSE}project", ""), labels.get(f"{COMPOSE}service", ""), config_hash(labels)


def _namespace_overlay(container: Container, service: Mapping[str, Any]) -> dict[str, Any]:
    """Return overrides that name the owner of each shared namespace by id, as Compose does for its hash."""
    keys = {"network": "network_mode", "pid": "pid", "ipc": "ipc"}
    shared = {keys[name]: f"container:{owner}" for name, owner in container.namespaces.items()}
    return {key: value for key, value in shared.items() if str(service.get(key, "")).startswith("service:")}


def _with_jobs(declared: Declared, project: Mapping[str, Any], own: str) -> Declared:
    """Add the project's jobs, one-shot, followed and inactive services to the declaration of `own`.

    A job with a profile counts only if this service, or a service without a profile, depends on it.
    """
    services = project["services"]
    needs = {name: each.get("depends_on") or {} for name, each in services.items()}
    profiles = set(services[own].get("profiles") or ())
    active = [name for name, each in services.items() if name == own or not each.get("profiles")]
    for name in active:  # grows while it is walked
        active += [each for each in needs[name] if each in services and each not in active]
    awaited = {job for name in active for job, need in needs[name].items() if need.get("condition") == COMPLETED}
    ordered = (name for name in TopologicalSorter(needs).static_order() if name in active and name != own)
    images = {name: services[name].get("image", "") for name in ordered}

    def may_end(name: str) -> bool:
        restart = services[name].get("restart", "no" * (name in needs[own]))
        return str(restart).startswith(("no", "on-failure")) and services[name].get("scale") != 0

    return replace(
        declared,
        jobs={name: image for name, image in images.items() if name in awaited},
        job_dependencies={name: _dependency_label(needs[name]) for name in images if name in awaited},
        followed=frozenset(name for name in images if "fleetwarden.follow" in str(services[name].get("labels"))),
        one_shots={name: image for name, image in images.items() if name not in awaited and may_end(name)},
        inactive=frozenset(
            name for name in services.keys() - active if profiles.isdisjoint(services[name]["profiles"])
        ),
    )


def _dependency_label(depends_on: Mapping[str, Any]) -> str:
    """Return a service's `depends_on` as Compose records it on a container."""
    entries = (
        f"{name}:{need.get('condition', '')}:{'true' if need.get('restart') else 'false'}"
        for name, need in depends_on.items()
    )
    return ",".join(entries)


def _declared(
    project: Mapping[str, Any], service: Mapping[str, Any], overlay: dict[str, Any], problem: str
) -> Declared:
    files = [
        (kind, str(PurePosixPath(folder, use.get("target") or use["source"])), project[kind][use["source"]])
        for kind, folder in (("secrets", "/run/secrets"), ("configs", "/"))
        for use in service.get(kind) or ()
    ]
    networks = [service, *filter(None, (service.get("networks") or {}).values())]
    order = ((service.get("deploy") or {}).get("update_config") or {}).get("order")
    skipped = ", ".join(kind for kind in ("post_start", "pre_stop") if problem and service.get(kind))
    return Declared(
        problem=problem,
        settings=frozenset(name for key, name in _KEYS.items() if service.get(key) is not None),
        environment=frozenset(service.get("environment") or ()),
        labels=frozenset(service.get("labels") or ()),
        health=frozenset(key.title().replace("_", "") for key in service.get("healthcheck") or ()),
        macs=frozenset(each["mac_address"].lower() for each in networks if each.get("mac_address")),
        addresses=dict(_fixed_addresses(project, service)),
        copied=tuple(path for _, path, source in files if source.keys() & {"content", "environment"}),
        secrets=tuple(path for kind, path, _ in files if kind == "secrets"),
        post_start=() if problem else tuple(map(_parse_hook, service.get("post_start") or ())),
        pre_stop=() if problem else tuple(map(_parse_hook, service.get("pre_stop") or ())),
        skips_start_hook=bool(problem and (service.get("post_start") or service.get("pre_start"))),
        skipped_hooks=skipped and f"its hooks are skipped ({skipped}), because {problem}",
        start_first=order == "start-first",
        has_pre_start=bool(service.get("pre_start")),
        pre_start=()
        if problem
        else tuple(_parse_hook(each, service.get("image", "")) for each in service.get("pre_start") or ()),
        image=service.get("image", ""),
        overlay=overlay,
    )


def _fixed_addresses(project: Mapping[str, Any], service: Mapping[str, Any]) -> Iterator[tuple[str, dict[str, str]]]:
    names = {"ipv4_address": "IPv4Address", "ipv6_address": "IPv6Address"}
    for network, settings in (service.get("networks") or {}).items():
        if fixed := {names[key]: value for key, value in (settings or {}).items() if key in names}:
            yield project["networks"][network].get("name", network), fixed


def _parse_hook(hook: Mapping[str, Any], own_image: str = "") -> Hook:
    """Parse a hook from the output of the Compose CLI, which prints each literal `$` twice."""
    variables = (f"{name}={value}" for name, value in (hook.get("environment") or {}).items() if value is not None)
    return Hook(
        command=tuple(word.replace("$$", "$") for word in hook.get("command") or ()),
        image="" if hook.get("image", own_image) == own_image else hook["image"],
        user=hook.get("user", ""),
        privileged=hook.get("privileged", False),
        working_dir=hook.get("working_dir", ""),
        environment=tuple(variable.replace("$$", "$") for variable in variables),
    )
