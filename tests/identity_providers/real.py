"""Glewlwyd and oidc-provider on loopback, each with the client `fleetwarden` and the account `alice` in `sre`."""

import json
import shutil
import sqlite3
import subprocess
from contextlib import closing, contextmanager
from pathlib import Path

import httpx2
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import rsa

from scripts.components import COMPONENTS
from tests.identity_providers.mock import CLIENT, SECRET
from tests.prometheus import eventually, free_port

PASSWORD = "password-for-tests"
GLEWLWYD = """
port={port}
bind_address="127.0.0.1"
external_url="http://127.0.0.1:{port}"
login_url="login.html"
api_prefix="api"
static_files_path="{folder}/webapp/"
static_files_mime_types=(
  {{extension=".html" mime_type="text/html"}}, {{extension=".css" mime_type="text/css"}},
  {{extension=".js" mime_type="application/javascript"}}, {{extension=".json" mime_type="application/json"}}
)
log_mode="console"
log_level="DEBUG"
cookie_secure=0
admin_scope="g_admin"
profile_scope="g_profile"
user_module_path="/usr/lib/glewlwyd/user"
client_module_path="/usr/lib/glewlwyd/client"
user_auth_scheme_module_path="/usr/lib/glewlwyd/scheme"
plugin_module_path="/usr/lib/glewlwyd/plugin"
hash_algorithm="SHA512"
database={{type="sqlite3" path="{folder}/db"}}
"""


@contextmanager
def serving(command, folder, url):
    def responds():
        assert process.poll() is None, (folder / "log").read_text()
        try:
            return bool(httpx2.get(url, trust_env=False))
        except httpx2.TransportError:
            return False

    with (folder / "log").open("wb") as log, subprocess.Popen(command, stdout=log, stderr=log, env={}) as process:
        try:
            eventually(responds, f"the provider did not start: see {folder / 'log'}")
            yield
        finally:
            process.kill()


class OidcProvider:
    """It sends groups only through userinfo, and rotates refresh tokens."""

    @contextmanager
    def running(self, folder, redirect_uri):
        port, self.groups = free_port(), folder / "groups.json"
        issuer = f"http://127.0.0.1:{port}"
        self.config = {"issuer": issuer, "scopes": ["email", "groups", "offline_access"]}
        self.config["parameters"] = {"prompt": "consent"}
        self.set_groups("sre")
        script, library = Path(__file__).with_name("server.mjs"), COMPONENTS["oidc-provider"].find()
        with serving(
            [shutil.which("node"), script, library, str(port), redirect_uri, SECRET, self.groups], folder, issuer
        ):
            yield self

    def set_groups(self, *groups):
        self.groups.with_suffix(".new").write_text(json.dumps(groups))
        self.groups.with_suffix(".new").replace(self.groups)

    def sign_in(self, page):
        page.locator("[name=login]").fill("alice")
        page.locator("[name=password]").fill(PASSWORD)
        page.get_by_role("button", name="Sign-in").click()
        page.get_by_role("button", name="Continue").click()


class Glewlwyd:
    """It sends no `email_verified`, and no ID token on refresh."""

    @contextmanager
    def running(self, folder, redirect_uri):
        port = free_port()
        url = f"http://127.0.0.1:{port}"
        self.config = {"issuer": f"{url}/api/oidc", "scopes": ["fleet"], "trust_person_claim": True}
        shutil.copytree("/usr/share/glewlwyd/webapp", folder / "webapp", ignore=shutil.ignore_patterns("config.json"))
        shutil.copy(next(Path("/etc/glewlwyd").glob("config-*/config.json")), folder / "webapp")
        with closing(sqlite3.connect(folder / "db")) as database:
            schema = Path("/usr/share/dbconfig-common/data/glewlwyd/install/sqlite3").read_text()
            database.executescript(f"PRAGMA synchronous = OFF; {schema}")
        (folder / "conf").write_text(GLEWLWYD.format(port=port, folder=folder))
        with (
            serving([COMPONENTS["glewlwyd"].find(), f"--config-file={folder / 'conf'}"], folder, url),
            httpx2.Client(base_url=f"{url}/api", trust_env=False, timeout=60) as self.admin,
        ):
            self.set_up(redirect_uri)
            yield self

    def send(self, method, path, **body):
        response = self.admin.request(method, path, json=body)
        assert response.is_success, (path, response.text)

    def set_up(self, redirect_uri):
        self.send("POST", "/auth/", username="admin", password="password")  # the default of a new database
        users = self.admin.get("/mod/user/database").json()
        users["parameters"]["data-format"]["groups"] = {"multiple": True, "read": True, "write": True}
        self.send("PUT", "/mod/user/database", **users)
        self.send("PUT", "/mod/user/database/reset")
        key, pem = rsa.generate_private_key(65537, 2048), serialization.Encoding.PEM
        parameters = {
            "iss": self.config["issuer"],
            "jwt-type": "rsa",
            "jwt-key-size": "256",
            "key": key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()).decode(),
            "cert": key.public_key().public_bytes(pem, serialization.PublicFormat.SubjectPublicKeyInfo).decode(),
            "access-token-duration": 3600,
            "email-claim": "mandatory",
            "claims": [{"name": "groups", "user-property": "groups", "type": "string", "mandatory": True}],
            **dict.fromkeys(("auth-type-code-enabled", "auth-type-refresh-enabled", "jwks-show"), True),
            **dict.fromkeys(("pkce-allowed", "pkce-required"), True),
        }
        self.send("POST", "/mod/plugin/", module="oidc", name="oidc", display_name="OIDC", parameters=parameters)
        self.send("POST", "/scope/", name="fleet", display_name="fleet", password_required=True)
        self.send(
            "POST",
            "/client/",
            client_id=CLIENT,
            name=CLIENT,
            confidential=True,
            password=SECRET,
            redirect_uri=[redirect_uri],
            authorization_type=["code", "refresh_token"],
            token_endpoint_auth_method=["client_secret_basic"],
            scope=[],
        )
        self.send("POST", "/user/", username="alice", password=PASSWORD, scope=[])
        self.set_groups("sre")

    def set_groups(self, *groups):
        self.send(
            "PUT", "/user/alice", email="alice@example.com", scope=["openid", "fleet"], groups=groups, enabled=True
        )

    def sign_in(self, page):
        page.locator("#username").fill("alice")
        page.locator("#password").fill(PASSWORD)
        page.keyboard.press("Enter")
        page.get_by_role("button", name="Grant access").wait_for()
        for box in page.locator("input[type=checkbox]:enabled").all():
            box.check()
        page.get_by_role("button", name="Grant access").click()
        page.get_by_role("button", name="Continue").click()
