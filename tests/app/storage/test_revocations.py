"""No restore makes a revoked token valid again."""

import shutil
from contextlib import closing

import pytest

from fleetwarden.adapters.system import SystemClock
from fleetwarden.app.auth.identity import Unauthenticated, authenticate, local_admin
from fleetwarden.app.auth.initial_token import first_admin_token
from fleetwarden.app.offline import Offline
from fleetwarden.app.settings import load_settings
from fleetwarden.app.storage.data_dir import keep_token, kept_token, prepare_data_folder
from fleetwarden.app.storage.operations import Storage

ADMIN = local_admin()


class Site:
    """Four admin tokens are backed up. Then one is revoked, and two are rotated."""

    def __init__(self, folder, environment):
        (folder / "fleet.yml").write_text("version: 1\nservices: []\n")
        self.data, self.backup = folder / "data", folder / "fleet.backup"
        self.settings = load_settings(folder, {"FLEET_DATA_DIR": str(self.data), **environment})
        self.storage = Storage(self.settings, SystemClock())
        prepare_data_folder(self.settings)
        with self.opened() as plane:
            self.secrets = {
                name: plane.administration.create_token(ADMIN, name=name, roles=("admin",), person="", for_s=None)[
                    "secret"
                ]
                for name in ("admin", "leaked", "rotated", "overlapping")
            }
        self.storage.back_up(self.backup)

    def opened(self):
        return closing(Offline(self.settings))

    def end_tokens(self):
        with self.opened() as plane:
            plane.administration.revoke_token(ADMIN, "leaked")
            plane.administration.rotate_token(ADMIN, "rotated", overlap_s=0, for_s=None)
            plane.administration.rotate_token(ADMIN, "overlapping", overlap_s=3600, for_s=None)

    def lose(self, pattern):
        for file in self.data.glob(pattern):
            file.unlink()

    def valid(self):
        def works(store, secret):
            try:
                return bool(authenticate(store, secret))
            except Unauthenticated:
                return False

        with self.opened() as plane:
            return [name for name, secret in self.secrets.items() if works(plane.store, secret)]


@pytest.fixture
def site(tmp_path):
    return Site(tmp_path, {})


@pytest.mark.parametrize("lost", ["nothing", "fleetwarden.db*", "tokens.json"])
def test_the_replaced_store_or_the_data_folder_keeps_the_revocations(site, lost):
    keep_token(site.settings, site.secrets["leaked"])
    site.end_tokens()
    site.lose(lost)
    done = site.storage.restore(site.backup, replace=True)
    assert (done["revoked_tokens"], done["suspended_tokens"]) == (["leaked", "rotated"], [])
    assert (site.valid(), kept_token(site.settings)) == (["admin", "overlapping"], None)
    with site.opened() as plane:
        ends = {each["name"]: each["expires_at"] for each in plane.administration.tokens(ADMIN)["items"]}
    assert (ends["admin"], bool(ends["overlapping"])) == (None, True)


@pytest.mark.needs("postgresql")
def test_a_replaced_postgresql_store_keeps_the_revocations(tmp_path, postgresql):
    site = Site(tmp_path, {"FLEET_STORE_URL": postgresql.url(postgresql.empty_database())})
    site.end_tokens()
    site.lose("tokens.json")
    site.storage.restore(site.backup, replace=True)
    assert site.valid() == ["admin", "overlapping"]


def test_an_older_copy_of_the_database_revives_no_token(site, tmp_path):
    shutil.copy(site.data / "fleetwarden.db", tmp_path / "copy")
    site.end_tokens()
    site.lose("fleetwarden.db*")
    shutil.copy(tmp_path / "copy", site.data / "fleetwarden.db")
    assert site.valid() == ["admin", "overlapping"]


def test_without_either_the_tokens_are_suspended_until_they_are_confirmed(site):
    site.end_tokens()
    shutil.rmtree(site.data)
    for _ in range(2):  # the first restore must not vouch for them in the second
        assert site.storage.restore(site.backup, replace=True)["suspended_tokens"] == list(site.secrets)
        assert site.valid() == []
    with site.opened() as plane:
        secret = first_admin_token(plane.store, site.settings, "fw_" + "new".ljust(43, "0"))
        confirmed = plane.administration.confirm_tokens(authenticate(plane.store, secret), ["admin"])
    assert ([each["name"] for each in confirmed["items"]], site.valid()) == (["admin"], ["admin"])
