"""The port probe: which TCP ports a container listens on, and how those that speak HTTP answer `GET /`.

It runs in the container's network and process namespaces, so it needs no route and no published port.
"""

import os
import re
import socket
import sys
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from typing import NamedTuple

from fleetwarden.adapters.substrates.docker.programs.facts import Failure, Job, report

PORTS_MAX = 16  # the lowest
GREETING_S, ANSWER_S, ANSWER_BYTES_MAX = 0.2, 5.0, 2**22
REDIRECTS_MAX, HEAD_BYTES_MAX = 3, 16_384
HANG_S, NO_ANSWER = 15.0, 599  # that status is `serving.NO_ANSWER`
_LISTEN, _CONNECTED, _ENGINE_DNS = "0A", "01", "127.0.0.11"
_FIRST_USER_OID = 16_384  # PostgreSQL names the files of its own tables by lower numbers
_OF_MYSQL = ("mysql", "sys", "performance_schema", "lost+found")
_STATUS_LINE = re.compile(rb"HTTP/1\.[01] (\d{3})")
_LOCATION = re.compile(rb"(?im)^location: *(?:http://([\w.-]+)(?::(\d+))?|(?![\w+.-]*:|//))([!-~]*)\s*$")
_DATABASE = re.compile(
    r"postgres|postmaster|mysqld|mariadbd|redis|valkey|keydb|mongo[ds]|memcached|clickhouse|sqlservr"
)
_SHELLS = re.compile(r"(a|ba|da|z)?sh$|.*\.sh$|.*entrypoi")  # a script has its own name, cut to 15 characters
_OTHER_PROTOCOLS = frozenset(
    (
        *(21, 22, 23, 25, 53, 110, 139, 143, 389, 445, 465, 554, 587, 636, 853, 993, 995, 1080, 1883, 2222, 3389),
        *(443, 8443, 9443, 8883, 22000),  # TLS
        *(1433, 1521, 3306, 5432, 6379, 6432, 9042, 11211, 26257, 27017),  # databases
        *(2181, 4222, 4369, 5671, 5672, 9092, 25672, 6881, 51413, 25565),
    )
)


class Listener(NamedTuple):
    address: str  # at which to reach it
    program: str | None  # None if its owner is unknown


def _sockets(state: str = _LISTEN) -> Iterator[tuple[str, int, str]]:
    """Yield the address, own port and inode of this network namespace's sockets in one state.

    The address of a listening socket is its own, and that of a connected one is its peer's.
    """
    for table, family in (("tcp", socket.AF_INET), ("tcp6", socket.AF_INET6)):
        with suppress(FileNotFoundError), open(f"/proc/net/{table}") as rows:
            for fields in (row.split() for row in rows):
                if fields[3] == state:
                    digits, port = fields[1 if state == _LISTEN else 2].split(":")[0], fields[1].split(":")[1]
                    words = (int(digits[at : at + 8], 16) for at in range(0, len(digits), 8))
                    packed = b"".join(word.to_bytes(4, sys.byteorder) for word in words)
                    yield socket.inet_ntop(family, packed).removeprefix("::ffff:"), int(port, 16), fields[9]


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
    sockets = [each for each in _sockets() if each[0] != _ENGINE_DNS]
    if not job["shared_network"]:
        sockets = [each for each in sockets if not (each[0].startswith("127.") or each[0] == "::1")]
    owners, hidden = _owners() if sockets else ({}, [])
    if hidden and job["shared_network"]:
        raise Failure("the owners of its sockets are unknown")
    found = {}
    for address, port, inode in sorted(sockets, key=lambda each: each[0], reverse=True):  # so that IPv4 wins
        if inode in owners or hidden:
            reached_at = {"0.0.0.0": "127.0.0.1", "::": "::1"}.get(address, address)  # noqa: S104 - nothing is bound
            found[port] = Listener(reached_at, owners.get(inode, next(filter(_DATABASE.match, hidden), None)))
    return dict(sorted(found.items())[:PORTS_MAX])


def _status(port: int, listener: Listener, *, spoke_http: bool) -> int:
    """Return the status of `GET /` after its redirects to other paths, or 0 if the port does not answer in HTTP."""
    status, path = _get(b"/", port, listener, spoke_http=spoke_http)
    for _ in range(REDIRECTS_MAX):
        if not path:
            break
        further, path = _get(path, port, listener, spoke_http=spoke_http)
        status = further or status
    return status


