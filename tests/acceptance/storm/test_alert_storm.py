"""An alert storm with half the fleet down, a slow database, and a plane that is killed twice."""

import json
import random
from bisect import bisect_right
from collections import Counter

import pytest

from tests.acceptance.cli.world import eventually
from tests.acceptance.crash.depth import FULL, ON_BOTH_IN_FULL
from tests.acceptance.storm.senders import Alert, Senders, alert, receiver
from tests.acceptance.storm.world import Stormy

SERVICES = [f"s{number:02}" for number in range(40 if FULL else 12)]
SICK = SERVICES[: len(SERVICES) // 2]
ALERTS = 5_000 if FULL else 400  # each is sent twice, as a pair of Alertmanagers does
IN_A_BODY = 10
WIDEST, WINDOW_S = 4, 3
POLICY = f"""\
version: 1
rules:
  - {{kind: start_service, target: "*", tier: auto, rate_limit: {{max: 100, window_s: 60}},
     blast_radius: {{max_targets: 100, window_s: 60}}}}
  - {{kind: restart_service, target: "*", tier: auto, rate_limit: {{max: 100, window_s: 60}},
     blast_radius: {{max_targets: {WIDEST}, window_s: {WINDOW_S}}}}}
"""
SECOND = 1_000_000


def storm_of(count: int) -> list[list[Alert]]:
    """Duplicated and shuffled alerts about unhealthy, healthy and unknown services."""
    chance = random.Random(7)
    about = [*SICK, *SERVICES, *(f"elsewhere-{number}" for number in range(60))]
    one_each = [alert(number, about[number % len(about)], instance=f"i{number}") for number in range(count)]
    doubled = one_each * 2
    chance.shuffle(doubled)
    return [doubled[at : at + IN_A_BODY] for at in range(0, len(doubled), IN_A_BODY)]


def widest(stormy: Stormy) -> int:
    """The most distinct targets that restarts were authorised for within any window, by the ledger alone."""
    rows = stormy.rows("SELECT at, target FROM decisions WHERE kind = 'restart_service' AND verdict LIKE 'allow%'")
    uses = sorted((int(row["at"]), str(row["target"])) for row in rows)
    times = [at for at, _ in uses]
    most = 0
    for end, (at, _) in enumerate(uses):
        first = bisect_right(times, at - WINDOW_S * SECOND)
        most = max(most, len({target for _, target in uses[first : end + 1]}))
    return most


def killed_twice(stormy: Stormy, senders: Senders, bodies: int) -> None:
    """SIGKILL after a third and after two thirds of the bodies, and a new plane each time."""
    for third in (1, 2):
        eventually(lambda third=third: senders.acknowledged >= bodies * third // 3)  # type: ignore[misc]
        stormy.kill()
        stormy.up(SLOW_COMMIT_S="0.05")


@ON_BOTH_IN_FULL
@pytest.mark.deep
def test_nothing_acknowledged_is_lost_the_limits_hold_and_one_page_goes_out(stormy: Stormy) -> None:
    with receiver() as (port, pages):
        stormy.declare(SERVICES)
        stormy.write("policy.yml", POLICY)
        stormy.write(
            "notify.yml",
            "version: 1\n"
            f"targets: {{oncall: {{url: 'json://127.0.0.1:{port}/'}}}}\n"
            "routes: [{severity: [critical], to: [oncall]}]\n",
        )
        stormy.up(SLOW_COMMIT_S="0.05")
        eventually(lambda: all(stormy.world.pids(name) for name in SERVICES))
        eventually(lambda: stormy.world.ask("/status")["services_by_status"]["up"] == len(SERVICES))

        bodies = storm_of(ALERTS)
        senders = Senders(stormy.port, stormy.token, bodies)
        stormy.fell(SICK)
        senders.start()
        eventually(lambda: json.loads(storms(stormy))["open"])
        killed_twice(stormy, senders, len(bodies))
        senders.join()

        kept = stormy.events()
        sent: Counter[str] = Counter()
        for number, body in enumerate(bodies):
            for sent_alert in body:
                sent[sent_alert["fingerprint"]] += senders.sent[number]
        assert len(kept) == ALERTS
        for fingerprint, stored in kept.items():
            assert 2 <= 1 + stored["repeats"] <= sent[fingerprint]
        never_repeated = [entry for entry, times in sent.items() if times == 2]
        assert never_repeated
        assert all(kept[fingerprint]["repeats"] == 1 for fingerprint in never_repeated)
        [steps] = stormy.rows("SELECT count(*) AS n FROM work_items WHERE kind = 'fleet_event_triage'")
        assert steps["n"] == ALERTS

        assert json.loads(storms(stormy))["open"]
        eventually(lambda: pages)
        restarted = {row["target"] for row in stormy.rows("SELECT target FROM outbox WHERE kind = 'restart_service'")}
        assert len(restarted) <= WIDEST
        assert stormy.world.run("storm", "clear", "--reason", "the switch is replaced").code == 0
        eventually(lambda: all(stormy.world.pids(name) for name in SERVICES))
    assert 0 < widest(stormy) <= WIDEST  # on a slow machine the restarts spread over several windows
    told = {page["message"] for page in pages}  # one that was in flight when the plane died may come again, as it was
    assert len(told) == 1
    assert told.pop().startswith("Storm:")


def storms(stormy: Stormy) -> str:
    """The stored state of the circuit breakers."""
    found = stormy.rows("SELECT value FROM facts WHERE name = 'storms'")
    return str(found[0]["value"]) if found else '{"open": {}}'
