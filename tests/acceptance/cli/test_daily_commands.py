"""The service verbs, the streaming commands and the MCP server, against a running plane."""

import asyncio
import os
import shutil
import signal
from collections import Counter

import httpx2
import pytest
from mcp import Client, StdioServerParameters

from tests.acceptance.cli.world import AUTO, REGISTRY, eventually

GUARDED = AUTO + "  - {kind: restart_service, target: worker, tier: approval_required}"


def test_verbs_act_and_up_prints_them(world):
    plane = world.up(until="Try:")
    world.wait_until_up("web")
    for words, replicas in ((("scale", "web", "3"), 3), (("stop", "web"), 0)):
        ran = world.run(*words, "--wait")
        assert (ran.code, len(world.pids("web"))) == (0, replicas), ran
    eventually(lambda: "stop web (X-" in plane.text)
    for redirection in (">/dev/full", ">&-"):
        ran = world.shell(f"fleetwarden status {redirection}")
        assert (ran.code, len(ran.err.splitlines())) == (1, 1), ran
    completed = world.run(_FLEETWARDEN_COMPLETE="complete_bash", COMP_WORDS="fleetwarden rol", COMP_CWORD="1")
    assert completed.lines == ["rollback", "rollout"]


@pytest.mark.deep
def test_logs_and_status_follow(world):
    world.write("lines", "first\n")
    world.write("fleet.yml", "services: {web: {process: {command: tail -f lines}}}")
    world.up(until="Try:")
    world.wait_until_up("web")
    logs = world.start(["fleetwarden", "logs", "-f", "web"], until="first")
    with (world.config / "lines").open("a") as file:
        file.write("first\nlast\n")
    eventually(lambda: "last" in logs.text)
    assert logs.text == "#0  first\n#0  first\n#0  last\n"
    status = world.start(["fleetwarden", "status", "--watch"], until="web")
    world.write("fleet.yml", REGISTRY)
    eventually(lambda: "worker" in status.text)
    assert status.process.poll() is None


@pytest.mark.deep
def test_a_basic_password_is_a_token_for_events_only(world):
    url = world.up().url + "/api/fleet"
    with httpx2.Client(auth=("any", (world.data / "admin.token").read_text().strip()), timeout=60) as client:
        assert client.post(f"{url}/events", json={"name": "web"}).status_code == 202
        assert client.post(f"{url}/events", json={}, headers={"Origin": "null"}).status_code == 401
        assert client.get(f"{url}/status").status_code == 401


@pytest.mark.deep
def test_an_mcp_client_explains_and_proposes(world):
    world.write("policy.yml", GUARDED)
    world.write("fleet.yml", REGISTRY + "    scaling: {max: 3, signal: backlog, target: 5}")
    plane = world.up(until="Try:", FLEET_AUTOSCALER="1", FLEET_AUTOSCALER_INTERVAL="1")
    eventually(lambda: "backlog" in str(world.ask("/services/worker/explain").get("scaling")))
    world.wait_until_up("worker")
    before = world.pids("worker")

    async def session(role):
        token = world.json("token", "create", f"{role}-bot", "--role", role)["secret"]
        program = shutil.which("fleetwarden", path=world.env["PATH"])
        env = {"FLEET_URL": plane.url, "FLEET_TOKEN": token}
        async with Client(StdioServerParameters(command=program, args=["mcp"], env=env)) as client:
            tools = (await client.list_tools()).tools
            assert [tool.name for tool in tools if not tool.annotations.read_only_hint] == ["propose_action"]
            explained = await client.call_tool("explain_service", {"service": "worker"})
            scaling = explained.structured_content["scaling"]
            assert (scaling["code"], scaling["signals"][0]["signal"]) == ("skip_metrics", "backlog")
            assert (await client.call_tool("fleet_status")).structured_content["other_services"] == ["web"]
            assert (await client.call_tool("list_incidents")).structured_content == {"items": [], "next": None}
            assert "there is no incident" in (await client.call_tool("get_incident", {"incident": "9"})).content[0].text
            return await client.call_tool("propose_action", {"action": "restart", "service": "worker", "reason": "a"})

    assert world.run("mcp").code == 2
    assert "not allowed" in asyncio.run(session("viewer")).content[0].text
    approval = asyncio.run(session("operator")).structured_content["approval_id"]
    assert world.pids("worker") == before
    eventually(lambda: f"approvals grant {approval}" in plane.text)
    assert world.run("approvals", "approve", approval).code == 0
    eventually(lambda: world.pids("worker") not in ([], before))


@pytest.mark.deep
def test_a_looping_mcp_client_spends_only_its_own_budget_and_queue(world):
    world.write(
        "policy.yml",
        """rules:
  - {kind: "*_service", target: "*", tier: auto, rate_limit: {max: 2, window_s: 1h}}
  - {caller: assistant, kind: restart_service, target: worker, tier: auto}
  - {caller: assistant, kind: "*", target: "*", tier: approval_required, max_pending: 1}
""",
    )
    plane = world.up(until="Try:")
    world.wait_until_up("worker")
    token = world.json("token", "create", "assistant", "--role", "operator")["secret"]
    program = shutil.which("fleetwarden", path=world.env["PATH"])
    server = StdioServerParameters(command=program, args=["mcp"], env={"FLEET_URL": plane.url, "FLEET_TOKEN": token})
    results, crashed = Counter(), []

    async def loop():
        async with Client(server) as client:
            while results.total() < 1000 or not crashed:
                number = results.total()
                action = [{"action": "restart"}, {"action": "scale", "replicas": 3 + number % 5}, {"action": "stop"}]
                result = await client.call_tool(
                    "propose_action", {**action[number % 3], "service": "worker", "reason": f"attempt {number}"}
                )
                results[(result.structured_content or {}).get("decision", "refused")] += 1
                if results["allow"] == 2 and results["deny"] > 300 and not crashed:
                    crashed.append(world.pids("worker")[0])
                    os.kill(crashed[0], signal.SIGKILL)

    def decisions():
        return world.ask("/decisions?limit=500")["items"]

    def repairs():
        return [each for each in decisions() if (each["kind"], each["source"]) == ("restart_service", "reconciler")]

    asyncio.run(loop())
    eventually(lambda: repairs() and set(world.pids("worker")) - set(crashed))
    assert [(each["verdict"], each["numbers"]["rate"]["used"]) for each in repairs()] == [("allow", 0)]
    own = Counter(each["verdict"] for each in decisions() if each["token"] == "assistant")
    assert (own["allow"], own["queue_approval"]) == (2, 1)
    assert own["deny"] < 20
