"""The incremental process index finds what a full scan would, and reads only what is new."""

import os
import signal
import subprocess

from fleetwarden.adapters.substrates.process import proc
from fleetwarden.adapters.substrates.process.table import ProcessIndex
from fleetwarden.domain.actions import Kind
from fleetwarden.domain.fleet import HealthCheck, HealthKind, ServiceStatus
from tests.adapters.substrates.process.yard import eventually, pid_of


def marked_pids(index, service="web"):
    index.refresh()
    return [process.stat.pid for process in index.table(service).marked(service, 0)]


def test_a_process_that_gains_its_marker_after_it_was_indexed_is_found(yard):
    marker = f"{proc.MARKER_VARIABLE}={yard.fleet}/web/0/key"
    index = ProcessIndex(yard.fleet)
    with subprocess.Popen(["sh", "-c", f"read line; exec env {marker} sleep 60"], stdin=subprocess.PIPE) as process:
        assert marked_pids(index) == []
        process.stdin.close()
        eventually(lambda: marked_pids(index) == [process.pid], "the marker is found")
        process.kill()
    assert marked_pids(index) == []
    assert index.services() == frozenset()


def test_a_process_whose_session_leader_is_outside_the_pid_namespace_is_found(monkeypatch):
    monkeypatch.setattr(proc, "listing", lambda: {"50": 7})
    monkeypatch.setattr(proc, "stat_of", lambda _: proc.Stat(50, 1, 1, 0, 0, "S", 1))
    monkeypatch.setattr(proc, "marker_of", lambda *_: proc.Marker("f", "web", 0, "key"))
    assert marked_pids(ProcessIndex("f")) == [50]


def test_a_reused_pid_is_read_again(monkeypatch):
    stat, marker, inode = proc.Stat(50, 1, 1, 50, 50, "S", 1), proc.Marker("f", "web", 0, "key"), 7
    monkeypatch.setattr(proc, "listing", lambda: {"50": inode})
    monkeypatch.setattr(proc, "stat_of", lambda _: stat)
    monkeypatch.setattr(proc, "marker_of", lambda *_: marker)
    index = ProcessIndex("f")
    assert marked_pids(index) == [50]
    stat = proc.Stat(50, 2, 1, 50, 50, "S", 1)
    assert marked_pids(index) == []  # the start time differs, so the old marker proves nothing
    marker, inode = proc.Marker("f", "api", 0, "key"), 8
    assert (marked_pids(index), marked_pids(index, "api")) == ([], [50])


def test_acting_on_one_service_reads_no_process_of_another(yard, monkeypatch):
    others = [yard.service(f"other-{number}") for number in range(5)]
    web = yard.service()
    for service in (*others, web):
        assert yard.act(Kind.START, service).ok
    pids = {pid_of(yard.see(service)) for service in others}
    index = yard.substrate.supervisor.index
    eventually(lambda: index.refresh() or len(index.services()) == 6, "every marker is indexed")
    paths, read = [], proc._read
    monkeypatch.setattr(proc, "_read", lambda path: paths.append(path) or read(path))

    assert yard.act(Kind.RESTART, web).ok
    assert all(yard.see(service).status is ServiceStatus.UP for service in (*others, web))

    assert paths
    assert not {int(path.split("/")[2]) for path in paths} & pids


def test_a_cached_inventory_notices_an_exit_a_duplicate_and_an_edited_file(yard, monkeypatch):
    web, supervisor = yard.service(), yard.substrate.supervisor
    assert yard.act(Kind.START, web).ok
    eventually(lambda: supervisor.inventory("web") is supervisor.inventory("web"), "the inventory is cached")

    environment = {**os.environ, proc.MARKER_VARIABLE: f"{yard.fleet}/web/0/other"}
    with subprocess.Popen(["sleep", "60"], env=environment, start_new_session=True) as duplicate:
        eventually(lambda: yard.see(web).existing == 2, "the duplicate is found")
        duplicate.kill()
    assert yard.see(web).existing == 1

    file = supervisor.slots.folder / "web" / "0.json"
    record = file.read_text()
    file.write_text("torn")
    assert "cannot be read" in yard.see(web).instances[0].detail
    file.write_text(record)

    os.kill(pid_of(yard.see(web)), signal.SIGKILL)
    eventually(lambda: yard.see(web).status is ServiceStatus.DOWN, "the exit is found")


def test_an_unchanged_service_is_observed_at_the_new_time_and_under_its_new_declaration(yard, monkeypatch):
    web = yard.service()
    assert yard.act(Kind.START, web).ok
    eventually(lambda: yard.see(web).instances is yard.see(web).instances, "the description is reused")

    assert yard.see(web).observed_at == yard.at
    failing = HealthCheck(kind=HealthKind.COMMAND, command=("false",), start_grace_s=3600)
    assert yard.see(yard.service(health=failing)).ready == 0
    assert yard.see(web).ready == 1
