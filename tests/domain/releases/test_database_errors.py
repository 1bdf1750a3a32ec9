"""Which output of an application shows an outage of its database."""

import pytest

from fleetwarden.domain.releases.database_errors import shows_database_outage


@pytest.mark.parametrize(
    "line",
    [
        'connection to server at "db" (172.30.0.2), port 5432 failed: FATAL:  the database system is in recovery mode',
        'connection to server at "db" (172.30.0.2), port 5432 failed: Connection refused',
        'psycopg2.OperationalError: could not translate host name "db" to address: Name or service not known',
        'connection to server at "localhost", port 5432 failed: FATAL:  the database system is starting up',
        "ConnectionRefusedError: [Errno 111] Connect call failed ('172.18.0.2', 5432)",
        "Error: connect ECONNREFUSED 172.18.0.2:5432",
        "dial tcp: lookup db on 127.0.0.11:53: no such host",
        "dial tcp: lookup db on 127.0.0.11:53: server misbehaving",
        "error communicating with database: failed to lookup address information: Try again",
        "PSQLException: Connection to db:5432 refused. Check that the hostname and port are correct",
        "(2006, 'MySQL server has gone away')",
        "(2002, \"Can't connect to server on 'db' (115)\")",
    ],
)
def test_an_outage_is_recognised_above_the_last_line(line):
    assert shows_database_outage([line, "(Background on this error at: https://sqlalche.me/e/20/e3q8)"])


@pytest.mark.parametrize(
    "line",
    [
        'connection to server at "localhost" (127.0.0.1), port 5432 failed: Connection refused',
        "Error: connect ECONNREFUSED ::1:5432",
        'connection to server at "db" (172.30.0.2), port 5432 failed: FATAL:  password authentication failed',
        'UndefinedColumn: column "item" does not exist',
        "connected to db:5432",
        "WARNING telemetry disabled: [Errno -2] Name or service not known",
        "[CRITICAL] WORKER TIMEOUT (pid:5432)",
    ],
)
def test_an_error_of_the_release_itself_is_no_outage(line):
    assert not shows_database_outage([line])
