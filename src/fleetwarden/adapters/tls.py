"""TLS settings shared by the clients."""

from __future__ import annotations

import ssl

__all__ = ["accept_older_ca"]


def accept_older_ca(context: ssl.SSLContext) -> ssl.SSLContext:
    """Accept a CA that the user named even if it lacks key usage or key identifiers, as kubectl and docker do.

    Python refuses those by default. The chain and the host name are still verified.
    """
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context
