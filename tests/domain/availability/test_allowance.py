"""The variables that show that a workload may migrate a database."""

import pytest

from fleetwarden.domain.availability.allowance import names_database


@pytest.mark.parametrize(
    ("variable", "expected"),
    [
        ("DATABASE_URL=", True),
        ("DATABASE_URL_FILE=/run/secrets/url", True),
        ("PGHOST=db", True),
        ("PAPERLESS_DBHOST=db", True),
        ("GITEA__database__HOST=db:5432", True),
        ("DB_POSTGRESDB_HOST=db", True),
        ("STORE=postgresql+psycopg://db/app", True),
        ("STORE=jdbc:mysql://db/app", True),
        ("HOSTNAME=db", False),
        ("TMDB_URL=http://localhost/", False),
        ("REDIS_URL=redis://cache", False),
    ],
)
def test_a_variable_names_a_database(variable, expected):
    assert names_database(dict([variable.split("=")])) is expected
