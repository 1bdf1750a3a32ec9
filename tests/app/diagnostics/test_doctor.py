"""Local `doctor` checks report each problem with a fix, and change nothing."""

import shutil
import sqlite3
from pathlib import Path
from types import SimpleNamespace

import psutil
import pytest

from fleetwarden.app.config.scale_switch import SCALE_RULE
from fleetwarden.app.diagnostics import doctor
from fleetwarden.app.offline import Offline
from fleetwarden.app.settings import load_settings
from fleetwarden.app.storage.data_dir import keep_token, prepare_data_folder, token_file
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.store.factory import open_store
from fleetwarden.store.sqlite import engine, lock
from fleetwarden.store.sqlite.lock import Ownership
from fleetwarden.testing import FakeClock


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    made = tmp_path / "fleet"
    made.mkdir()
    (made / "fleet.yml").write_text("version: 1\nservices: []\n")
    (made / ".env").write_text("FLEET_DATA_DIR=data\n")
    return made


def examined(folder: Path, **environ: str) -> dict[str, list[tuple[str, str]]]:
    found: dict[str, list[tuple[str, str]]] = {}
    for finding in doctor.examine_here(folder, environ).findings:
        assert finding.hint or finding.level == "ok", finding
        found.setdefault(finding.check, []).append((finding.level, finding.told))
    return found


def with_store(folder: Path) -> None:
    settings = load_settings(folder, {})
    prepare_data_folder(settings)
    Offline(settings).close()


def test_before_the_first_start_there_are_no_findings_and_nothing_is_created(folder: Path) -> None:
    found = examined(folder)
    assert not [message for rows in found.values() for level, message in rows if level == "error"]
    assert found["plane"] == [("warning", "no plane runs here")]
    assert not (folder / "data").exists()


def test_a_selected_playbook_that_is_not_installed_is_a_finding(folder: Path) -> None:
    [(level, message)] = examined(folder, FLEET_PLAYBOOKS="nobody-brings-this")["playbooks"]
    assert (level, "FLEET_PLAYBOOKS" in message, "nobody-brings-this" in message) == ("error", True, True)


def test_every_problem_of_the_settings_is_a_finding(folder: Path) -> None:
    (folder / ".env").write_text("FLEET_HTTP_PORT=port\nFLEET_RECONCILR=1\n")
    found = examined(folder)
    assert [level for level, _ in found["settings"]] == ["error", "error"]
    assert list(found) == ["settings"]


def test_an_unreadable_registry_and_a_freeze_file_are_reported(folder: Path) -> None:
    (folder / "fleet.yml").write_text("version: [")
    (folder / "FREEZE").write_text("")
    found = examined(folder)
    assert found["configuration"][0][0] == "error"
    assert "fleet.yml" in found["configuration"][0][1]
    assert found["freeze"][0][0] == "warning"


def test_files_readable_by_others_are_reported(folder: Path) -> None:
    with_store(folder)
    settings = load_settings(folder, {})
    keep_token(settings, "fw_secret")
    (folder / "data").chmod(0o755)
    token_file(settings).chmod(0o644)
    messages = [messages for level, messages in examined(folder)["data folder"] if level == "warning"]
    assert [message.split(" can be")[0] for message in messages] == [str(folder / "data"), str(token_file(settings))]


