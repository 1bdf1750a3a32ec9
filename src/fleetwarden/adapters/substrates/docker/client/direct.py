"""An SDK client for a socket or TCP address, which accepts the certificates that the docker CLI accepts."""

import ssl
from typing import Any

from docker import APIClient
from docker.tls import TLSConfig
from requests.adapters import BaseAdapter, HTTPAdapter
from urllib3.util import create_urllib3_context

from fleetwarden.adapters.substrates.docker.client.connection import Connection


class _NamedCaAdapter(HTTPAdapter):
    """Python rejects a CA without a key usage, as `openssl req -x509` makes it.  Chain and name are checked."""

    def init_poolmanager(self, *arguments: Any, **options: Any) -> None:
        context = create_urllib3_context()
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        super().init_poolmanager(*arguments, ssl_context=context, **options)


class DirectClient(APIClient):
    def __init__(self, connection: Connection, timeout: int) -> None:
        self._named_ca = _NamedCaAdapter() if connection.ca and connection.verify else None
        tls = connection.tls and TLSConfig(connection.client_certificate, connection.ca or None, connection.verify)
        super().__init__(connection.address, version="auto", timeout=timeout, tls=tls)

    def get_adapter(self, url: str) -> BaseAdapter:
        return self._named_ca if self._named_ca and url.startswith("https:") else super().get_adapter(url)

    def merge_environment_settings(self, *arguments: Any, **options: Any) -> Any:
        self.trust_env = False  # REQUESTS_CA_BUNDLE would replace the endpoint's own CA
        return super().merge_environment_settings(*arguments, **options)

    def close(self) -> None:
        if self._named_ca is not None:
            self._named_ca.close()
        super().close()
