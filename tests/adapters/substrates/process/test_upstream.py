"""The upstream file of real processes, as a proxy would load it, and the ports of a start-first rollout."""

import os
import signal
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from fleetwarden.adapters.substrates.process.slots import SlotFiles
from fleetwarden.domain.actions import Kind
from fleetwarden.domain.errors import Refused
from fleetwarden.domain.fleet import HealthCheck, HealthKind, Mode, Service, Upstream
from fleetwarden.domain.reconciliation.planner import converge
from fleetwarden.domain.specs.rollout import START_FIRST, RolloutBlock
from tests.adapters.substrates.process.yard import Yard, eventually, free_ports, lives, pid_of

# It records what the proxy had loaded when it got SIGTERM.
SERVER = (
    "sh",
    "-c",
    "test {version} != bad || exit 1; trap 'cp loaded stopped.{port}; exit' TERM; touch up.$$; sleep 600 & wait",
)
HEALTH = "test ! -e unhealthy.{port} && test {version} != bad"
RELOAD = "test ! -e refusing && grep -v '^#' upstream >loading && mv loading loaded && echo >>reloads"


class Shop:
    """A service behind a stand-in for a proxy.  Ports are given as offsets from the first."""

    def __init__(self, yard: Yard, replicas: int, order: str = START_FIRST, **fields: Any) -> None:
        self.yard, self.folder, self.first = yard, yard.folder, free_ports(5)
        upstream = Upstream(
            file=str(self.folder / "upstream"), line="{port}", reload=("sh", "-c", RELOAD), folder=str(self.folder)
        )
        self.service: Service = yard.service(
            command=SERVER,
            version="1",
            replicas=replicas,
            port=self.first,
            health=HealthCheck(kind=HealthKind.COMMAND, command=("sh", "-c", HEALTH), failures=1),
            rollout=RolloutBlock(order=order, drain_s=0.05),
            **{"upstream": upstream, "mode": Mode.LIVE, **fields},
        )

    def start(self) -> Shop:
        self.yard.start(self.service)
        self.wait_until_ready(self.service.replicas)
        return self

    def wait_until_ready(self, count: int) -> None:
        eventually(lambda: self.yard.see(self.service).ready == count)
        eventually(lambda: all((self.folder / f"up.{pid}").exists() for pid in self.pids()))

    def deploy(self, version: str) -> Any:
        self.service = replace(self.service, version=version)
        return self.yard.act(Kind.DEPLOY, self.service, version=version)

    def marker(self, name: str, offset: int) -> Path:
        return self.folder / f"{name}.{self.first + offset}"

    def listed(self, path: Path) -> list[int]:
        return sorted(int(line) - self.first for line in path.read_text().splitlines() if not line.startswith("#"))

    def loaded(self) -> list[int]:
        return self.listed(self.folder / "loaded")

    def loaded_at_stop(self, offset: int) -> list[int]:
        return self.listed(self.marker("stopped", offset))

    def ports(self) -> list[int]:
        return [(each.port or 0) - self.first for each in self.yard.see(self.service).instances]

    def pids(self) -> list[int]:
        return [each.pid for each in self.yard.see(self.service).instances if each.pid]

    def running(self) -> list[int]:
        """Every server that was ever started and still lives."""
        return sorted(filter(lives, (int(path.suffix[1:]) for path in self.folder.glob("up.*"))))


def test_the_file_follows_readiness(yard: Yard) -> None:
    shop = Shop(yard, 2)
    shop.marker("unhealthy", 1).touch()
    yard.start(shop.service)
    shop.wait_until_ready(1)
    assert shop.loaded() == [0]
    shop.marker("unhealthy", 1).rename(shop.marker("unhealthy", 0))
    eventually(lambda: yard.see(shop.service) and shop.loaded() == [1])
    shop.marker("unhealthy", 0).unlink()
    shop.wait_until_ready(2)
    assert shop.loaded() == [0, 1]


def test_every_replica_is_listed_if_none_is_ready(yard: Yard) -> None:
    shop = Shop(yard, 2).start()
    for offset in (0, 1):
        shop.marker("unhealthy", offset).touch()
    shop.wait_until_ready(0)
    assert shop.loaded() == [0, 1]