def test_low_disk_space_is_reported(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with_store(folder)
    usage = shutil.disk_usage(folder)
    for free, level in ((doctor.WARNING_BYTES - 1, "warning"), (doctor.RESERVE_BYTES - 1, "error")):
        shown = usage._replace(free=free)
        monkeypatch.setattr(shutil, "disk_usage", lambda _, shown=shown: shown)
        assert examined(folder)["disk"][0][0] == level


def test_a_closed_store_is_inspected_and_a_locked_one_is_not_opened(
    folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with_store(folder)
    taken: list[object] = []
    monkeypatch.setattr(engine, "Ownership", lambda *given: taken.append(given))
    found = examined(folder)
    assert found["store"][0] == ("ok", "sqlite answers")
    assert ("error", "no admin token is valid") in found["tokens"]
    ownership = Ownership(folder / "data" / "fleetwarden.db", 1)
    try:
        found = examined(folder)
    finally:
        ownership.release()
    assert taken == []  # a plane can start while doctor runs
    assert "tokens" not in found
    assert "holds the data folder" in found["plane"][0][1]


@pytest.mark.parametrize(("revision", "level"), [("0001", "warning"), ("9999", "error")])
def test_a_different_schema_is_reported_and_not_migrated(folder: Path, revision: str, level: str) -> None:
    with_store(folder)
    database = folder / "data" / "fleetwarden.db"
    with sqlite3.connect(database) as connection:
        connection.execute("UPDATE fleetwarden_schema SET version_num = ?", [revision])
    connection.close()
    [(found, message)] = examined(folder)["schema"]
    assert found == level
    assert revision in message
    with sqlite3.connect(database) as connection:
        assert connection.execute("SELECT version_num FROM fleetwarden_schema").fetchone() == (revision,)
    connection.close()


def test_an_unreachable_server_is_reported_without_its_password(folder: Path) -> None:
    url = "postgresql://fleet:canary-secret@127.0.0.1:1/fleet"
    found = examined(folder, FLEET_STORE_URL=url)
    assert found["store"][0][0] == "error"
    assert "canary-secret" not in str(found)


def test_sqlite_on_a_network_file_system_is_refused_at_start_and_reported(
    folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    table = [("/", "ext4"), (folder, "tmpfs"), (folder, "nfs4"), (folder / "local", "xfs")]
    mounts = [SimpleNamespace(mountpoint=str(path), fstype=kind) for path, kind in table]
    monkeypatch.setattr(psutil, "disk_partitions", lambda **_: mounts)
    (folder / "data").mkdir(mode=0o700)
    (folder / "local").mkdir()
    with pytest.raises(Misconfigured, match=r"network file system \(nfs4\).*local disk, or use PostgreSQL"):
        open_store(str(folder / "data" / "fleetwarden.db"), FakeClock())
    assert not list((folder / "data").iterdir())
    assert examined(folder)["store"][0][0] == "error"
    open_store(str(folder / "local" / "fleetwarden.db"), FakeClock()).close()


def test_nothing_is_refused_without_mount_information(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(psutil, "PROCFS_PATH", str(tmp_path / "none"))
    assert lock.network_file_system(tmp_path) == ""


def test_a_rejected_signals_file_is_a_finding_and_a_good_one_is_counted(folder: Path) -> None:
    assert "signals" not in examined(folder)
    text = "signals:\n  waiting: {source: pushed, kind: queue, aggregation: fleet_total, unit: jobs}\n"
    (folder / "signals.yml").write_text(text)
    assert examined(folder)["signals"] == [("ok", "1 signal is declared")]
    (folder / "signals.yml").write_text(text.replace("kind: queue", "kind: quebe").replace("unit", "unti"))
    levels, messages = zip(*examined(folder)["signals"], strict=True)
    assert set(levels) == {"error"}
    assert all(message.startswith("signals.yml:2  signals.waiting") or "unti" in message for message in messages)
    assert len(messages) >= 2


def test_a_rejected_events_file_is_a_finding_and_a_good_one_is_counted(folder: Path) -> None:
    assert "events" not in examined(folder)
    (folder / "events.yml").write_text("sources: {main: {kind: alertmanager}}")
    assert examined(folder)["events"] == [("ok", "1 source of events is declared")]
    (folder / "events.yml").write_text("sources: {main: {kind: alertmanger}}")
    [(level, message)] = examined(folder)["events"]
    assert level == "error"
    assert message.startswith("events.yml:1  sources.main.kind")


def test_doctor_warns_when_more_services_autoscale_than_the_blast_radius_allows(folder: Path) -> None:
    entries = ", ".join(
        f'{{name: {name}, process: {{command: [sleep, "9"]}}, autoscale: "1-2 cpu=70"}}' for name in "abcd"
    )
    (folder / "fleet.yml").write_text(f"version: 1\nservices: [{entries}]")
    rule = '{kind: scale_service, target: "*", tier: auto, rate_limit: {max: 240, window_s: 1h}}'
    for written, warns in ((rule, True), (SCALE_RULE, False)):
        (folder / "policy.yml").write_text(f"version: 1\nrules: [{written}]")
        assert ("smaller than the 4 services" in str(examined(folder)["configuration"])) == warns
