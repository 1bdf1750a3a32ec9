"""The plane's helper containers: their image, how they get their program, and what they report.

A helper runs a module of the package `programs`. It gets the source and its job in its environment, so its image needs
nothing but Python. That image is the plane's own, or one that a plane outside a container makes from its interpreter.
"""

import json
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import cache
from importlib.resources import files
from threading import Lock, Thread
from types import MappingProxyType

from fleetwarden.adapters.substrates import health
from fleetwarden.adapters.substrates.docker import labels, programs
from fleetwarden.adapters.substrates.docker.client import interpreter_image
from fleetwarden.adapters.substrates.docker.client.engine import READ_TIMEOUT_S, Engine, EngineError, Json
from fleetwarden.adapters.substrates.docker.client.own_container import own_container_id
from fleetwarden.adapters.substrates.health import port_requests
from fleetwarden.domain.identifiers import digest

IMAGES = "0.localhost/fleetwarden-helper"  # no registry has this name
IMPORT_S = 120.0
WAKE_S, WAKE_ATTEMPTS = 0.2, 10  # a helper that has only just started misses its signal
_PROGRAMS = MappingProxyType(  # the modules of each, in the order of their imports
    {
        "copier": (
            *("facts", "files", "folders", "copies", "copying", "restoring"),
            *("selection", "uncopied", "reading", "copier"),
        ),
        "probe": ("facts", "postgresql", "probe"),
    }
)
_BOOTSTRAP = f"""
import json, os, sys
for name, source in json.loads(os.environ["PROGRAM"]).items():
    sys.modules[name] = module = type(sys)(name)
    exec(compile(source, name, "exec"), vars(module))
sys.modules["{programs.__name__}.facts"].main(module.TASKS[sys.argv[1]], json.loads(os.environ["JOB"]))
"""
COMMAND = ("python3", "-I", "-S", "-X", "utf8", "-c", _BOOTSTRAP)  # followed by the task
_importing = Lock()


@cache
def _sources(program: str) -> dict[str, str]:
    """Return the source of each module by its name, and first that of their package."""
    folder = files(programs)
    modules = {f"{programs.__name__}.{name}": folder.joinpath(f"{name}.py") for name in _PROGRAMS[program]}
    if program == "probe":
        modules = {port_requests.__name__: files(health).joinpath("port_requests.py"), **modules}
    package = f"import sys\n__getattr__ = lambda name: sys.modules.get('{programs.__name__}.' + name)"
    return {programs.__name__: package} | {name: file.read_text(encoding="utf-8") for name, file in modules.items()}


def environment(program: str, job: Json) -> dict[str, str]:
    return {"PROGRAM": json.dumps(_sources(program)), "JOB": json.dumps(job)}


def own_image(engine: Engine) -> str:
    """Return the id of the image that the plane runs in, or "" if this engine does not have it."""
    container = own_container_id() and engine.find(f"/containers/{own_container_id()}/json")
    return str(container["Image"]) if container and engine.find(f"/images/{container['Image']}/json") else ""


def helper_image(engine: Engine) -> str:
    """Return the image in which helpers run, after importing it if need be. Raises EngineError."""
    if image := own_image(engine):
        return image
    tag = digest([sys.version, sys.base_prefix])[-12:]
    with _importing:
        if engine.find(f"/images/{IMAGES}:{tag}/json") is None:
            try:
                archive, libraries = interpreter_image.packed()
            except (OSError, subprocess.SubprocessError) as error:
                failure = EngineError(f"the plane cannot make an image of its Python: {error}")
                failure.status = 501  # trying again cannot help
                raise failure from error
            changes = [f"ENV LD_LIBRARY_PATH={libraries} PATH=/usr/local/bin", f"LABEL {labels.HELPER}=image"]
            engine.import_image(archive, IMAGES, tag, changes, IMPORT_S)
    return f"{IMAGES}:{tag}"


def request(image: str, program: str, task: str, job: Json, host: Json) -> Json:
    """Return the request that creates a helper. Its logging driver is set, since the default may return no output."""
    confined = {"ReadonlyRootfs": True, "CapDrop": ["ALL"], "SecurityOpt": ["no-new-privileges", "label=disable"]}
    standby = {labels.STANDBY: "true"} if job.get("standby") else {}
    return {
        "Image": image,
        "Entrypoint": [*COMMAND, task],
        "Env": [f"{name}={value}" for name, value in environment(program, job).items()],
        "User": "0:0",
        "WorkingDir": "/",
        "Healthcheck": {"Test": ["NONE"]},
        "Labels": {labels.HELPER: program, labels.PROTECTED: "true"} | standby,
        "HostConfig": {"NetworkMode": "none", "LogConfig": {"Type": "json-file"}, **confined, **host},
    }


def joining(engine: Engine, container_id: str, task: str, job: Json) -> Json:
    """Return the request for a probe in a container's namespaces. Its capabilities show it the processes' sockets."""
    settings = (engine.find(f"/containers/{container_id}/json") or {}).get("HostConfig", {})
    own, network = f"container:{container_id}", settings.get("NetworkMode", "")
    host = {
        "NetworkMode": network if network.partition(":")[0] in ("host", "container") else own,
        "PidMode": settings.get("PidMode") or own,
        "UsernsMode": settings.get("UsernsMode", ""),
        "CapAdd": ["SYS_PTRACE", "DAC_OVERRIDE"],
    }
    body = request(helper_image(engine), "probe", task, job, host)
    body["Labels"][labels.PROBED] = container_id
    return body


def remove(engine: Engine, name: str) -> None:
    """Remove a helper if it exists. Whatever is left goes before its name is used again."""
    with suppress(EngineError):
        engine.write("DELETE", f"/containers/{name}", None, {"v": 1, "force": 1}, IMPORT_S)