def test_the_proxy_is_reloaded_only_for_a_change_and_an_edit_is_overwritten(yard: Yard) -> None:
    shop = Shop(yard, 2).start()
    reloads = (yard.folder / "reloads").read_text()
    yard.see(shop.service)
    assert (yard.folder / "reloads").read_text() == reloads
    (yard.folder / "upstream").write_text("1\n")
    yard.see(shop.service)
    assert shop.listed(yard.folder / "upstream") == [0, 1]


def test_a_crashed_replica_is_out_of_the_file_until_it_is_repaired(yard: Yard) -> None:
    shop = Shop(yard, 2).start()
    os.kill(pid_of(yard.see(shop.service), 0), signal.SIGKILL)
    shop.wait_until_ready(1)
    assert shop.loaded() == [1]
    assert yard.act(Kind.RESTART, shop.service, replica=0).ok
    shop.wait_until_ready(2)
    assert shop.loaded() == [0, 1]


def test_a_replica_leaves_the_file_before_its_own_restart(yard: Yard) -> None:
    shop = Shop(yard, 2).start()
    assert yard.act(Kind.RESTART, shop.service, replica=1).ok
    assert shop.loaded_at_stop(1) == [0]
    shop.wait_until_ready(2)
    assert shop.loaded() == [0, 1]


def test_the_file_follows_scaling_and_a_surplus_replica_leaves_it_before_its_stop(yard: Yard) -> None:
    shop = Shop(yard, 1).start()
    assert yard.act(Kind.SCALE, shop.service, replicas=3).ok
    shop.wait_until_ready(3)
    assert shop.loaded() == [0, 1, 2]
    assert yard.act(Kind.SCALE, shop.service, replicas=2).ok
    assert shop.loaded_at_stop(2) == shop.loaded() == [0, 1]


def test_start_first_uses_one_spare_port_and_switches_the_proxy_before_each_stop(yard: Yard) -> None:
    shop = Shop(yard, 2).start()
    assert shop.deploy("2").ok
    assert (shop.loaded_at_stop(0), shop.loaded_at_stop(1)) == ([1, 2], [0, 2])
    assert (shop.ports(), shop.loaded()) == ([2, 0], [0, 2])
    shop.wait_until_ready(2)
    assert shop.deploy("3").ok
    assert (shop.ports(), shop.loaded()) == ([1, 2], [1, 2])


def test_an_observation_between_the_steps_does_not_return_traffic_to_the_old_replica(
    yard: Yard, monkeypatch: pytest.MonkeyPatch
) -> None:
    shop, stepper = Shop(yard, 1).start(), yard.substrate.stepper
    perform = stepper.perform

    def observed_first(*arguments: Any) -> Any:
        yard.see(shop.service)
        return perform(*arguments)

    monkeypatch.setattr(stepper, "perform", observed_first)
    assert shop.deploy("2").ok
    assert shop.loaded_at_stop(0) == shop.loaded() == [1]


def test_the_repair_after_a_failed_commit_keeps_the_only_serving_process(yard, monkeypatch):
    def full_disk(*_):
        raise Refused("No space left on device")

    shop = Shop(yard, 1).start()
    with monkeypatch.context() as patched:
        patched.setattr(SlotFiles, "promote_spare", full_disk)
        assert not shop.deploy("2").ok
    shop.wait_until_ready(1)
    serving, repair = shop.running(), converge(shop.service, yard.see(shop.service))
    call = yard.call(repair.kind, shop.service, **repair.params)
    assert yard.substrate.actuator.actuate(replace(call, request=replace(call.request, source="reconciler"))).ok
    assert (shop.running(), shop.pids(), shop.loaded()) == (serving, serving, [1])
    assert converge(shop.service, yard.see(shop.service)).code == "as_declared"


