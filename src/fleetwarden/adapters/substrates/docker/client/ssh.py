"""An SDK client that reaches the engine through the system's `ssh`, as the docker CLI does.

The SDK's own ssh transport ignores timeouts and cannot cancel a stream.  A socket pair provides both.
"""

import socket
import subprocess
from collections.abc import Mapping
from threading import Thread
from typing import Any

from docker import APIClient
from requests.adapters import HTTPAdapter
from urllib3 import HTTPConnectionPool
from urllib3.connection import HTTPConnection


class _Connection(HTTPConnection):
    def __init__(self, *, address: str, environment: Mapping[str, str], **options: Any) -> None:
        super().__init__(**options)
        self._command = ["ssh", "-T", "-oBatchMode=yes", "-oConnectTimeout=8", "-oServerAliveInterval=15"]
        self._command += ["--", address, "docker", "system", "dial-stdio"]
        self._environment = environment

    def connect(self) -> None:
        self.sock, remote = socket.socketpair()
        with remote:  # ssh exits when our end closes
            process = subprocess.Popen(  # noqa: S603 -- no shell, and the address follows "--"
                self._command,
                stdin=remote.fileno(),
                stdout=remote.fileno(),
                stderr=subprocess.DEVNULL,
                env=self._environment,
                start_new_session=True,
            )
        Thread(target=process.wait, name="docker-ssh", daemon=True).start()


class _Adapter(HTTPAdapter):
    def __init__(self, address: str, environment: Mapping[str, str]) -> None:
        super().__init__()
        self._pool = HTTPConnectionPool("localhost", maxsize=8, address=address, environment=environment)
        self._pool.ConnectionCls = _Connection

    def get_connection_with_tls_context(self, *_arguments: Any, **_options: Any) -> HTTPConnectionPool:
        return self._pool

    def close(self) -> None:
        self._pool.close()


class SshClient(APIClient):
    def __init__(self, address: str, environment: Mapping[str, str], timeout: int) -> None:
        self._adapter = _Adapter(address, environment)
        super().__init__("unix:///unused", version="auto", timeout=timeout)

    def get_adapter(self, url: str) -> HTTPAdapter:  # noqa: ARG002
        return self._adapter

    def close(self) -> None:
        self._adapter.close()
