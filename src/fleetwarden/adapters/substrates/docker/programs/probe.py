"""The port probe: which TCP ports a container listens on, and how those that speak HTTP answer `GET /`.

It runs in the container's network and process namespaces, so it needs no route and no published port.
"""

import itertools
import os
import re
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import NamedTuple

from fleetwarden.adapters.substrates.docker.programs.facts import Failure, Job, report
from fleetwarden.adapters.substrates.docker.programs.postgresql import databases_in_use
from fleetwarden.adapters.substrates.health.port_requests import (
    CLOSED,
    CONNECTED,
    DATABASE,
    HUNG_UP,
    LISTEN,
    NO_ANSWER,
    TIME_WAIT,
    may_speak_http,
    reached_at,
    sockets_in,
    status_of,
)

PORTS_MAX = 16  # the lowest
_ENGINE_DNS = "127.0.0.11"
_OF_MYSQL = ("mysql", "sys", "performance_schema", "lost+found")
_SERVER_FILE = re.compile(
    r"PG_VERSION|ibdata1|aria_log_control|WiredTiger|dump\.rdb|appendonly.*|data\.ms|node\.lock|mnesia|influxd\.bolt"
)
SEARCHED_MAX = 2_000  # entries of each mount, the shallowest first
_SHELLS = re.compile(r"(a|ba|da|z)?sh$|.*\.sh$|.*entrypoi")  # a script has its own name, cut to 15 characters


class Listener(NamedTuple):
    address: str  # at which to reach it
    program: str | None  # None if its owner is unknown


def _owners() -> tuple[dict[str, str], list[str]]:
    """Return the program of each socket of the container's processes by inode, and the programs that hide theirs."""
    owners, hidden = {}, []
    for process in (each for each in os.listdir("/proc") if each.isdecimal() and int(each) != os.getpid()):
        with suppress(FileNotFoundError, ProcessLookupError):
            with open(f"/proc/{process}/comm", errors="replace") as name:
                program = name.read().strip()
            try:
                for descriptor in os.listdir(f"/proc/{process}/fd"):
                    with suppress(FileNotFoundError):
                        if (target := os.readlink(f"/proc/{process}/fd/{descriptor}")).startswith("socket:["):
                            owners[target[8:-1]] = program
            except PermissionError:
                hidden.append(program)
    return owners, hidden


def _listeners(job: Job) -> dict[int, Listener]:
    """Return the container's own listeners by port. One on loopback serves only if the network is shared."""
    sockets = [each for each in sockets_in(LISTEN) if each.address != _ENGINE_DNS]
    if not job["shared_network"]:
        sockets = [each for each in sockets if not _is_local(each.address)]
    owners, hidden = _owners() if sockets else ({}, [])
    if hidden and job["shared_network"]:
        raise Failure("the owners of its sockets are unknown")
    found = {}
    for address, port, inode, _ in sorted(sockets, key=lambda each: each.address, reverse=True):  # so that IPv4 wins
        if inode in owners or hidden:
            found[port] = Listener(reached_at(address), owners.get(inode, next(filter(DATABASE.match, hidden), None)))
    return dict(sorted(found.items())[:PORTS_MAX])


def _status(port: int, listener: Listener, *, spoke_http: bool) -> int:
    """Return the status of `GET /`, or 0 without HTTP. Silence is a fault of a port that `spoke_http` earlier."""
    status = status_of(listener.address, port, spoke_http=spoke_http)
    if status in (CLOSED, NO_ANSWER):
        return NO_ANSWER if spoke_http else 0
    return 0 if status == HUNG_UP else status


def _awaited_listeners(job: Job, deadline: float) -> dict[int, Listener]:
    """Return the listeners once they include one of the awaited ports, or any if none is named, or at the deadline."""
    pause_s = 0.05
    while True:
        found = _listeners(job)
        if found:
            report(listened=True)
        if (found.keys() & job["awaited"] if job["awaited"] else found) or time.monotonic() >= deadline:
            return found
        time.sleep(pause_s)
        pause_s = min(1.0, pause_s * 1.1)


def listen(job: Job) -> None:
    """Wait until the container listens, and send nothing."""
    report(ports=dict.fromkeys(_awaited_listeners(job, time.monotonic() + job["wait_s"]), 0))


def ask(job: Job) -> None:
    """Ask each port that may speak HTTP. A server error is confirmed for `wait_s`, since it may pass."""
    deadline = time.monotonic() + job["wait_s"]
    listeners = _awaited_listeners(job, deadline)
    statuses = dict.fromkeys(listeners, 0)
    due = [
        port
        for port, listener in listeners.items()
        if may_speak_http(port, listener.program or "") and port not in job["silent"]
    ]
    while due:
        statuses |= {port: _status(port, listeners[port], spoke_http=port in job["http"]) for port in due}
        due = [port for port in due if statuses[port] >= 500 and time.monotonic() < deadline]
        time.sleep(2 if due else 0)
    report(ports=statuses)


