"""Evidence captured before an action is stored with the fence, redacted and bounded, and never blocks the action."""

import pytest

from fleetwarden.app.auth.identity import Caller, Role
from fleetwarden.app.listing import Lists
from fleetwarden.controllers.execution.executor import CADENCE as EXECUTOR
from fleetwarden.controllers.observation import capture
from fleetwarden.domain.fleet import DesiredState, Mode, ProcessSpec, Service
from fleetwarden.domain.identifiers import SECOND, canonical_json, digest
from fleetwarden.domain.lifecycles import OutboxState
from fleetwarden.testing import FakeClock, FakeSubstrate, a_fleet, a_service
from fleetwarden.testing.substrate import Answer, Delivery
from tests.controllers.conftest import Bench
from tests.store.conftest import Database, sqlite

__all__ = ["sqlite"]  # the fixture


def captured(bench: Bench, record: int = 0):
    seq = bench.records()[record].seq
    return bench.store.read(lambda tx: tx.captures.of_action(seq))


def test_the_last_lines_are_kept_beside_the_ledger_and_their_digest_in_it(bench: Bench) -> None:
    bench.substrate.said["web", 1] = ["listening", "login with password=hunter2 failed", "out of memory"]
    bench.substrate.said["web", 0] = ["all is well"]
    bench.substrate.crash("web", 1)
    bench.settle_down()
    [execution] = bench.executions()
    kept = captured(bench)
    assert kept is not None
    assert execution.evidence["captured"] == kept.digest == digest(kept.body)
    [one] = kept.body["instances"]
    assert (one["id"], one["status"]) == ("1", "gone")
    assert one["lines"] == ["listening", "login with password=*** failed", "out of memory"]
    assert "out of memory" not in str(execution.evidence)
    assert "hunter2" not in str(kept.body)
    caller = Caller(person="ada", token="t", roles=(Role.VIEWER,))
    shown = Lists(bench.store).show(caller, "executions", execution.id)
    assert shown["captured"]["instances"][0]["lines"][-1] == "out of memory"


def test_a_stop_captures_every_replica_and_a_scale_or_a_dry_run_none(bench: Bench) -> None:
    bench.files.declare(fleet=a_fleet(a_service("web", replicas=2, desired=DesiredState.STOPPED, mode=Mode.DRY_RUN)))
    bench.settle_down()
    assert captured(bench) is None
    bench.files.declare(fleet=a_fleet(a_service("web", replicas=3)))
    bench.settle_down()
    assert captured(bench) is None
    bench.files.declare(fleet=a_fleet(a_service("web", replicas=3, desired=DesiredState.STOPPED)))
    bench.settle_down()
    kept = captured(bench)
    assert kept is not None
    assert [sent_alert["id"] for sent_alert in kept.body["instances"]] == ["0", "1", "2"]


@pytest.mark.parametrize("broken", ["told", "crash"])
def test_a_capture_that_fails_is_noted_and_stops_nothing(bench: Bench, broken: str) -> None:
    if broken == "told":
        bench.substrate.mute = "the disk is gone, token=abc123"
    else:
        bench.substrate.capture = None  # type: ignore[method-assign,assignment]
    bench.substrate.crash("web", 1)
    bench.settle_down()
    assert bench.records()[0].state is OutboxState.SUCCEEDED
    kept = captured(bench)
    assert kept is not None
    assert kept.body["problem"].startswith("not captured: ")
    assert "abc123" not in kept.body["problem"]


def test_it_is_there_also_when_the_outcome_is_unknown(bench: Bench) -> None:
    bench.substrate.said["web", 1] = ["last words"]
    bench.substrate._deliver = lambda _: Delivery(answer=Answer.LOST)
    bench.substrate.crash("web", 1)
    bench.look()
    bench.act()
    assert bench.records()[0].state is OutboxState.RECOVERY_PENDING
    kept = captured(bench)
    assert kept is not None
    bench.settle_down()
    assert [execution.evidence["captured"] for execution in bench.executions()] == [kept.digest, kept.digest]


def test_it_is_bounded_whatever_is_said(bench: Bench) -> None:
    bench.files.declare(fleet=a_fleet(a_service("web", replicas=40, desired=DesiredState.STOPPED)))
    bench.substrate.boot("web", 40)
    for index in range(40):
        bench.substrate.said["web", index] = [f"\x1b\0{number} " + "é" * 900 for number in range(200)]
    bench.settle_down()
    assert bench.records()[0].state is OutboxState.SUCCEEDED
    kept = captured(bench)
    assert kept is not None
    assert len(canonical_json(kept.body)) <= 2 * capture.TOTAL_BYTES_MAX
    first = kept.body["instances"][0]
    assert first["cut"] is True
    assert first["lines"][-1].startswith("��199 ")
    assert kept.body["problem"] == "8 more replicas are not captured"


def test_a_record_that_is_not_begun_keeps_nothing(bench: Bench) -> None:
    bench.substrate.crash("web", 1)
    bench.look()
    bench.files.declare(fleet=a_fleet(a_service("web", replicas=2, mode=Mode.OBSERVE)))
    bench.act()
    assert bench.records()[0].state is OutboxState.ABANDONED
    assert captured(bench) is None


def test_it_is_deleted_after_thirty_days_and_an_idle_pass_writes_nothing(sqlite: Database) -> None:
    bench = Bench(sqlite.open(), sqlite.clock)
    bench.substrate.boot("web", 2)
    bench.substrate.crash("web", 1)
    bench.look()
    bench.executor.run_prepared(bench.fence(EXECUTOR))
    written: list[str] = []
    real = bench.store.transact

    def transact(name, fn):
        written.append(name)
        return real(name, fn)

    bench.store.transact = transact  # type: ignore[method-assign]
    assert capture.prune(bench.store) == 0
    assert written == []
    bench.clock.advance(capture.KEPT_FOR / SECOND + 1)
    assert capture.prune(bench.store) == 1
    assert captured(bench) is None
    assert "captured" in bench.executions()[0].evidence


BEGIN, END = "-----BEGIN PRIVATE KEY-----", "-----END PRIVATE KEY-----"


@pytest.mark.parametrize(
    ("said", "kept"),
    [
        (["loading", BEGIN, "MIIEvQ", END, "crashed"], ["loading", "***", "***", "***", "crashed"]),
        (["MIIEvQ", END, "crashed"], ["***", "***", "crashed"]),
        (["loading", BEGIN, "MIIEvQ"], ["loading", "***", "***"]),
        (["\x1b[36mpassword\x1b[0m=\x1b[35mhunter2\x1b[0m"], ["password=***"]),
        (["europe refused correct-horse"], ["europe refused ***"]),
    ],
)
def test_keys_of_several_lines_coloured_secrets_and_declared_ones_are_masked(said: list[str], kept: list[str]) -> None:
    spec = ProcessSpec(command=("/srv/web",), env={"DB_PASSWORD": "correct-horse", "REGION": "europe"})
    substrate = FakeSubstrate(FakeClock(), "process")
    substrate.boot("web")
    substrate.said["web", 0] = said
    found = capture.CaptureCollector({"process": substrate}).last_lines(Service(name="web", spec=spec))
    assert found["instances"][0]["lines"] == kept
