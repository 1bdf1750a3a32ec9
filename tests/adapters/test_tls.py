"""A TLS context that threads share."""

import ssl

import pytest

from fleetwarden.adapters.tls import for_threads


def test_a_connection_cannot_replace_the_protocol_list_that_other_handshakes_read():
    context, sent = for_threads(ssl.create_default_context()), ssl.MemoryBIO()
    context.set_alpn_protocols(["another-protocol"])
    with pytest.raises(ssl.SSLWantReadError):
        context.wrap_bio(ssl.MemoryBIO(), sent, server_hostname="localhost").do_handshake()
    hello = sent.read()
    assert (b"http/1.1" in hello, b"another-protocol" in hello) == (True, False)