def users(job: Job) -> None:
    """Report whom a container talks to, whether it is a database server, and how many databases have tables.

    In a network that it shares, only its own open connections count.
    """
    is_shared, ports = job["shared_network"], _listeners(job)
    own = _owners()[0] if is_shared else {}
    connected = [each for each in sockets_in(CONNECTED) if not is_shared or each.inode in own]
    lately = connected if is_shared else [*connected, *sockets_in(TIME_WAIT)]
    folders = (f"/proc/{process}/cwd" for process in os.listdir("/proc") if process.isdecimal())
    report(
        ports=list(ports),
        peers=sorted({each.address for each in connected if each.port in ports and not _is_local(each.address)}),
        called=sorted({(each.address, each.peer_port) for each in lately if each.port not in ports}),
        contacts=[] if is_shared else _contacts(),
        databases=max(map(_count_databases, folders)),
        is_server=_is_server(ports, job["folders"]),
    )


def _is_local(address: str) -> bool:
    return address.startswith("127.") or address == "::1"


def _is_server(listeners: Mapping[int, Listener], folders: Sequence[str]) -> bool:
    """Whether the container is a database server, and not an application that has one built in."""
    if any(map(DATABASE.match, _owners()[0].values())):
        return bool(listeners) and all(DATABASE.match(each.program or "") for each in listeners.values())
    return any(_has_server_files(f"/proc/1/root{folder}") for folder in folders)


def _has_server_files(root: str) -> bool:
    pending, left = [root], SEARCHED_MAX
    for folder in pending:  # grows while it is walked
        with suppress(OSError), os.scandir(folder) as listing:
            for entry in itertools.islice(listing, left):
                left -= 1
                if _SERVER_FILE.fullmatch(entry.name):
                    return True
                if entry.is_dir(follow_symlinks=False) and entry.path.count("/") - root.count("/") <= 2:
                    pending.append(entry.path)
    return False


def _contacts() -> list[str]:
    """Return the hardware addresses of the hosts that it has exchanged packets with. They outlast a connection."""
    with suppress(FileNotFoundError), open("/proc/net/arp") as rows:
        return [row.split()[3] for row in rows.readlines()[1:]]
    return []


def _count_databases(folder: str) -> int:
    """Count the databases in the working directory of PostgreSQL or MySQL. Any other folder gives 0."""
    with suppress(FileNotFoundError, ProcessLookupError):
        if os.path.exists(f"{folder}/PG_VERSION"):
            return databases_in_use(folder)
        if os.path.exists(f"{folder}/ibdata1"):
            schemas = (each for each in os.scandir(folder) if each.is_dir() and each.name[0] not in "#.")
            return sum(bool(set(os.listdir(each)) - {"db.opt"}) for each in schemas if each.name not in _OF_MYSQL)
    return 0


def writes(job: Job) -> None:
    """Report whether the container's processes write to a disk within `wait_s`, and may be saving.

    A server that is process 1 and ignores its stop signal has not begun to stop, and only takes its clients' writes.
    """
    first = _fields_of("1")
    if job["is_first"] and _ignores(first, job["signal"]) and not _SHELLS.match(first["Name"]):
        report(writes=False)
        return
    before = _written_bytes()
    time.sleep(job["wait_s"])
    report(writes=any(count > before.get(process, 0) for process, count in _written_bytes().items()))


def _written_bytes() -> dict[str, int]:
    """Return the bytes that each process has written, including those of its children that have ended."""
    counts = {}
    for process in filter(str.isdecimal, os.listdir("/proc")):
        with suppress(OSError), open(f"/proc/{process}/io") as lines:
            counts[process] = int(dict(line.split(": ") for line in lines)["write_bytes"])
    return counts


def forward(job: Job) -> None:
    """Send the stop signal to the children of a shell that is process 1 and ignores it, as if it had used `exec`."""
    first = _fields_of("1")
    if _SHELLS.match(first["Name"]) and not _has_signal(first["SigCgt"], job["signal"]):
        for process in filter(str.isdecimal, os.listdir("/proc")):
            with suppress(OSError):
                if _fields_of(process)["PPid"] == "1":
                    os.kill(int(process), job["signal"])


def _ignores(fields: Mapping[str, str], signal: int) -> bool:
    """Whether a process neither handles a signal, nor blocks it in order to wait for it."""
    return not any(_has_signal(fields[name], signal) for name in ("SigCgt", "SigBlk"))


def _has_signal(mask: str, signal: int) -> bool:
    return bool(int(mask, 16) >> (signal - 1) & 1)


def _fields_of(process: str) -> dict[str, str]:
    with open(f"/proc/{process}/status", errors="replace") as lines:
        return {name: value.strip() for name, _, value in (line.partition(":") for line in lines)}


TASKS: Mapping[str, Callable[[Job], None]] = {each.__name__: each for each in (listen, ask, users, writes, forward)}
