"""Find listening ports, and request `GET /` from one as a browser would.

The plane's helper containers run this module too, so it imports only the standard library.
"""

import re
import socket
import sys
import time
from collections.abc import Iterator
from contextlib import suppress
from typing import NamedTuple

GREETING_S, ANSWER_S, HANG_S = 0.2, 5.0, 15.0
REDIRECTS_MAX, HEAD_BYTES_MAX, ANSWER_BYTES_MAX = 3, 16_384, 2**22
# The results besides a status of HTTP. The last is `serving.NO_ANSWER`.
OTHER_PROTOCOL, CLOSED, HUNG_UP, NO_ANSWER = 0, -1, -2, 599
LISTEN, CONNECTED, TIME_WAIT = "0A", "01", "06"
_REQUEST = (
    b"GET %s HTTP/1.1\r\nHost: localhost:%d\r\nUser-Agent: fleetwarden\r\n"
    b"Accept: text/html,*/*;q=0.8\r\nConnection: close\r\n\r\n"
)
_STATUS_LINE = re.compile(rb"HTTP/1\.[01] (\d{3})")
_LOCATION = re.compile(rb"(?im)^location: *(?:http://([\w.-]+)(?::(\d+))?|(?![\w+.-]*:|//))([!-~]*)\s*$")
DATABASE = re.compile(r"postgres|postmaster|mysqld|mariadbd|redis|valkey|keydb|mongo[ds]|memcached|clickhouse|sqlservr")
_OTHER_PROTOCOLS = frozenset(
    (
        *(21, 22, 23, 25, 53, 110, 139, 143, 389, 445, 465, 554, 587, 636, 853, 993, 995, 1080, 1883, 2222, 3389),
        *(443, 8443, 9443, 8883, 22000),  # TLS
        *(1433, 1521, 3306, 5432, 6379, 6432, 9042, 11211, 26257, 27017),  # databases
        *(2181, 4222, 4369, 5671, 5672, 9092, 25672, 6881, 51413, 25565),
    )
)


def may_speak_http(port: int, program: str = "") -> bool:
    """Whether a request may be sent there. Databases and other protocols log or punish one."""
    return port not in _OTHER_PROTOCOLS and not DATABASE.match(program)


class Socket(NamedTuple):
    address: str  # its own if it listens, and else its peer's
    port: int
    inode: str
    peer_port: int


def sockets_in(state: str) -> Iterator[Socket]:
    """Yield this network namespace's sockets in one state."""
    for table, family in (("tcp", socket.AF_INET), ("tcp6", socket.AF_INET6)):
        with suppress(FileNotFoundError), open(f"/proc/net/{table}") as rows:  # noqa: PTH123 - starts faster
            for fields in (row.split() for row in rows):
                if fields[3] == state:
                    digits, port = fields[1 if state == LISTEN else 2].split(":")[0], fields[1].split(":")[1]
                    words = (int(digits[at : at + 8], 16) for at in range(0, len(digits), 8))
                    packed = b"".join(word.to_bytes(4, sys.byteorder) for word in words)
                    address = socket.inet_ntop(family, packed).removeprefix("::ffff:")
                    yield Socket(address, int(port, 16), fields[9], int(fields[2].split(":")[1], 16))


def reached_at(listening_on: str) -> str:
    """Return the address at which a listener in this network namespace accepts connections."""
    return {"0.0.0.0": "127.0.0.1", "::": "::1"}.get(listening_on, listening_on)  # noqa: S104 - nothing is bound


def status_of(address: str, port: int, *, spoke_http: bool) -> int:
    """Return the result of `GET /` after its redirects to other paths. A port that `spoke_http` before gets longer."""
    status, path = _get(b"/", address, port, spoke_http=spoke_http)
    for _ in range(REDIRECTS_MAX):
        if not path:
            break
        further, path = _get(path, address, port, spoke_http=True)
        status = further if further > 0 else status
    return status


def _get(path: bytes, address: str, port: int, *, spoke_http: bool) -> tuple[int, bytes]:
    """Return the result of a request, and the path to which it redirects or b"". The whole answer is read."""
    answer, without_answer = b"", HUNG_UP
    try:
        connection = _connect(address, port)
    except OSError:
        return CLOSED, b""
    try:
        with connection:
            if not spoke_http and _speaks_first(connection):
                return OTHER_PROTOCOL, b""
            connection.settimeout(HANG_S if spoke_http else ANSWER_S)
            connection.sendall(_REQUEST % (path, port))
            size, deadline = 0, time.monotonic() + ANSWER_S
            while size < ANSWER_BYTES_MAX and (chunk := connection.recv(65_536)):
                answer, size = (answer + chunk)[:HEAD_BYTES_MAX], size + len(chunk)
                if time.monotonic() > deadline:
                    break
    except OSError as error:
        without_answer = NO_ANSWER if isinstance(error, TimeoutError) else HUNG_UP
    if not answer:
        return without_answer, b""
    status = int(found[1]) if (found := _STATUS_LINE.match(answer)) else OTHER_PROTOCOL
    return status, _redirected_path(answer, address, port) if 300 <= status < 400 else b""


def _speaks_first(connection: socket.socket) -> bool:
    connection.settimeout(GREETING_S)
    with suppress(TimeoutError):
        return bool(connection.recv(1))
    return False


def _redirected_path(answer: bytes, address: str, port: int) -> bytes:
    """Return the path that a redirect names on this same port, or b"" if it leads elsewhere."""
    found = _LOCATION.search(answer.partition(b"\r\n\r\n")[0])
    if found is None:
        return b""
    host, its_port, path = found.groups()
    if host is None:
        return b"/" + path.removeprefix(b"./").removeprefix(b"/")
    is_here = host in (b"localhost", address.encode()) and int(its_port or 80) == port
    return (path or b"/") if is_here else b""


def _connect(address: str, port: int) -> socket.socket:
    try:
        return _open_socket(socket.AF_INET6 if ":" in address else socket.AF_INET, address, port)
    except OSError:
        if address != "::1":
            raise
        return _open_socket(socket.AF_INET, "127.0.0.1", port)  # a container may lack IPv6, and the socket takes both


def _open_socket(family: int, address: str, port: int) -> socket.socket:
    connection = socket.socket(family)
    try:
        connection.settimeout(ANSWER_S)
        connection.connect((address.encode(), port))  # as text, the address would need the idna codec
    except OSError:
        connection.close()
        raise
    return connection
