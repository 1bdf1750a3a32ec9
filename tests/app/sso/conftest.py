import json
from dataclasses import replace

import pytest
from starlette.testclient import TestClient

from fleetwarden.app.auth.identity import local_admin
from fleetwarden.ports.stores import Page
from fleetwarden.web.application import create_app
from tests.identity_providers.mock import CLIENT, SECRET, mock_provider
from tests.web.console.world import ORIGIN, Console, User

GROUPS = {
    "sre": {"roles": ["operator", "approver"], "teams": ["platform"]},
    "shop": {"roles": ["approver:shop"]},
    "staff": {"roles": ["viewer"]},
}


APPS = {}  # by public URL; an application takes longer to build than these tests take to run


class Visitor(User):
    def __init__(self, plane):
        if plane.public_url not in APPS:
            APPS[plane.public_url] = create_app(plane, on_shutdown=lambda: None)
        app = APPS[plane.public_url]
        app.state.serving = replace(app.state.serving, plane=plane)
        self.http = TestClient(app, base_url=ORIGIN)

    def approve(self, job):
        """Send the approval form of the open page."""
        fields = self.form("Sign out")[1] | {"job_id": job, "decision": "approved", "back": "/approvals"}
        return self.shows(self.http.post("/page/approvals", data=fields))


class Fleet(Console):
    """A plane with single sign-on, on which a restart needs two approvers."""

    def __init__(self, folder, provider):
        super().__init__(folder)
        self.provider = provider
        self.environment |= {"FLEET_PUBLIC_URL": ORIGIN, "FLEET_OIDC_CLIENT_SECRET": SECRET}
        self.policy(restart={"tier": "approval_required", "approvers": {"count": 2}})
        self.configure()
        for name in ("alice", "bob"):
            provider.account(name, "sre")

    def configure(self, provider=None, **parts):
        provider = {"issuer": self.provider.url, "client_id": CLIENT, **(provider or {})}
        self.write("sso.yml", json.dumps({"version": 1, "provider": provider, "groups": GROUPS, **parts}))
        if self.plane is not None:
            self.plane.tick("configuration")

    def visitor(self):
        return Visitor(self.plane)

    def callback_for(self, user, subject, back="/"):
        start = f"{self.environment['FLEET_PUBLIC_URL']}/sso/start"
        redirect = user.http.get(start, params={"back": back}, follow_redirects=False)
        return self.provider.authorize(redirect.headers["location"], subject)

    def sign_in(self, subject, back="/"):
        user = self.visitor()
        user.text = user.open(self.callback_for(user, subject, back))
        return user

    def caller(self, user):
        session = self.plane.sessions.find(user.http.cookies[self.plane.sessions.cookie_name])
        return self.plane.recognise(session.stored.token_digest)

    def approve_as(self, user):
        return user.approve(self.pending()[0].job_id)

    def voters(self):
        return [vote.by for vote in self.plane.store.read(lambda tx: tx.approvals.list(Page()))[0].votes]

    def token_of(self, person):
        create = self.plane.administration.create_token
        self.tokens += 1
        return create(local_admin(), name=f"t{self.tokens}", roles=("approver",), person=person, for_s=None)["secret"]

    def wait(self, seconds):
        self.run(seconds, step=30, passes=["supervision"])


@pytest.fixture
def fleet(tmp_path, monkeypatch):
    monkeypatch.setattr("fleetwarden.adapters.oidc.transport.TIMEOUT_S", 60)  # a busy machine is no outage
    with mock_provider() as provider:
        made = Fleet(tmp_path, provider)
        made.start(web={})
        yield made
        made.stop()
