"""A failing process prints its secrets, and none leaves the plane."""

import json

import pytest

from tests.acceptance.cli.world import eventually, world_in
from tests.adapters.notifications.test_targets import service as service  # noqa: PLC0414
from tests.domain.secrets.test_values import planted

POLICY = "rules: [{kind: start_service, target: web, tier: auto}]"


@pytest.mark.slow
def test_no_planted_secret_reaches_a_message_an_export_or_the_journal(tmp_path, service):
    secrets = list(planted(50, seed=1))
    variables = {"STAGE": "production", **{name: value for name, value, _ in secrets[:39]}}
    for name, value, _ in secrets[39:]:
        (tmp_path / name).write_text(f"{value}\n")
        variables[f"{name}_FILE"] = tmp_path / name
    last = " ".join(["production", *(secret for *_, secret in secrets)])
    (tmp_path / "printed").write_text("".join(f"{name}={value}\n" for name, value, _ in secrets) + last + "\n")
    script = f"cat {tmp_path}/printed; until test -e {tmp_path}/crash; do sleep 0.1; done; exit 1"
    targets = {"full": {"url": service.url}, "quiet": {"url": service.url, "output": False}}
    with world_in(tmp_path) as world:
        world.write("web.env", "".join(f"{name}='{value}'\n" for name, value in variables.items()))
        web = {"name": "web", "process": {"command": ["sh", "-c", script], "env_file": "web.env"}}
        world.write("fleet.yml", json.dumps({"version": 1, "services": [web]}))
        world.write("policy.yml", POLICY)
        world.write("notify.yml", json.dumps({"targets": targets, "routes": [{"kind": "incident", "to": [*targets]}]}))
        world.up()
        eventually(lambda: world.pids("web"))
        (tmp_path / "crash").touch()
        eventually(lambda: len(service.requests) >= 2)
        world.write("web.env", "STAGE=production\n")  # the log still has the earlier values
        web["owner"] = "edited"
        world.write("fleet.yml", json.dumps({"version": 1, "services": [web]}))
        eventually(lambda: world.ask("/services/web")["owner"] == "edited")
        shown = [json.dumps(world.ask(path)) for path in ("/journal", "/incidents/INC-1", "/services/web/logs")]
        assert world.run("ledger", "export", str(tmp_path / "export")).code == 0
        shown += [world.run("incidents", "show", "INC-1", "--markdown").out, (tmp_path / "export").read_text()]
    messages = [raw.decode() for _, raw in service.requests]
    assert {json.loads(each)["output"] for each in messages} == {None, "production" + " ***" * 50}
    assert all("production" in text for text in shown)
    assert [secret for *_, secret in secrets if secret in "".join(shown + messages)] == []
