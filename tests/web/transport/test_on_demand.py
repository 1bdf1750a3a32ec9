"""A plane answers its probes without loading the API, and loads that once."""

from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

from starlette.responses import PlainTextResponse
from starlette.testclient import TestClient

from fleetwarden.web.transport.on_demand import OnDemand

PLANE = SimpleNamespace(diagnosis=SimpleNamespace(readiness=lambda: (False, ["reconciler"])))


def test_only_a_request_other_than_a_probe_loads_the_application_and_a_failed_load_is_repeated():
    loads = []

    def load():
        loads.append(None)
        if len(loads) == 1:
            raise OSError("too many open files")
        return PlainTextResponse("loaded")

    on_demand = OnDemand(PLANE, load)

    async def app(scope, receive, send):
        if scope["type"] == "http":
            await on_demand(scope, receive, send)
        while scope["type"] == "lifespan":
            await send({"type": (kind := (await receive())["type"]) + ".complete"})
            if kind == "lifespan.shutdown":
                break

    with TestClient(app) as client, ThreadPoolExecutor(4) as pool:
        ready, alive = client.get("/readyz"), client.head("/livez")
        assert (ready.status_code, ready.json()["stalled"], alive.status_code) == (503, ["reconciler"], 200)
        assert (ready.headers["Cache-Control"], loads) == ("no-store", [])
        assert client.get("/").status_code == 500
        assert {each.text for each in pool.map(client.get, ["/"] * 4)} == {"loaded"}
        assert (client.get("/readyz").text, len(loads)) == ("loaded", 2)
