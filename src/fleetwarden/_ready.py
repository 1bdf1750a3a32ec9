"""The image's health check: exit with 0 if the plane of this data folder is ready.

It runs often, so it loads no settings: the plane leaves its address in the folder.
"""

import os
import ssl
import sys
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from pathlib import Path

ADDRESS_FILE = "address"
TIMEOUT_S = 8


def main() -> str | None:
    """Return the reason why the plane is not ready, or None if it is ready."""
    try:
        address = Path(os.environ.get("FLEET_DATA_DIR", ".fleetwarden"), ADDRESS_FILE).read_text(encoding="ascii")
        scheme, _, host = address.strip().partition("://")
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE  # the request has no secret
        secure = HTTPSConnection(host, timeout=TIMEOUT_S, context=context)
        connection = secure if scheme == "https" else HTTPConnection(host, timeout=TIMEOUT_S)
        connection.request("GET", "/readyz")
        response = connection.getresponse()
        return None if response.status == 200 else response.read(1000).decode(errors="replace")
    except (OSError, HTTPException, ValueError) as error:
        return f"no plane answers: {error}"


if __name__ == "__main__":
    sys.exit(main())
