"""Real Prometheus, real Alertmanager, one plane: an alert arrives, and its end closes it."""

import threading
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import httpx2
import pytest

from fleetwarden.app.auth.identity import local_admin
from fleetwarden.app.bootstrap import Plane
from fleetwarden.app.settings import load_settings
from fleetwarden.ports.stores import Page
from fleetwarden.web.server import serve
from tests.alerting import alerting
from tests.prometheus import PATIENCE_S, Exporter, eventually, exporter

__all__ = ["exporter"]  # the fixture

pytestmark = [pytest.mark.needs("prometheus"), pytest.mark.needs("alertmanager")]
FLEET = """
version: 1
services:
  - {name: shop, match: [{alertname: "Service*", service: "shop-*"}]}
"""


@pytest.fixture
def plane(tmp_path: Path) -> Iterator[tuple[Plane, str]]:
    """A plane that serves, with the address of its API."""
    folder = tmp_path / "plane"
    folder.mkdir()
    (folder / "fleet.yml").write_text(FLEET)
    made = Plane(load_settings(folder, {"FLEET_DATA_DIR": str(folder)}))
    ready, ends, found = threading.Event(), threading.Event(), list[str]()

    def on_ready(url: str) -> None:
        found.append(url)
        ready.set()

    def run() -> None:
        serve(made, host="127.0.0.1", port=0, on_ready=on_ready, ends=ends)

    thread = threading.Thread(target=run, daemon=True)
    made.start()
    thread.start()
    assert ready.wait(PATIENCE_S)
    yield made, f"{found[0]}/api/fleet"
    ends.set()
    thread.join(PATIENCE_S)
    made.stop()


def test_an_alert_arrives_once_and_its_end_closes_it(
    plane: tuple[Plane, str], exporter: Exporter, tmp_path: Path
) -> None:
    made, address = plane
    token = made.administration.create_token(
        local_admin(), name="alerts", roles=("ingest",), person="alerts", for_s=None
    )
    exporter.values[("shop_up", "shop-1")] = 0

    def kept(**page: Any) -> list[Any]:
        return list(made.store.read(lambda tx: tx.events.list(Page(**page))))

    with alerting(tmp_path, exporter.port, f"{address}/events", str(token["secret"])):
        eventually(lambda: bool(kept()), "no alert arrived")
        [fired] = kept(state="firing")
        assert (fired.event.source, fired.event.severity, fired.event.class_) == ("alertmanager", "critical", "down")
        assert (fired.event.service, fired.event.labels["service"]) == ("shop", "shop-1")
        assert len(fired.event.fingerprint) == 16  # Alertmanager's own
        assert "hunter2" not in repr(fired)
        assert fired.open
        eventually(lambda: bool(kept()[0].remediation_log), "nobody took the step")
        exporter.values[("shop_up", "shop-1")] = 1
        eventually(lambda: bool(kept(state="resolved")), "no end arrived")
    [over] = kept(state="resolved")
    assert kept(state="firing") == []
    [fired] = kept(before=over.seq)
    assert (over.closes, fired.ended_by, fired.open) == (fired.seq, over.seq, False)
    assert fired.ended_at == over.event.ends_at


def test_polling_follows_the_routing_and_closes_an_alert_that_resolved_while_silenced(plane, exporter, tmp_path):
    made, address = plane
    intake = made.components.events

    def polled():
        intake.file.refresh()
        intake.healing.hurry("main")
        intake.healing.run()
        return [
            (stored.event.labels["env"], stored.open)
            for stored in made.store.read(lambda tx: tx.events.list(Page()))
            if not stored.event.resolved
        ]

    with (
        alerting(tmp_path, exporter.port, f"{address}/events", "rejected") as url,
        httpx2.Client(base_url=f"{url}/api/v2", trust_env=False) as api,
    ):
        alerts = [{"labels": {"alertname": "ServiceDown", "env": env}} for env in ("prod", "staging")]
        api.post("/alerts", json=alerts).raise_for_status()
        source = f"{{kind: alertmanager, poll: {{url: '{url}', receiver: fleet}}}}"
        (tmp_path / "plane" / "events.yml").write_text(f"version: 1\nsources: {{main: {source}}}")
        eventually(lambda: polled() == [("prod", True)])
        now = datetime.now(UTC).isoformat()
        silence = {"startsAt": now, "endsAt": "2099-01-01T00:00:00Z", "createdBy": "test", "comment": "test"}
        api.post(
            "/silences", json=silence | {"matchers": [{"name": "env", "value": "prod", "isRegex": False}]}
        ).raise_for_status()
        assert polled() == [("prod", True)]
        api.post("/alerts", json=[alerts[0] | {"endsAt": now}]).raise_for_status()
        eventually(lambda: polled() == [("prod", False)])
