"""TLS settings shared by the clients."""

import ssl


def accept_older_ca(context: ssl.SSLContext) -> ssl.SSLContext:
    """Accept a CA that the user named even if it lacks key usage or key identifiers, as kubectl and docker do.

    Python refuses those by default. The chain and the host name are still verified.
    """
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context


def for_threads(context: ssl.SSLContext) -> ssl.SSLContext:
    """Prepare the context for an HTTP/1.1 client that several threads use.

    The client sets the protocol list again for each connection. OpenSSL then frees the list that another thread may be
    copying into its own handshake, which the server rejects. So the list is set once, and later calls do nothing.
    """
    context.set_alpn_protocols(["http/1.1"])
    vars(context)["set_alpn_protocols"] = lambda _protocols: None
    return context
