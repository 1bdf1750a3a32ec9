"""A target of notify.yml is sent with TLS, also if its scheme does not say so."""

import socket
from concurrent.futures import ThreadPoolExecutor

import pytest

from fleetwarden.adapters.notifications.channel import TargetChannel, destination
from fleetwarden.domain.errors import Retryable
from fleetwarden.domain.messages.parser import Target
from tests.adapters.notifications.test_apprise_channel import MESSAGE, SECRET, no_plugin

ADDRESSES = "from=me@a.example&to=x@b.example"
TLS_HANDSHAKE = b"\x16\x03"


@pytest.mark.parametrize(
    ("url", "has_tls"),
    [
        ("ntfy://push.example/ops", True),
        ("ntfy://u:p@nas.lan/ops", True),
        ("ntfy://nas/ops?token=tk_abc", True),
        ("gotify://192.168.1.2/Ab.c", True),
        ("matrix://u:p@m.example/#ops", True),
        ("mmost://m.example/toKen", True),
        ("mailto://u:p@mail.example", True),
        ("ntfy://nas/ops?disabletls=no", True),
        ("ntfy://nas/ops", False),
        ("ntfy://u:p@localhost/ops", False),
        ("gotify://[::1]/Ab.c", False),
        ("gotify://push.example/Ab.c?DisableTLS=yes", False),
        ("matrix://u:p@m.example/#ops?disabletls=yes", False),
        (f"mailto://mail.lan?{ADDRESSES}", False),
        ("mailto://u:p@mail.example?mode=insecure", False),
        ("json://u:p@h.example/hook", False),
    ],
)
def test_only_loopback_and_a_private_host_without_a_credential_get_no_tls_by_default(tmp_path, url, has_tls):
    assert destination(tmp_path, Target(name="phone", url=url))._plugin.secure is has_tls


def test_a_server_without_tls_gets_no_token_and_the_failure_names_the_option(tmp_path):
    def first_bytes():
        with server.accept()[0] as connection:
            return connection.recv(65536)

    with socket.create_server(("127.0.0.1", 0)) as server, ThreadPoolExecutor(1) as pool:
        server.settimeout(60)
        received = pool.submit(first_bytes)
        url = f"gotify://127.0.0.1:{server.getsockname()[1]}/{SECRET}?disabletls=no"
        with pytest.raises(Retryable, match="add disabletls=yes"):
            TargetChannel(tmp_path, no_plugin).send(Target(name="phone", url=url), MESSAGE)
    assert (received.result()[:2], SECRET.encode() in received.result()) == (TLS_HANDSHAKE, False)
