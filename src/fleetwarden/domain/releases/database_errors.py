"""Recognise in an application's output that its database was unavailable. Pure.

Reading the output needs no knowledge of the database, which may be undeclared, remote, removed, or recovering in a
healthy container.
"""

import re
from collections.abc import Iterable

DATABASE_UNAVAILABLE = "database_unavailable"  # in the evidence of a rollback that requires approval for this reason
_OF_SERVER = re.compile(
    r"(?i)the database system is (in recovery|starting up|shutting down|not (yet )?accepting)"
    r"|terminating connection (due to administrator|because of crash)|server closed the connection unexpectedly"
    r"|server has gone away|lost connection to (mysql )?server|server shutdown in progress|LOADING \w+ is loading"
)
_UNREACHABLE = re.compile(
    r"(?i)could not translate host name|can't (connect to (mysql )?server|reach database server)"
    r"|unknown (mysql )?server host|communications link failure"
)
_DATABASE = re.compile(
    r"(?i)(:|port |', )(5432|6432|3306|1433|27017|6379)\b|(?<![a-z])db\b|database|postgres|mysql|maria|mongo"
)
_NO_ANSWER = re.compile(
    r"(?i)connection refused|ECONNREFUSED|\d refused|connect(ion)? (timed out|timeout|call failed)|i/o timeout|no route"
    r"|getaddrinfo E|failure in name resolution|name or service not known|no such host|UnknownHostException"
    r"|\blookup \S+ on |server misbehaving|no such device or address|failed to lookup address|name does not resolve"
)
_LOOPBACK = re.compile(r"localhost|127\.0\.0\.1\b|::1\b")


def shows_database_outage(lines: Iterable[str]) -> bool:
    """Whether a line shows that a database server was starting, stopping or unreachable.

    A failed connection to localhost does not count: that address is a default, and shows that the release lacks a
    setting.
    """
    return any(_OF_SERVER.search(line) or (_is_unreachable(line) and not _LOOPBACK.search(line)) for line in lines)


def _is_unreachable(line: str) -> bool:
    """Whether the line has a database client's connection error, or a network error that mentions a database."""
    return bool(_UNREACHABLE.search(line) or (_DATABASE.search(line) and _NO_ANSWER.search(line)))
