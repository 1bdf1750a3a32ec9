"""The plane's helper containers: their image, how they get their program, and what they report.

A helper runs a module of the package `programs`. It gets the source and its job in its environment, so its image needs
nothing but Python. That image is the plane's own, or one that a plane outside a container makes from its interpreter.
"""

import json
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import cache
from importlib.resources import files
from threading import Lock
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
    """The id of the image that the plane runs in, if this engine has it. Else ""."""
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
    return {
        "Image": image,
        "Entrypoint": [*COMMAND, task],
        "Env": [f"{name}={value}" for name, value in environment(program, job).items()],
        "User": "0:0",
        "WorkingDir": "/",
        "Healthcheck": {"Test": ["NONE"]},
        "Labels": {labels.HELPER: program, labels.PROTECTED: "true"},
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


@contextmanager
def started(engine: Engine, name: str, body: Json, *, start: bool = True) -> Iterator[str]:
    """Create and start a helper, yield its id, and remove it. One that a killed plane has left is removed first."""
    if (left := engine.find(f"/containers/{name}/json")) is not None:
        engine.write("DELETE", f"/containers/{left['Id']}", None, {"v": 1, "force": 1}, READ_TIMEOUT_S)
    created = str(engine.write("POST", "/containers/create", body, {"name": name}, IMPORT_S)["Id"])
    try:
        if start:
            engine.write("POST", f"/containers/{created}/start", None, {}, IMPORT_S)
        yield created
    finally:
        with suppress(EngineError):
            engine.write("DELETE", f"/containers/{created}", None, {"v": 1, "force": 1}, IMPORT_S)


def run(engine: Engine, name: str, body: Json, timeout_s: float) -> tuple[Json, str]:
    """Run a helper to its end. Return its facts, and the cause of its failure or "". Raises EngineError."""
    with started(engine, name, body) as created:
        deadline, pause_s = time.monotonic() + timeout_s, 0.1
        while (state := engine.get(f"/containers/{created}/json")["State"])["Running"]:  # a proxy need not allow `wait`
            if time.monotonic() > deadline:
                return facts_of(engine, created), f"it has not ended after {timeout_s:g} s"
            time.sleep(pause_s)
            pause_s = min(1.0, pause_s * 1.1)
        code = state["ExitCode"]
        return facts_of(engine, created), (cause_of(engine, created) or f"exit code {code}") if code else ""


def unframe(output: bytes) -> bytes:
    """Without a TTY, each chunk has a header: the stream's number, three zeros and the length."""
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
