"""A process's rollback or repair runs the folder that served, with the current values of `env_file`."""

import shutil

import pytest

from fleetwarden.domain.actions import Revision
from fleetwarden.domain.releases.restoring import cannot_restore
from fleetwarden.domain.watches.watch import WatchStatus
from tests.acceptance.test_revisions import ANN
from tests.acceptance.test_revisions import host as host  # noqa: PLC0414 - a fixture

PINNED = "pin_env_file: true"


def declare(host, version, script, process, replicas=1):
    """A replica logs its version, its folder's name and its password."""
    script = f"echo $$ {{version}} $(basename $(pwd -P))$PASSWORD >> {host.folder}/ran; {script} && exec sleep 120"
    (host.folder / "fleet.yml").write_text(
        f"version: 1\nservices:\n- {{name: web, version: '{version}', replicas: {replicas},"
        f" watch: {{window_s: 2, poll_s: 1, grace_s: 0}}, process: {{command: [sh, -c, '{script}'], {process}}}}}"
    )


def passes_its_watch(host):
    host.until(lambda: not host.plane.store.read(lambda tx: tx.watches.count(WatchStatus.RUNNING)))


def link(host, release):
    (host.folder / release).mkdir(exist_ok=True)
    (host.folder / "current").unlink(missing_ok=True)
    (host.folder / "current").symlink_to(release)


def release(host, version, folder):
    link(host, folder)
    declare(host, version, "test $(basename $(pwd -P)) != bad", "cwd: current")


def test_a_failed_release_behind_a_link_is_rolled_back_to_the_folder_that_served(host):
    release(host, "2", "good")
    host.settles_at("2 good")
    passes_its_watch(host)
    release(host, "3", "bad")
    host.until(lambda: "3 bad" in [what for _, what in host.starts()])
    host.settles_at("2 good")
    host.kill()
    host.settles_at("2 good")
    assert "2 bad" not in [what for _, what in host.starts()]


def test_a_repair_keeps_its_folder_and_an_operators_restart_follows_the_link(host):
    release(host, "2", "first")
    host.settles_at("2 first")
    passes_its_watch(host)
    link(host, "second")
    host.kill()
    host.settles_at("2 first")
    host.propose("restart")
    host.settles_at("2 second")
    passes_its_watch(host)
    link(host, "third")
    shutil.rmtree(host.folder / "second")
    host.kill()
    host.settles_at("2 third")


def test_a_revision_whose_folder_was_removed_cannot_be_restored(host):
    release(host, "2", "first")
    host.settles_at("2 first")
    release(host, "3", "second")
    host.settles_at("3 second")
    service = host.plane.configuration.current().fleet.services["web"]

    def obstacle():
        return cannot_restore(Revision(version="2"), service, host.plane.observations.observe_one(service))

    assert obstacle() == ""
    shutil.rmtree(host.folder / "first")
    assert f"{host.folder / 'first'} was removed; restore that folder" in obstacle()


def rotate(host, password):
    (host.folder / "web.env").write_text(f"PASSWORD=:{password}\n")
    (host.folder / "accepted").write_text(f":{password}")


def with_password(host, version, option=""):
    (host.folder / "app").mkdir(exist_ok=True)
    script = "test $PASSWORD = $(cat ../accepted) -a {version} != 3"
    declare(host, version, script, f"cwd: app, env_file: web.env, {option}")


def test_an_env_file_gives_repairs_and_rollbacks_the_current_password_and_is_not_stored(host):
    rotate(host, "plum-orchard")
    with_password(host, "2")
    host.settles_at("2 app:plum-orchard")
    passes_its_watch(host)
    rotate(host, "pear-orchard")
    host.step()
    host.kill()
    host.settles_at("2 app:pear-orchard")
    passes_its_watch(host)
    rotate(host, "lime-orchard")
    with_password(host, "3")
    host.settles_at("2 app:lime-orchard")
    stored = list(host.folder.rglob("web/*.json"))
    assert "revisions.json" in [file.name for file in stored]
    assert [file for file in stored if "orchard" in file.read_text()] == []


def test_a_replica_that_fails_with_an_earlier_password_names_the_option_that_cures_it(host):
    rotate(host, "plum-orchard")
    with_password(host, "2", PINNED)
    registry = host.folder / "fleet.yml"
    registry.write_text(registry.read_text().replace("window_s: 600", "window_s: 2, poll_s: 1"))
    host.until(lambda: host.plane.store.read(lambda tx: tx.releases.of("web")).has_passed({"2"}))
    rotate(host, "pear-orchard")
    with_password(host, "3", PINNED)
    host.until(lambda: host.starts()[-1][1] == "2 app:plum-orchard" and not host.running())
    host.until(lambda: "an earlier PASSWORD than env_file" in str(host.status()))
    assert "remove pin_env_file" in str(host.status())
    assert "orchard" not in str(host.status())
    with_password(host, "3")
    host.step()
    host.propose("restart")
    host.settles_at("2 app:pear-orchard")


def test_unpinning_restarts_nothing_and_the_next_repair_has_the_current_password(host):
    """An upgrade from a release that pinned by default finds the same files and records."""
    rotate(host, "plum-orchard")
    with_password(host, "2", PINNED)
    host.settles_at("2 app:plum-orchard")
    passes_its_watch(host)
    before = host.starts()
    with_password(host, "2")
    host.step(6)
    assert (host.starts(), host.running()) == (before, ["2 app:plum-orchard"])
    rotate(host, "pear-orchard")
    host.step()
    host.kill()
    host.settles_at("2 app:pear-orchard")


@pytest.mark.deep
def test_unpinning_does_not_deploy_a_failed_release_again(host):
    rotate(host, "plum-orchard")
    with_password(host, "2", PINNED)
    host.settles_at("2 app:plum-orchard")
    passes_its_watch(host)
    with_password(host, "3", PINNED)
    host.until(lambda: host.plane.store.read(lambda tx: tx.quarantines.active(["web"])))
    host.settles_at("2 app:plum-orchard")
    passes_its_watch(host)
    before = host.starts()
    with_password(host, "3")
    host.step(6)
    assert host.starts() == before


@pytest.mark.parametrize("option", ["", PINNED])
def test_an_earlier_password_stays_masked_in_the_log(host, option):
    rotate(host, "plum-orchard")
    declare(host, "2", "echo using $PASSWORD", f"env_file: web.env, {option}")
    host.until(lambda: "using" in (host.folder / "logs/web-0.log").read_text())
    rotate(host, "pear-orchard")
    host.step()
    shown = str(host.plane.logs.of(ANN, "web"))
    assert ("using" in shown, "orchard" in shown) == (True, False)