def _get(path: bytes, port: int, listener: Listener, *, spoke_http: bool) -> tuple[int, bytes]:
    """Return the status of a request or 0, and the path to which it redirects or b"". The whole answer is read.

    A port that `spoke_http` in an earlier release gets longer, and its silence is a fault.
    """
    answer = b""
    try:
        with _connect(listener.address, port) as connection:
            connection.settimeout(GREETING_S)
            with suppress(TimeoutError):
                connection.recv(1)
                return 0, b""  # it speaks first
            connection.settimeout(HANG_S if spoke_http else ANSWER_S)
            connection.sendall(b"GET %s HTTP/1.0\r\nUser-Agent: fleetwarden\r\n\r\n" % path)
            size, deadline = 0, time.monotonic() + ANSWER_S
            while size < ANSWER_BYTES_MAX and time.monotonic() < deadline and (chunk := connection.recv(65_536)):
                answer, size = (answer + chunk)[:HEAD_BYTES_MAX], size + len(chunk)
    except OSError as error:
        if spoke_http and not answer and isinstance(error, TimeoutError):
            return NO_ANSWER, b""
    status = int(found[1]) if (found := _STATUS_LINE.match(answer)) else 0
    return status, _redirected_path(answer, port, listener) if 300 <= status < 400 else b""


def _redirected_path(answer: bytes, port: int, listener: Listener) -> bytes:
    """Return the path that a redirect names on this same port, or b"" if it leads elsewhere."""
    found = _LOCATION.search(answer.partition(b"\r\n\r\n")[0])
    if found is None:
        return b""
    host, its_port, path = found.groups()
    if host is None:
        return b"/" + path.removeprefix(b"./").removeprefix(b"/")
    is_here = host in (b"localhost", listener.address.encode()) and int(its_port or 80) == port
    return (path or b"/") if is_here else b""


def _connect(address: str, port: int) -> socket.socket:
    try:
        return _connected(socket.AF_INET6 if ":" in address else socket.AF_INET, address, port)
    except OSError:
        if address != "::1":
            raise
        return _connected(socket.AF_INET, "127.0.0.1", port)  # a container may lack IPv6, and the socket takes both


def _connected(family: int, address: str, port: int) -> socket.socket:
    connection = socket.socket(family)
    try:
        connection.settimeout(ANSWER_S)
        connection.connect((address.encode(), port))  # as text, the address would need the idna codec
    except OSError:
        connection.close()
        raise
    return connection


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
        if port not in _OTHER_PROTOCOLS and port not in job["silent"] and not _DATABASE.match(listener.program or "")
    ]
    while due:
        statuses |= {port: _status(port, listeners[port], spoke_http=port in job["http"]) for port in due}
        due = [port for port in due if statuses[port] >= 500 and time.monotonic() < deadline]
        time.sleep(2 if due else 0)
    report(ports=statuses)


def users(job: Job) -> None:
    """Report a database server's ports, who uses those from outside, and how many databases have tables."""
    ports = _listeners(job)
    peers = {address for address, port, _ in _sockets(_CONNECTED) if port in ports}
    outside = sorted(each for each in peers if not (each.startswith("127.") or each == "::1"))
    folders = (f"/proc/{process}/cwd" for process in os.listdir("/proc") if process.isdecimal())
    report(ports=list(ports), peers=outside, contacts=_contacts(), databases=max(map(_count_databases, folders)))


def _contacts() -> list[str]:
    """Return the hardware addresses of the hosts that it has exchanged packets with. They outlast a connection."""
    with suppress(FileNotFoundError), open("/proc/net/arp") as rows:
        return [row.split()[3] for row in rows.readlines()[1:]]
    return []


def _count_databases(folder: str) -> int:
    """Count those in the working directory of PostgreSQL or MySQL. Any other folder has none."""
    with suppress(FileNotFoundError, ProcessLookupError):
        if os.path.exists(f"{folder}/PG_VERSION"):
            files = (os.listdir(f"{folder}/base/{each}") for each in os.listdir(f"{folder}/base") if each.isdecimal())
            return sum(any(name.isdecimal() and int(name) >= _FIRST_USER_OID for name in own) for own in files)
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
    """Return them by process. A parent's count includes those of its children that have ended."""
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
