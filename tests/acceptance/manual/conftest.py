from tests.acceptance.cli.conftest import world  # noqa: F401 (a fixture)