def test_a_repair_keeps_a_moved_port_and_a_scale_up_takes_a_free_one(yard: Yard) -> None:
    shop = Shop(yard, 1).start()
    assert shop.deploy("2").ok
    assert yard.act(Kind.RESTART, shop.service, replica=0).ok
    assert yard.act(Kind.SCALE, shop.service, replicas=3).ok
    shop.wait_until_ready(3)
    assert (shop.ports(), shop.loaded()) == ([1, 0, 2], [0, 1, 2])


def test_a_release_that_cannot_start_never_reaches_the_proxy(yard: Yard) -> None:
    shop = Shop(yard, 2).start()
    before, reloads = shop.pids(), (yard.folder / "reloads").read_text()
    outcome = shop.deploy("bad")
    assert (outcome.ok, "during its start" in outcome.detail) == (False, True)
    assert (shop.pids(), (yard.folder / "reloads").read_text()) == (before, reloads)


@pytest.mark.parametrize("order", [START_FIRST, "stop-first"])
def test_a_failing_reload_halts_the_rollout_and_keeps_only_the_old_replicas(yard: Yard, order: str) -> None:
    shop = Shop(yard, 2, order).start()
    before = shop.pids()
    (yard.folder / "refusing").touch()
    outcome = shop.deploy("2")
    assert (outcome.ok, outcome.code) == (False, "upstream_failed")
    assert (shop.pids(), shop.running()) == (before, sorted(before))
    assert shop.listed(yard.folder / "upstream") == shop.loaded() == [0, 1]
    assert not any(each.restart_due for each in yard.see(shop.service).instances)
    (yard.folder / "refusing").unlink()
    assert shop.deploy("2").ok


def test_a_failed_reload_is_reported_and_tried_again(yard: Yard) -> None:
    shop = Shop(yard, 1)
    (yard.folder / "refusing").touch()
    assert "the proxy has not reloaded" in yard.see(shop.start().service).warning
    (yard.folder / "refusing").unlink()
    assert not yard.see(shop.service).warning
    assert shop.loaded() == [0]


def test_a_list_that_the_proxy_may_have_loaded_is_reloaded_when_it_is_withdrawn(yard: Yard) -> None:
    """A reload can take effect and still fail, for example by its timeout."""
    shop = Shop(yard, 2).start()
    (yard.folder / "refusing").touch()
    shop.marker("unhealthy", 0).touch()
    shop.wait_until_ready(1)
    (yard.folder / "loaded").write_text((yard.folder / "upstream").read_text())
    shop.marker("unhealthy", 0).unlink()
    shop.wait_until_ready(2)
    (yard.folder / "refusing").unlink()
    yard.see(shop.service)
    assert shop.loaded() == [0, 1]


def test_a_scale_down_keeps_a_replica_that_the_proxy_would_go_on_using(yard: Yard) -> None:
    shop = Shop(yard, 2).start()
    before = shop.pids()
    (yard.folder / "refusing").touch()
    outcome = yard.act(Kind.SCALE, shop.service, replicas=1)
    assert (outcome.code, shop.running(), yard.see(shop.service).ready) == ("upstream_failed", sorted(before), 2)
    (yard.folder / "refusing").unlink()
    assert yard.act(Kind.SCALE, shop.service, replicas=1).ok
    assert shop.loaded() == [0]


def test_stop_first_keeps_its_ports_and_takes_each_replica_out_of_the_file(yard: Yard) -> None:
    shop = Shop(yard, 2, order="").start()
    assert shop.deploy("2").ok
    assert (shop.loaded_at_stop(0), shop.loaded_at_stop(1)) == ([1], [0])
    assert shop.ports() == shop.loaded() == [0, 1]


def test_a_service_without_the_blocks_keeps_its_ports_and_gets_no_file(yard: Yard) -> None:
    shop = Shop(yard, 2, order="", upstream=None).start()
    assert shop.deploy("2").ok
    assert (shop.ports(), (yard.folder / "upstream").exists()) == ([0, 1], False)


def test_nothing_is_written_for_a_service_that_is_not_live(yard: Yard) -> None:
    yard.see(Shop(yard, 1, mode=Mode.DRY_RUN).service)
    assert not (yard.folder / "upstream").exists()
