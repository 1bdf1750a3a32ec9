"""In random histories with alerts, no playbook passes policy or becomes a second replica writer."""

import json
from collections import Counter
from contextlib import suppress
from random import Random

import pytest

from fleetwarden.app.auth.identity import local_admin
from fleetwarden.app.events.operations import Delivery
from fleetwarden.domain.actions import Kind, Source, Tier
from fleetwarden.domain.errors import FleetError
from fleetwarden.domain.events.model import EventClass
from fleetwarden.ports.stores import Page
from fleetwarden.testing import a_policy
from tests.controllers.conftest import Bench
from tests.controllers.playbooks.test_remedies import SCALE, WithPlaybook
from tests.histories.policy.authority import Rule
from tests.histories.policy.history import History, Stage
from tests.store.conftest import sqlite

__all__ = ["sqlite"]  # the fixture

REMEDIES = {
    "rollback": {"action": "rollback_service", "released_within_s": 3600},
    "restart": {"action": "restart_service", "ready": True},
    "scale": {"action": "scale_service", "add": 1, "for_s": 30},
}
PLAYBOOKS = [
    {"name": kind, "on": ["alertmanager"], "alerts": [kind], "steps": [{"decide": decide}, "act", {"resolved": 10}]}
    for kind, decide in REMEDIES.items()
]


class HistoryWithAlerts(History):
    """The usual steps on real processes. Between them, alerts fire and resolve."""

    def proceed(self):
        kind = self.rng.choice(sorted(REMEDIES))
        if kind in self.stage.oracle.remedies:
            self.send(kind, "resolved")
            self.stage.oracle.remedies.remove(kind)
        elif self.rng.random() < 0.7:
            self.stage.oracle.remedies.add(kind)
            self.send(kind, "firing")
        super().proceed()

    def release(self):
        """Release a version that works, and let an alert ask for its rollback under a rule of any tier."""
        stage = self.stage
        self.return_to_normal()
        stage.edit(version="2" if stage.declared.version == "1" else "1")
        stage.run(4)
        self.replace_rule(Rule("rollback", self.rng.choice(("auto", "approval_required", "forbidden"))))
        self.send("rollback", "resolved")
        stage.oracle.remedies.add("rollback")
        self.send("rollback", "firing")
        stage.run(2)
        self.approve()

    def send(self, kind, status):
        self.stage.note(f"alert for a {kind}: {status}")
        labels = {"alertname": kind, "service": "web", "severity": "critical"}
        body = json.dumps({"version": "4", "alerts": [{"status": status, "labels": labels}]}).encode()
        self.stage.plane.events.take(local_admin(), Delivery(body=body))


def audit(folder, seeds):
    """Play the histories, and count the playbooks' verdicts and started actions by kind."""
    counted = Counter()
    for seed in seeds:
        (folder / str(seed)).mkdir()
        (folder / str(seed) / "playbooks.yml").write_text(json.dumps({"playbooks": PLAYBOOKS}))
        with Stage(folder / str(seed), autoscaled=seed % 4 == 3) as stage:
            HistoryWithAlerts(stage, seed).play()
            page = Page(limit=500)
            decisions, records = stage.plane.store.read(
                lambda tx, page=page: (tx.decisions.list(page), tx.outbox.list(page))
            )
        assert not stage.oracle.findings, "\n".join([f"seed {seed}", *stage.trace])
        counted.update((each.request.kind, each.verdict) for each in decisions if each.request.is_remedy)
        counted.update((each.request.kind, "ran") for each in records if each.request.is_remedy and each.started_at)
    return counted


@pytest.mark.deep
def test_every_remedy_was_allowed(tmp_path):
    counted = audit(tmp_path, range(4))
    assert counted[Kind.RESTART, "ran"] > 0
    assert counted[Kind.SCALE, "ran"] > 0


@pytest.mark.deep
def test_every_remedy_was_allowed_in_many_histories(tmp_path):
    counted = audit(tmp_path, range(4, 28))
    cases = [(f"{kind}_service", result) for kind in REMEDIES for result in ("ran", "deny", "queue_approval")]
    assert [case for case in cases if not counted[case]] == []


@pytest.mark.slow
def test_no_playbook_writes_a_count_that_belongs_to_another_writer_or_to_a_person(sqlite):
    """The owner of the count changes at random, also between a remedy's decision, its grant and its start."""
    world, rng = WithPlaybook(Bench(sqlite.open(), sqlite.clock)), Random(0)
    bench, owners, calls = world.bench, set(), []
    world.fire(SCALE)
    actuate = bench.substrate.actuate

    def noted(call):
        if call.request.source == Source.PLAYBOOK:
            calls.append(frozenset(owners))
        return actuate(call)

    def hand_over(mode):
        world.declare("1.0", delegated_to=mode, replicas_unmanaged=bool(mode))
        (owners.add if mode else owners.discard)("autoscaler")

    def override():
        world.override(replicas=2)
        owners.add("person")

    def clear():
        for each in bench.store.read(lambda tx: tx.service_overrides.active()):
            bench.store.transact("clear", lambda tx, seq=each.seq: tx.service_overrides.end(seq, how="cleared", by="a"))
        owners.discard("person")

    def fire_anew():
        world.resolve()
        world.ward.told("app", class_=EventClass.NONE)
        world.ward.worker.run()

    def grant():
        for approval in bench.approvals()[:1]:
            bench.approval_service.grant(approval.seq, by="ada", reason="")

    bench.substrate.actuate = noted
    steps = (
        *[fire_anew, grant, clear, lambda: hand_over(""), lambda: world.wait(20)] * 3,
        *(override, lambda: hand_over(rng.choice(("delegated_hpa", "delegated_keda"))), bench.look, bench.worker.run),
        lambda: bench.policy(a_policy(rng.choice((Tier.AUTO, Tier.APPROVAL_REQUIRED)))),
    )
    for _ in range(600):
        with suppress(FleetError):  # a refused command
            rng.choice(steps)()
        standing = bench.store.read(lambda tx: tx.service_overrides.active())
        assert "person" not in owners or [each.reason for each in standing] == ["mine"]
    assert set(calls) == {frozenset()}
    assert any(each.note.startswith(("the count of app", "override O-")) for each in bench.records())
