"""The plane copies neither the data nor the program of a process, and its rollbacks say so."""

import json

from fleetwarden.app.auth.identity import local_admin
from fleetwarden.domain.incidents import states
from fleetwarden.ports.stores import Page
from tests.acceptance.test_process_restoring import passes_its_watch
from tests.acceptance.test_revisions import host as host  # noqa: PLC0414 - a fixture
from tests.webhook import webhook as webhook  # noqa: PLC0414 - a fixture


def test_a_rollback_says_that_the_data_is_as_the_failed_release_left_it(host, webhook, monkeypatch):
    def heard(path):
        for name in ("service_faults", "incidents", "messages"):
            host.plane.tick(name)
        return " ".join(f"{body['summary']} {body['text']}" for to, body in webhook.accepted if to == path)

    monkeypatch.setattr(states, "STABLE", 0)
    targets = {"phone": {"url": f"{webhook.url}/phone", "quiet": True}, "hook": {"url": f"{webhook.url}/hook"}}
    (host.folder / "notify.yml").write_text(json.dumps({"targets": targets, "routes": [{"to": list(targets)}]}))
    (host.folder / "bad-2").touch()
    host.declare("2")
    host.until(lambda: "no data was restored" in heard("/hook") and "is back up on 1" in heard("/phone"))
    assert "data stays as the release left it" in heard("/phone")


def test_a_program_that_was_overwritten_in_place_is_not_rolled_back(host):
    def release(version):
        (host.folder / "app.sh").write_text(f"echo $$ code-{version} >> ran; exec sleep 120")
        entry = {"name": "web", "version": version, "process": {"command": ["sh", "app.sh"], "stop_grace_s": 1}}
        entry["watch"] = {"window_s": 2, "poll_s": 1, "grace_s": 0}
        (host.folder / "fleet.yml").write_text(json.dumps({"services": [entry]}))
        host.settles_at(f"code-{version}")
        passes_its_watch(host)

    release("2")
    release("3")
    deploy = host.plane.store.read(lambda tx: tx.decisions.list(Page(limit=1)))[0]
    assert "cannot be rolled back" in str(deploy.request.evidence.facts["impact"])
    answer = host.plane.proposing.propose(
        local_admin(), kind="rollback_service", target="web", params={"version": "2"}, reason="test"
    )
    assert (answer["decision"], "same command, folder and environment" in answer["reason"]) == ("deny", True)
