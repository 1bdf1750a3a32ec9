"""The count of a real PostgreSQL server's databases, from its files."""

import pytest

from fleetwarden.adapters.substrates.docker.programs.postgresql import databases_in_use
from tests.postgresql import cluster

pytestmark = [pytest.mark.needs("postgresql"), pytest.mark.slow]
EXTENSION_TABLE = "CREATE TABLE spatial_ref_sys (id int PRIMARY KEY); ALTER EXTENSION plpgsql ADD TABLE spatial_ref_sys"


def test_templates_extensions_and_rewritten_catalogues_are_nobodys_database():
    with cluster() as server:

        def count_after(database, *statements):
            with server.connect(database) as connection:
                for statement in (*statements, "CHECKPOINT"):
                    connection.execute(statement)
                return databases_in_use(connection.execute("SHOW data_directory").fetchone()[0])

        assert count_after("postgres", "CREATE DATABASE app", "CREATE DATABASE template_gis IS_TEMPLATE true") == 0
        assert count_after("app", "CREATE TABLE notes (id int)") == 1
        assert count_after("template_gis", "CREATE TABLE spatial_ref_sys (id int)") == 1
        assert count_after("template1", EXTENSION_TABLE) == 1
        assert count_after("postgres", "VACUUM FULL") == 1
        assert count_after("postgres", EXTENSION_TABLE) == 1
        assert count_after("postgres", "CREATE TABLE other (id int)") == 2
