"""A strict OpenID provider on loopback, which can also be told to misbehave."""

import hashlib
import json
import secrets
import threading
import time
from base64 import b64encode, urlsafe_b64encode
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, urlencode, urlsplit

import jwt
from cryptography.hazmat.primitives.asymmetric import ec

CLIENT, SECRET = "fleetwarden", "client-secret-for-tests-0123456789abcdef"


class MockProvider:
    def __init__(self, url):
        self.url, self.requests, self.issued = url, [], []
        self.accounts, self.codes, self.access, self.refresh = {}, {}, {}, {}
        self.discovery, self.overrides, self.signing, self.userinfo = {}, {}, {}, {}
        self.refreshable, self.in_id_token, self.down, self.redirects = True, True, False, False
        self.expects_post = self.id_token_needs_scope = False
        self.responding = threading.Event()
        self.responding.set()
        self.rotate()

    def rotate(self):
        self.key, self.kid = ec.generate_private_key(ec.SECP256R1()), secrets.token_hex(4)

    def account(self, subject, *groups, **claims):
        self.accounts[subject] = {"email": f"{subject}@example.com", "email_verified": True, "groups": groups, **claims}

    def sign(self, **claims):
        now = int(time.time())
        claims = {"iss": self.url, "iat": now, "exp": now + 300, **claims, **self.overrides}
        signing = {"key": self.key, "algorithm": "ES256", "headers": {"kid": self.kid}} | self.signing
        signing["key"] = signing["key"] and jwt.Key.load(signing["key"], signing["algorithm"])
        self.issued.append(jwt.encode({name: value for name, value in claims.items() if value is not None}, **signing))
        return self.issued[-1]

    def authorize(self, url, subject):
        """The address that the provider redirects to once this account has signed in."""
        query, code = dict(parse_qsl(urlsplit(url).query)), secrets.token_hex(16)
        assert (query["response_type"], query["client_id"], query["code_challenge_method"]) == ("code", CLIENT, "S256")
        self.codes[code] = (subject, query)
        self.issued.append(code)
        return f"{query['redirect_uri']}?{urlencode({'code': code, 'state': query['state']})}"

    def respond(self, path, form, authorization):
        if path == "/.well-known/openid-configuration":
            endpoints = {f"{name}_endpoint": f"{self.url}/{name}" for name in ("authorization", "token", "userinfo")}
            return 200, {"issuer": self.url, "jwks_uri": f"{self.url}/keys", **endpoints, **self.discovery}
        if path == "/keys":
            return 200, {"keys": [jwt.algorithms.ECAlgorithm.to_jwk(self.key.public_key(), True) | {"kid": self.kid}]}
        if path == "/userinfo":
            subject = self.access[authorization.removeprefix("Bearer ")]
            return 200, {"sub": subject, **self.accounts[subject], **self.userinfo}
        if path == "/runner" and authorization == "Bearer runner-secret":
            return 200, {"value": self.sign(sub="job", aud=form["audience"], repository="acme/shop", ref="main")}
        return (307, {}) if self.redirects else self.token(form, authorization)

    def token(self, form, authorization):
        basic = authorization == "Basic " + b64encode(f"{CLIENT}:{SECRET}".encode()).decode()
        if not (form.get("client_secret") == SECRET if self.expects_post else basic):
            return 401, {"error": "invalid_client"}
        if form["grant_type"] == "refresh_token":
            subject, query = self.refresh.pop(form["refresh_token"], None), {}
        else:
            subject, query = self.codes.pop(form["code"], (None, {}))
            challenge = urlsafe_b64encode(hashlib.sha256(form["code_verifier"].encode()).digest()).decode().rstrip("=")
            if (challenge, form["redirect_uri"]) != (query.get("code_challenge"), query.get("redirect_uri")):
                subject = None
        if subject not in self.accounts:
            return 400, {"error": "invalid_grant"}
        access, refresh = secrets.token_hex(16), secrets.token_hex(16)
        self.access[access] = self.refresh[refresh] = subject
        self.issued += [access, refresh]
        claims = self.accounts[subject] if self.in_id_token else {}
        body = {
            "access_token": access,
            "id_token": self.sign(sub=subject, aud=CLIENT, nonce=query.get("nonce"), **claims),
        }
        if self.id_token_needs_scope and "refresh_token" in form and "openid" not in form.get("scope", ""):
            del body["id_token"]
        return 200, body | ({"refresh_token": refresh} if self.refreshable else {})


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        provider, url = self.server.provider, urlsplit(self.path)
        form = dict(parse_qsl(url.query or self.rfile.read(int(self.headers.get("content-length", 0))).decode()))
        provider.requests.append(url.path)
        provider.responding.wait(30)
        if provider.down:
            return
        status, body = provider.respond(url.path, form, self.headers.get("authorization", ""))
        self.send_response(status)
        self.send_header("Location", f"{provider.url}/elsewhere")
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

    def do_POST(self):
        self.do_GET()

    def log_message(self, *_):
        pass


@contextmanager
def mock_provider(tls=None):
    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        if tls is not None:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        server.provider = MockProvider(f"{'https' if tls else 'http'}://127.0.0.1:{server.server_port}")
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield server.provider
        finally:
            server.provider.responding.set()
            server.shutdown()
