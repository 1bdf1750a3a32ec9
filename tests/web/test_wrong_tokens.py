"""Wrong tokens are logged and delayed by address, and lock nobody out."""

import ipaddress
from contextlib import closing

import pytest
from starlette.testclient import TestClient
from structlog.testing import capture_logs

from fleetwarden.app.auth.identity import Role
from fleetwarden.web.transport.proxy import BehindProxy
from fleetwarden.web.transport.wrong_tokens import FORGET_AFTER_S, WrongTokens
from tests.acceptance.http.world import API, ORIGIN, ApiSite


class Door:
    """The plane behind the middleware, which records each delay instead of waiting."""

    def __init__(self, world):
        self.world, self.delays_s = world, []
        self.app = WrongTokens(world.app, world.clock.monotonic, self._sleep)

    async def _sleep(self, delay_s):
        self.delays_s.append(delay_s)

    def client(self, address):
        return TestClient(self.app, base_url=ORIGIN, client=(address, 4000), follow_redirects=False)

    def sign_in(self, address, token="wrong", times=1, **headers):
        responses = [self.client(address).post("/login", data={"token": token}, headers=headers) for _ in range(times)]
        return responses[-1].status_code


@pytest.fixture
def door(tmp_path):
    with closing(ApiSite(tmp_path)) as world:
        yield Door(world)


def test_each_wrong_sign_in_is_logged_and_waits_longer(door):
    with capture_logs() as logs:
        assert door.sign_in("192.0.2.1", "guessed", times=10) == 401
    assert door.delays_s == [0.25, 0.5, 1, 2, 4, 5, 5]
    assert [(each["event"], each["address"]) for each in logs] == [("wrong token", "192.0.2.1")] * 10
    assert "guessed" not in str(logs)


def test_a_right_token_and_another_address_do_not_wait(door):
    door.sign_in("192.0.2.1", times=4)
    assert door.sign_in("192.0.2.1", door.world.secrets[Role.VIEWER]) == 303
    door.sign_in("192.0.2.2")
    door.world.clock.advance(FORGET_AFTER_S + 1)
    door.sign_in("192.0.2.1")
    assert door.delays_s == [0.25]


def test_a_wrong_bearer_token_counts_but_a_missing_one_does_not(door):
    for headers in [{}] * 4 + [{"Authorization": "Bearer fw_wrong"}] * 4:
        assert door.client("192.0.2.1").get(f"{API}/status", headers=headers).status_code == 401
    assert door.delays_s == [0.25]


def test_the_addresses_of_one_ipv6_network_count_together(door):
    for host in range(4):
        door.sign_in(f"2001:db8::{host}")
    assert door.delays_s == [0.25]


def test_only_the_trusted_proxy_names_the_client(door):
    forwarded = {"X-Forwarded-For": "198.51.100.9, 192.0.2.7"}
    with capture_logs() as logs:
        door.sign_in("10.0.0.1", **forwarded)
        door.app = BehindProxy(door.app, [ipaddress.ip_network("10.0.0.0/8")])
        door.sign_in("10.0.0.1", **forwarded)
    assert [each["address"] for each in logs] == ["10.0.0.1", "192.0.2.7"]
