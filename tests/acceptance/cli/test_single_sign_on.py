"""Single sign-on with real identity providers in Chromium, and a CI job through the CLI."""

import json
from functools import partial

import httpx2
import pytest
from playwright.sync_api import expect

from tests.acceptance.cli.browser import PHONE, check_layout, chromium_page, tap
from tests.acceptance.cli.world import AUTO, eventually
from tests.identity_providers.mock import CLIENT, SECRET, mock_provider
from tests.identity_providers.real import Glewlwyd, OidcProvider
from tests.prometheus import free_port

pytestmark = pytest.mark.deep
SERVICES = [{"name": name, "process": {"command": ["sleep", "900"]}} for name in ("shop", "bank")]
REGISTRY = json.dumps({"version": 1, "services": SERVICES})
POLICY = AUTO + "  - {kind: restart_service, target: shop, tier: approval_required}\n"
POLICY += "  - {kind: restart_service, target: bank, tier: approval_required, approvers: {count: 2}}\n"
FIVE_MINUTES_MS = 300_000


def propose_restart(plane, name):
    body, headers = (
        {"kind": "restart_service", "target": name, "reason": "test"},
        {"Authorization": f"Bearer {plane.token}"},
    )
    response = httpx2.post(f"{plane.url}/api/fleet/actions", json=body, headers=headers, trust_env=False, timeout=120)
    return response.json().get("approval_id")


@pytest.mark.parametrize(
    "kind",
    [
        pytest.param(Glewlwyd, marks=pytest.mark.needs("chromium", "glewlwyd")),
        pytest.param(OidcProvider, marks=pytest.mark.needs("chromium", "oidc-provider")),
    ],
)
def test_a_person_signs_in_and_approves_until_removed_from_the_group(world, tmp_path_factory, kind):
    port = free_port()
    console = f"http://localhost:{port}/ops"  # another site than the provider's 127.0.0.1
    with kind().running(tmp_path_factory.mktemp("provider"), f"{console}/sso/callback") as provider:
        config = {"provider": {"client_id": CLIENT, **provider.config}, "groups": {"sre": {"roles": ["approver"]}}}
        world.write("sso.yml", json.dumps({"version": 1, **config}))
        world.write("fleet.yml", REGISTRY)
        world.write("policy.yml", POLICY)
        plane = world.up(FLEET_HTTP_PORT=str(port), FLEET_PUBLIC_URL=console, FLEET_OIDC_CLIENT_SECRET=SECRET)
        world.wait_until_up("shop", "bank")
        for name in ("shop", "bank"):
            eventually(partial(propose_restart, plane, name))
        ids = {each["target"]: each["short_id"] for each in world.ask("/approvals?state=pending")["items"]}

        def voters(name):
            return [vote["by"] for vote in world.ask(f"/approvals/{ids[name]}")["votes"]]

        with chromium_page(plane.url, **PHONE) as page:
            page.goto(f"{console}/approvals?from=phone")
            check_layout(page, "sso-sign-in", audit=kind is Glewlwyd)
            tap(page, "Sign in with single sign-on", role="link")
            provider.sign_in(page)
            expect(page).to_have_url(f"{console}/approvals?from=phone")
            for name in ("shop", "bank"):
                page.reload()  # the console ignores a quick press on the place that another button has just left
                page.get_by_role("button", name=f"Approve: Restart {name}").click()
                expect(page.locator("#progress")).to_contain_text(name)
                assert voters(name) == ["alice@example.com"]
            eventually(lambda: world.ask(f"/approvals/{ids['shop']}")["status"] == "closed")
            form = {"form_secret": page.locator("[name=form_secret]").first.input_value(), "decision": "approved"}

            provider.set_groups("sales")
            expect(page.get_by_label("Token")).to_be_visible(timeout=FIVE_MINUTES_MS)
            eventually(lambda: voters("bank") == [])
            assert page.request.post(f"{console}/page/approvals", form=form | {"job_id": ids["bank"]}).status == 401
            ended = [each["summary"] for each in world.ask("/journal?kind=token")["items"]]
            assert "a sign-in of alice@example.com has ended: none of the account's groups has access" in ended
            page.reload()
            expect(page.get_by_role("alert")).to_contain_text("Your sign-in has ended")
            check_layout(page, "sso-ended", audit=False)
    assert SECRET not in (world.data / "plane.log").read_text()


def test_a_ci_job_proposes_through_the_cli(world):
    with mock_provider() as provider:
        job = {"name": "shop", "issuer": provider.url, "audience": "plane", "claims": {"repository": "acme/shop"}}
        world.write("sso.yml", json.dumps({"version": 1, "jobs": [job | {"roles": ["operator"]}]}))
        world.write("fleet.yml", REGISTRY)
        world.write("policy.yml", POLICY)
        world.up()
        world.wait_until_up("shop", "bank")
        runner = {
            "ACTIONS_ID_TOKEN_REQUEST_URL": f"{provider.url}/runner",
            "ACTIONS_ID_TOKEN_REQUEST_TOKEN": "runner-secret",
        }
        world.run("action", "propose", "restart", "shop", "--reason", "test", FLEET_OIDC_AUDIENCE="plane", **runner)
        file = world.folder / "job.token"
        file.write_text(provider.sign(sub="job", aud="plane", repository="acme/shop", padding="x" * 5000))
        world.run("action", "propose", "restart", "bank", "--reason", "test", FLEET_TOKEN_FILE=str(file))
        assert [each["requested_by"] for each in world.ask("/approvals?state=pending")["items"]] == ["ci:shop"] * 2
        assert "wrong audience" in world.run("status", FLEET_OIDC_AUDIENCE="other", **runner).err
