"""Console pages and `policy replay`, on a small fleet and on one 100 times as large. Pages are timed in CPU time."""

import os
import re
import subprocess
import sys
from time import process_time
from types import SimpleNamespace

import pytest

from fleetwarden.app.auth.identity import local_admin
from fleetwarden.domain.actions import ActionRequest, Verdict
from fleetwarden.ports.stores import DecisionDraft
from fleetwarden.web.application import create_app
from tests.acceptance.http.world import Browser
from tests.app.site import Site

PEAK = "import atexit; atexit.register(lambda: print(open('/proc/self/status').read()))"


def draft(name, key):
    request = ActionRequest(kind="restart_service", target=name, source="operator", requested_by="a", key=key)
    return DecisionDraft(
        request=request, verdict=Verdict.DENY, code="tier", reason="a", rule="a", rule_source="a", policy_digest="a"
    )


@pytest.fixture(scope="module", params=[100, 10_000])
def site(request, tmp_path_factory):
    """That many services, each with 100 decisions."""
    site, names = Site(tmp_path_factory.mktemp("console")), [f"s{number}" for number in range(request.param)]
    site.declare(names=names, replicas=1)
    for name in names:
        site.substrate.boot(name)
    site.restart()
    for turn in range(100):
        drafts = [draft(name, f"{name}-{turn}") for name in names]
        site.plane.store.transact("fill", lambda tx, drafts=drafts: tx.decisions.append_many(drafts))
    token = site.plane.administration.create_token(local_admin(), name="a", roles=("admin",), person="", for_s=None)
    site.browser = Browser(SimpleNamespace(app=create_app(site.plane, on_shutdown=lambda: None)))
    site.browser.sign_in(token["secret"])
    yield site
    site.stop()


@pytest.mark.benchmark(timer=process_time)
@pytest.mark.parametrize(
    "path", ["", "?q=s7", "services/s7", "approvals", "activity?topic=decisions", "activity?topic=decisions&target=s7"]
)
def test_page(benchmark, site, path):
    benchmark.group = f"console /{path}"
    assert 'id="live"' in benchmark.pedantic(site.browser.page, (path,), rounds=30, warmup_rounds=2)


def test_first_load(benchmark, site, capsys):
    """The bytes of the largest pages with all their scripts and styles, uncompressed and uncached."""

    def size(path):
        page = site.browser.page(path)
        assets = re.findall(r'"(/static/[^"]+)"', page)
        return len(page.encode()) + sum(len(site.browser.http.get(asset).content) for asset in assets)

    sizes = benchmark.pedantic(lambda: {path: size(path) for path in ("", "services/s7")})
    assert max(sizes.values()) < 200_000
    with capsys.disabled():
        print("\n", sizes)


def test_replay(benchmark, site, capsys):
    site.stop()
    site.declare()  # the memory of a large registry is not the replay's
    site.write("new.yml", "defaults: {tier: forbidden}")
    program = f"{PEAK}; from fleetwarden.cli import main; main()"
    command = [sys.executable, "-c", program, "--config", site.folder, "policy", "replay", site.folder / "new.yml"]
    output = benchmark.pedantic(lambda: subprocess.check_output(command, env=os.environ | site.environment, text=True))
    assert output.startswith("0 loosened, 0 tightened")
    with capsys.disabled():
        print("\n", *(line for line in output.splitlines() if "unchanged" in line or "VmHWM" in line))
