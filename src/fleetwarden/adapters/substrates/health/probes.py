"""HTTP, TCP and command health probes.

The timeout covers the whole probe, not each read. The HTTP probe therefore uses a raw socket: client libraries reset
their timeout on every byte, and follow redirects and proxies. Probes run on a bounded pool of daemon threads, so one
stuck in the kernel blocks neither a pass nor shutdown.
"""

import contextlib
import errno
import os
import re
import signal
import socket
import ssl
import subprocess
import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future
from ipaddress import IPv4Network, ip_address
from queue import SimpleQueue
from threading import Lock, Thread
from typing import IO
from urllib.parse import SplitResult, urlsplit

import psutil

from fleetwarden.adapters.substrates.health.history import ProbeResult

# Errors caused by this machine or the configuration, not by the probed instance.
_NOT_ASKED = frozenset(
    getattr(errno, name)
    for name in ("EMFILE", "ENFILE", "ENOMEM", "ENOBUFS", "EAGAIN", "EACCES", "EPERM", "EADDRNOTAVAIL", "ENETUNREACH")
)
_STATUS_LINE = re.compile(rb"HTTP/1\.[01] ([1-5][0-9][0-9])(?:[ \r]|$)")
_INTERIM = re.compile(rb"HTTP/1\.[01] 1[0-9][0-9]")
_ANSWER_BYTES_MAX = 65536
_DISCARD_PORT = 9
_ROUTE_TIMEOUT_S = 1.0
_CONNECTIONS_MAX = 128  # at once


class _Deadline:
    """A probe's deadline."""

    def __init__(self, timeout_s: float) -> None:
        self._end = time.monotonic() + timeout_s

    def left(self) -> float:
        """Return the remaining seconds, or raise TimeoutError."""
        left = self._end - time.monotonic()
        if left <= 0:
            raise TimeoutError
        return left


def http_probe(url: str, timeout_s: float, authorization: str = "") -> ProbeResult:
    """GET `url`. Healthy if the final status is 200 to 399; redirects are not followed."""
    deadline = _Deadline(timeout_s)
    try:
        parts = urlsplit(url)
        secure, host = parts.scheme == "https", parts.hostname or ""
        port = parts.port or (443 if secure else 80)
        with _connect((host, port), deadline) as plain:
            if not secure:
                return _parse_status_line(_exchange(plain, parts, authorization, deadline))
            plain.settimeout(deadline.left())
            with ssl.create_default_context().wrap_socket(plain, server_hostname=host) as wrapped:
                return _parse_status_line(_exchange(wrapped, parts, authorization, deadline))
    except TimeoutError:
        return ProbeResult(False, f"no answer within {timeout_s:g} s")
    except (OSError, ValueError) as error:
        return _failed(error)


def tcp_probe(port: int, timeout_s: float, host: str = "127.0.0.1") -> ProbeResult:
    """Healthy if the host accepts a connection on the port."""
    try:
        with _connect((host, port), _Deadline(timeout_s)):
            return ProbeResult(True, f"port {port} accepts")
    except TimeoutError:
        return ProbeResult(False, f"port {port} did not accept within {timeout_s:g} s")
    except (OSError, OverflowError) as error:
        return _failed(error, f"port {port}: ")


def local_networks() -> set[IPv4Network]:
    """Return the IPv4 networks to which this machine is attached directly."""
    local = (each for found in psutil.net_if_addrs().values() for each in found if each.family == socket.AF_INET)
    return {IPv4Network(f"{each.address}/{each.netmask or 32}", strict=False) for each in local}


def has_route(address: str, timeout_s: float) -> bool:
    """Whether this IP address accepts or refuses a connection, or else is silent on a local network.

    Its service's own port cannot show that: a hung server with a full backlog drops packets too.
    """
    try:
        socket.create_connection((address, _DISCARD_PORT), min(timeout_s, _ROUTE_TIMEOUT_S)).close()
    except TimeoutError:  # its own firewall may drop it
        return any(ip_address(address) in network for network in local_networks())
    except OSError as error:
        return isinstance(error, ConnectionRefusedError)
    return True


