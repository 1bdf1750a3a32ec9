"""An intent whose stored rows disagree is never executed or marked verified, and is reported once."""

import json

import pytest
import sqlalchemy as sa

from fleetwarden.app.auth.identity import local_admin
from fleetwarden.app.autoscaling.intents import Lineages
from fleetwarden.ports.stores import Page
from fleetwarden.store.sql.statements import Statement
from tests.controllers.conftest import Bench
from tests.controllers.scaling import Scaling, scaled

REVISION = "evidence.facts.scaling.intent"
DECISION_EDITS = [
    ("intents", "intent", "fence.token", 99, "the decision carries another lease fence"),
    ("intents", "intent", "decision_id", "D-99", "the decision is not the one that the intent names"),
    ("decisions", "request", f"{REVISION}.fence.holder", "other", "the decision carries another lease fence"),
    ("decisions", "request", f"{REVISION}.revision", 7, "the decision is of revision 7"),
    ("decisions", "request", f"{REVISION}.fence", "none", "a record is invalid"),
    ("decisions", "request", "key", "other", "the decision belongs to another intent"),
    ("decisions", "request", "params.replicas", 6, "the decision is scale_service web to 6, the intent is to 5"),
]
RECORD_EDITS = [
    ("outbox", "request", f"{REVISION}.fence.token", 99, "the execution carries another lease fence"),
    ("outbox", "request", f"{REVISION}.revision", 7, "the execution is of revision 7"),
]
STAGES = ("accepted", "prepared", "executed")


def edit(bench: Bench, table: str, column: str, path: str, value: object) -> None:
    """Change one field of a stored document, as a faulty writer would. None removes it."""
    cell = sa.table(table, sa.column(column)).c[column]

    def run(tx) -> None:
        [(text,)] = tx._session.rows(Statement(sa.select(cell)))
        node = document = json.loads(text)
        *parents, name = path.split(".")
        for parent in parents:
            node = node[parent]
        node[name] = value
        if value is None:
            del node[name]
        update = sa.update(cell.table).values({column: sa.bindparam("edited", type_=sa.Text())})
        tx._session.change(Statement(update), edited=json.dumps(document))

    bench.store.transact("edit", run)


def scaled_until(bench: Bench, stage: str) -> Scaling:
    world = Scaling(bench, scaled(cooldown_s=0))
    world.load(45)
    for step in (world.tick, bench.look, bench.act)[: STAGES.index(stage) + 1]:
        step()
    return world


def finish(bench: Bench) -> None:
    for _ in range(4):
        bench.act()
        bench.clock.advance(5)
        bench.look()


def incidents(bench: Bench) -> list:
    notices = bench.store.read(lambda tx: tx.journal.list(Page(kind="notice", limit=100)))
    return [notice for notice in notices if notice.detail.get("incident") == "inconsistent_chain"]


def problems(bench: Bench, name: str) -> list[str]:
    return Lineages(bench.store).lineage(local_admin(), name)["problems"]


@pytest.mark.parametrize(
    ("stage", "change"),
    [(stage, change) for stage in STAGES for change in DECISION_EDITS + (RECORD_EDITS if stage != "accepted" else [])],
)
def test_an_inconsistent_chain_ends_the_intent(bench: Bench, stage: str, change: tuple) -> None:
    *edited, problem = change
    world = scaled_until(bench, stage)
    edit(bench, *edited)
    finish(bench)
    [row] = world.intents()
    assert (row.state.value, world.count()) == (("failed", 5) if stage == "executed" else ("rejected", 2))
    assert (row.action_seq is None) == (stage == "accepted")
    assert problem in row.note
    [notice] = incidents(bench)
    assert (notice.severity, notice.detail["intent"]) == ("error", row.id)
    assert problem in " ".join(problems(bench, row.id))


def test_a_new_revision_follows_a_rejected_chain(bench: Bench) -> None:
    world = scaled_until(bench, "prepared")
    edit(bench, "intents", "intent", "fence.token", 99)
    finish(bench)
    world.round()
    finish(bench)
    assert (world.states(), world.count()) == (["rejected", "verified"], 5)
    assert problems(bench, world.intents()[0].id) == []


def test_a_request_without_a_stored_revision_still_converges(bench: Bench) -> None:
    world = scaled_until(bench, "accepted")
    edit(bench, "decisions", "request", REVISION, None)
    finish(bench)
    assert (world.states(), world.count(), incidents(bench)) == (["verified"], 5, [])
