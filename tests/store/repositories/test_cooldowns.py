"""The last successful scale of a service, as used for cooldowns, on both databases."""

from typing import Any

from fleetwarden.domain.actions import ExecutionState
from fleetwarden.ports.stores import ExecutionDraft, Tx
from tests.store.records import carried_out, request


def ended(tx: Tx, at: int, target: str = "web", **changed: Any) -> None:
    action = carried_out(tx, request(target, "scale_service"))
    values: dict[str, Any] = {
        "kind": "scale_service",
        "source": "autoscaler",
        "state": ExecutionState.EXECUTED,
        "ok": True,
        "dry_run": False,
        **changed,
    }
    tx.executions.append(
        ExecutionDraft(action_seq=action.seq, decision_seq=action.decision_seq, at=at, target=target, **values)
    )


def test_only_real_successful_scales_count_and_the_newest_time_wins(store):
    def write(tx: Tx) -> None:
        ended(tx, 500)
        ended(tx, 300)  # a later row with an earlier time
        ended(tx, 900, state=ExecutionState.SIMULATED, dry_run=True)
        ended(tx, 901, dry_run=True)
        ended(tx, 902, state=ExecutionState.FAILED, ok=False)
        ended(tx, 903, state=ExecutionState.RECOVERY_PENDING, ok=False)
        ended(tx, 904, kind="restart_service")
        ended(tx, 700, target="api", source="operator")

    store.transact("write", write)
    found = store.read(lambda tx: tx.cooldowns.last_scales(["web", "api", "db"]))
    assert found == {"web": 500, "api": 700}
