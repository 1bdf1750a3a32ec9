"""The data folder: permissions, the plane's lock and address, and the admin token."""

import os
import stat
import subprocess
from pathlib import Path

import pytest

from fleetwarden.app.settings import Settings, load_settings
from fleetwarden.app.storage import data_dir
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.store.sqlite.lock import Ownership
from fleetwarden.testing import FakeClock


def settings_in(folder: Path, **environ: str) -> Settings:
    return load_settings(None, environ, working_dir=folder)


def mode_of(path: Path) -> int:
    return stat.S_IMODE(path.stat().st_mode)


def test_the_data_folder_is_private(tmp_path: Path) -> None:
    folder = data_dir.prepare_data_folder(settings_in(tmp_path))
    assert folder == tmp_path / ".fleetwarden"
    assert mode_of(folder) == 0o700


def test_an_existing_folder_keeps_its_permissions(tmp_path: Path) -> None:
    (tmp_path / ".fleetwarden").mkdir(mode=0o750)
    (tmp_path / ".fleetwarden").chmod(0o750)
    data_dir.prepare_data_folder(settings_in(tmp_path))
    assert mode_of(tmp_path / ".fleetwarden") == 0o750


def test_a_file_in_place_of_the_folder_is_reported(tmp_path: Path) -> None:
    (tmp_path / ".fleetwarden").write_text("")
    with pytest.raises(Misconfigured, match="cannot be created") as caught:
        data_dir.prepare_data_folder(settings_in(tmp_path))
    assert "FLEET_DATA_DIR" in caught.value.hint


def test_the_token_is_written_atomically_and_owner_only(tmp_path: Path) -> None:
    settings = settings_in(tmp_path)
    data_dir.prepare_data_folder(settings)
    old_mask = os.umask(0)
    try:
        file = data_dir.keep_token(settings, "fw_one")
        data_dir.keep_token(settings, "fw_two")
    finally:
        os.umask(old_mask)
    assert mode_of(file) == 0o600
    assert data_dir.kept_token(settings) == "fw_two"
    assert {path.name for path in file.parent.iterdir()} == {".gitignore", "admin.token"}


def test_a_missing_token_is_none_and_an_unreadable_one_is_an_error(tmp_path: Path) -> None:
    settings = settings_in(tmp_path)
    data_dir.prepare_data_folder(settings)
    assert data_dir.kept_token(settings) is None
    data_dir.token_file(settings).write_text("\n")
    assert data_dir.kept_token(settings) is None
    data_dir.token_file(settings).unlink()
    data_dir.token_file(settings).mkdir()
    with pytest.raises(Misconfigured, match="cannot be read"):
        data_dir.kept_token(settings)


def test_deleting_the_token_is_idempotent(tmp_path: Path) -> None:
    settings = settings_in(tmp_path)
    data_dir.prepare_data_folder(settings)
    data_dir.keep_token(settings, "fw_one")
    data_dir.forget_token(settings)
    data_dir.forget_token(settings)
    assert data_dir.kept_token(settings) is None


def test_no_plane_runs_without_a_held_lock(tmp_path: Path) -> None:
    settings = settings_in(tmp_path)
    assert data_dir.running_plane(settings) is None
    data_dir.prepare_data_folder(settings)
    ownership = Ownership(data_dir.database_file(settings) or tmp_path, FakeClock().now())
    ownership.announce("http://127.0.0.1:1")
    found = data_dir.running_plane(settings)
    assert found is not None
    assert (found.pid, found.url) == (os.getpid(), "http://127.0.0.1:1")
    ownership.release()
    assert data_dir.running_plane(settings) is None


class ServerStore:
    """A store without a lock of its own."""


def test_a_plane_on_a_database_server_announces_itself_in_the_data_folder_lock(tmp_path: Path) -> None:
    settings = settings_in(tmp_path, FLEET_STORE_URL="postgresql://db.example/fleet")
    assert data_dir.database_file(settings) is None
    data_dir.prepare_data_folder(settings)
    first = data_dir.Announcement(settings, ServerStore(), FakeClock())
    first.announce("http://127.0.0.1:1")
    second = data_dir.Announcement(settings, ServerStore(), FakeClock())
    second.announce("http://127.0.0.1:2")
    assert (first.taken, second.taken) == (True, False)
    found = data_dir.running_plane(settings)
    assert found is not None
    assert found.url == "http://127.0.0.1:1"
    second.release()
    first.release()
    assert data_dir.running_plane(settings) is None


def test_a_store_with_its_own_lock_announces_the_plane_there(tmp_path: Path) -> None:
    class Locked:
        said = ""

        def announce(self, url: str, config: str) -> None:
            self.said = f"{url} {config}"

    store = Locked()
    announcement = data_dir.Announcement(settings_in(tmp_path), store, FakeClock())
    announcement.announce("http://127.0.0.1:1")
    announcement.release()
    assert store.said == f"http://127.0.0.1:1 {tmp_path.resolve() / 'fleet'}"


@pytest.mark.parametrize(("data", "added"), [("data", ["fleet.yml"]), (".", ["admin.token", "fleet.yml"])])
def test_git_ignores_the_data_folder_but_never_the_configuration(tmp_path, data, added):
    (tmp_path / "fleet.yml").touch()
    folder = data_dir.prepare_data_folder(load_settings(tmp_path, {"FLEET_DATA_DIR": data}, working_dir=tmp_path))
    (folder / "admin.token").touch()
    subprocess.run(["git", "init", "--quiet"], cwd=tmp_path, check=True)
    assert (
        subprocess.check_output(["git", "ls-files", "--others", "--exclude-standard"], cwd=tmp_path, text=True).split()
        == added
    )