def command_probe(
    argv: Sequence[str], cwd: str, environment: Mapping[str, str], timeout_s: float, output: IO[bytes] | None = None
) -> ProbeResult:
    """Healthy if the command exits with 0 in time. It runs in its own session, which is killed afterwards."""
    try:
        process = subprocess.Popen(  # noqa: S603 - the registry declares the command
            argv,
            cwd=cwd,
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=output or subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            start_new_session=True,
        )
    except (OSError, ValueError) as error:
        return ProbeResult(None, f"the health command could not be run: {_because(error)}")
    deadline, delay_s, exited = time.monotonic() + timeout_s, 0.0005, os.WEXITED | os.WNOHANG | os.WNOWAIT
    while not (ended := os.waitid(os.P_PID, process.pid, exited)) and time.monotonic() < deadline:
        time.sleep(delay_s := min(2 * delay_s, 0.05))
    with contextlib.suppress(ProcessLookupError, PermissionError):
        os.killpg(process.pid, signal.SIGKILL)  # not yet reaped, so its pid cannot have been reused
    code = process.wait()
    if not ended:
        return ProbeResult(False, f"health command took longer than {timeout_s:g} s")
    return ProbeResult(code == 0, f"health command exited with {code}")


class ProbePool:
    """Runs probes on at most `size` daemon threads, started as they are needed."""

    def __init__(self, size: int) -> None:
        assert 1 <= size <= 256
        self._size = size
        self._jobs: SimpleQueue[tuple[Callable[[], ProbeResult], Future[ProbeResult]] | None] = SimpleQueue()
        self._lock = Lock()
        self._threads = 0
        self._open = 0  # jobs that have not ended
        self._closed = False

    def submit(self, probe: Callable[[], ProbeResult]) -> Future[ProbeResult]:
        """Queue a probe. Its future is cancelled if the pool closes first."""
        future: Future[ProbeResult] = Future()
        with self._lock:
            if self._closed:
                future.cancel()
                return future
            self._jobs.put((probe, future))
            self._open += 1
            if self._threads < min(self._open, self._size):
                self._threads += 1
                Thread(target=self._run, name="health-probe", daemon=True).start()
        return future

    def close(self) -> None:
        """Stop starting probes. Running ones end by their own timeouts."""
        with self._lock:
            self._closed = True
            for _ in range(self._threads):
                self._jobs.put(None)

    def _run(self) -> None:
        while (job := self._jobs.get()) is not None:
            probe, future = job
            if self._closed:
                future.cancel()
            elif future.set_running_or_notify_cancel():
                try:
                    future.set_result(probe())
                except Exception as error:  # noqa: BLE001 - passed to the caller; the thread must survive
                    future.set_exception(error)
            with self._lock:
                self._open -= 1


def _connect(address: tuple[str, int], deadline: _Deadline) -> socket.socket:
    connection = socket.create_connection(address, timeout=deadline.left())
    if connection.getsockname() == connection.getpeername():
        # TCP self-connect: nothing is listening, and the kernel picked the same port as our source port.
        connection.close()
        raise ConnectionRefusedError("connection refused")
    return connection


def _exchange(connection: socket.socket, url: SplitResult, authorization: str, deadline: _Deadline) -> bytes:
    """Send the request and read up to the final status line."""
    target = (url.path or "/") + (f"?{url.query}" if url.query else "")
    headers = f"Host: {url.netloc.rpartition('@')[2]}" + f"\r\nAuthorization: {authorization}" * bool(authorization)
    request = (
        f"GET {target} HTTP/1.1\r\n{headers}\r\nUser-Agent: fleetwarden\r\nAccept: */*\r\nConnection: close\r\n\r\n"
    )
    connection.settimeout(deadline.left())
    connection.sendall(request.encode("utf-8"))
    response = b""
    while True:
        line, ended, _ = response.partition(b"\n")
        interim = _INTERIM.match(line) is not None  # a 1xx response precedes the final one
        if (ended and not interim) or len(response) >= _ANSWER_BYTES_MAX:
            return line
        if interim and b"\r\n\r\n" in response:
            response = response.partition(b"\r\n\r\n")[2]
            continue
        connection.settimeout(deadline.left())
        part = connection.recv(4096)
        if not part:
            return line
        response += part


def _parse_status_line(line: bytes) -> ProbeResult:
    found = _STATUS_LINE.match(line)
    if found is None:
        return ProbeResult(False, "the answer is not HTTP" if line else "the connection was closed without an answer")
    status = int(found[1])
    return ProbeResult(200 <= status <= 399, f"HTTP {status}")


def _failed(error: Exception, what: str = "") -> ProbeResult:
    """Convert an error to a failed or inconclusive result."""
    is_ssl = isinstance(error, ssl.SSLError)  # SSL error numbers are not errno values
    not_asked = not is_ssl and (
        not isinstance(error, OSError) or isinstance(error, socket.gaierror) or error.errno in _NOT_ASKED
    )
    return ProbeResult(None if not_asked else False, what + _because(error))


def _because(error: Exception) -> str:
    return str(getattr(error, "strerror", None) or str(error) or type(error).__name__).lower()