def launch(engine: Engine, name: str, body: Json, *, start: bool = True) -> str:
    """Create and start a helper, and return its id. One that a killed plane has left is removed first."""
    if (left := engine.find(f"/containers/{name}/json")) is not None:
        engine.write("DELETE", f"/containers/{left['Id']}", None, {"v": 1, "force": 1}, READ_TIMEOUT_S)
    created = str(engine.write("POST", "/containers/create", body, {"name": name}, IMPORT_S)["Id"])
    try:
        if start:
            engine.write("POST", f"/containers/{created}/start", None, {}, IMPORT_S)
    except EngineError:
        remove(engine, created)
        raise
    return created


@contextmanager
def started(engine: Engine, name: str, body: Json, *, start: bool = True) -> Iterator[str]:
    """Launch a helper container as `launch` does, and remove it at the end of the block."""
    created = launch(engine, name, body, start=start)
    try:
        yield created
    finally:
        remove(engine, created)


def wake(engine: Engine, container_id: str) -> bool:
    """Let a helper that stands by begin its task, and return whether it has. A proxy may deny the signal."""
    for _ in range(WAKE_ATTEMPTS):
        try:
            engine.write("POST", f"/containers/{container_id}/kill", None, {"signal": "SIGUSR1"}, READ_TIMEOUT_S)
        except EngineError as error:
            if error.status is None:
                raise
            return "woken" in facts_of(engine, container_id)
        if await_fact(engine, container_id, "woken", WAKE_S):
            return True
    return False


def await_fact(engine: Engine, container_id: str, fact: str, timeout_s: float) -> bool:
    """Wait until a helper has reported a fact or has exited, and return whether it has reported that."""
    path = f"/containers/{container_id}/json"

    def is_settled() -> bool:
        return fact in facts_of(engine, container_id) or not (engine.find(path) or {}).get("State", {}).get("Running")

    _poll(is_settled, timeout_s, first_s=0.01)
    return fact in facts_of(engine, container_id)


def _poll(is_over: Callable[[], bool], timeout_s: float, *, first_s: float) -> bool:
    """Return whether it was over in time. A proxy need not allow the engine's own `wait`."""
    deadline, pause_s = time.monotonic() + timeout_s, first_s
    while not is_over():
        if time.monotonic() > deadline:
            return False
        time.sleep(pause_s)
        pause_s = min(1.0, pause_s * 1.15)
    return True


def run(engine: Engine, name: str, body: Json, timeout_s: float, *, is_urgent: bool = False) -> tuple[Json, str]:
    """Run a helper to its end. Return its facts, and the cause of its failure or "". Raises EngineError.

    While a service is down, the run `is_urgent`: it uses a helper of that name that stands by, and awaits no removal.
    """
    waiting = engine.find(f"/containers/{name}/json") if is_urgent else None
    is_woken = waiting is not None and _stands_by(waiting) and wake(engine, waiting["Id"])
    helper = waiting["Id"] if waiting is not None and is_woken else launch(engine, name, body)
    try:
        if is_urgent and await_fact(engine, helper, "done", timeout_s):
            return facts_of(engine, helper), ""
        return _wait_for_result(engine, helper, 0 if is_urgent else timeout_s, timeout_s)
    finally:
        if is_urgent:
            Thread(target=remove, args=(engine, helper), name="docker-helper", daemon=True).start()
        else:
            remove(engine, helper)


def _stands_by(inspection: Json) -> bool:
    return bool(inspection["State"]["Running"]) and labels.STANDBY in (inspection["Config"].get("Labels") or {})


def _wait_for_result(engine: Engine, helper: str, wait_s: float, limit_s: float) -> tuple[Json, str]:
    path = f"/containers/{helper}/json"
    if not _poll(lambda: not engine.get(path)["State"]["Running"], wait_s, first_s=0.1):
        return facts_of(engine, helper), f"it has not ended after {limit_s:g} s"
    code = engine.get(path)["State"]["ExitCode"]
    return facts_of(engine, helper), (cause_of(engine, helper) or f"exit code {code}") if code else ""


def unframe(output: bytes) -> bytes:
    """Strip the stream headers from a container's output.

    Without a TTY, each chunk has a header: the stream's number, three zeros and the length.
    """
    chunks, offset = [], 0
    while output[offset + 1 : offset + 4] == b"\0\0\0":
        start = offset + 8
        offset = start + int.from_bytes(output[start - 4 : start])
        chunks.append(output[start:offset])
    return b"".join(chunks) + output[offset:]


def output_of(engine: Engine, container_id: str, **streams: int) -> str:
    """Return "" if the engine refuses it."""
    try:
        return unframe(engine.read(f"/containers/{container_id}/logs", **streams)).decode(errors="replace")
    except EngineError as error:
        if error.status is None:
            raise
        return ""


def facts_in(output: str) -> Json:
    """Merge the JSON lines of a helper's output into one object, skipping invalid lines."""
    facts: Json = {}
    for line in output.split("\n"):
        with suppress(ValueError, TypeError):  # it is half written, or from a helper of another release
            facts |= json.loads(line)
    return facts


def printable(facts: Json) -> bytes:
    """Return facts as JSON in valid UTF-8, which the names of files need not be."""
    return json.dumps(facts, ensure_ascii=False).encode(errors="replace")


def facts_of(engine: Engine, container_id: str) -> Json:
    return facts_in(output_of(engine, container_id, stdout=1))


def cause_of(engine: Engine, container_id: str) -> str:
    return output_of(engine, container_id, stderr=1, tail=1).strip()[-300:]
