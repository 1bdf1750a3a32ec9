"""The authorization code flow with PKCE for a confidential client, and the refresh grant."""

from __future__ import annotations

import hashlib
import re
from base64 import b64encode, urlsafe_b64encode
from collections.abc import Mapping
from typing import Any
from urllib.parse import quote, urlencode

from fleetwarden.adapters.oidc.issuer import Issuer
from fleetwarden.domain.oidc import Claims, InvalidToken, ProviderSpec, ProviderUnavailable, SignInRefused, claim_at
from fleetwarden.domain.records import Record

__all__ = ["Client", "Grant", "error_code"]


class Grant(Record):
    """A token response. `claims` are those of its verified ID token, and are empty if it has none."""

    claims: Claims
    access_token: str
    refresh_token: str

    def __repr__(self) -> str:
        return "Grant(***)"


def error_code(value: object) -> str:
    """An OAuth error code that is safe to show and log."""
    return value if isinstance(value, str) and re.fullmatch(r"[a-z_]{1,40}", value) else "unspecified error"


class Client:
    """Each method raises SignInRefused, InvalidToken or Retryable."""

    def __init__(self, issuer: Issuer, spec: ProviderSpec, secret: str) -> None:
        self._issuer = issuer
        self._spec = spec
        self._secret = secret

    def authorization_url(self, redirect_uri: str, *, state: str, nonce: str, verifier: str) -> str:
        endpoint = self._issuer.endpoint("authorization_endpoint")
        if self._issuer.transport.failure:
            raise ProviderUnavailable(self._issuer.transport.failure)
        query = {
            **self._spec.parameters,
            "response_type": "code",
            "client_id": self._spec.client_id,
            "redirect_uri": redirect_uri,
            "scope": " ".join(dict.fromkeys(("openid", *self._spec.scopes))),
            "state": state,
            "nonce": nonce,
            "code_challenge": urlsafe_b64encode(hashlib.sha256(verifier.encode()).digest()).decode().rstrip("="),
            "code_challenge_method": "S256",
        }
        return f"{endpoint}{'&' if '?' in endpoint else '?'}{urlencode(query, quote_via=quote)}"

    def redeem(self, response: Mapping[str, str], redirect_uri: str, *, nonce: str, verifier: str) -> Grant:
        """Exchange the code in an authorization response whose state has been checked."""
        if "error" in response or not response.get("code"):
            raise SignInRefused(f"the identity provider refused the sign-in: {error_code(response.get('error'))}")
        promised = self._issuer.metadata().get("authorization_response_iss_parameter_supported") is True
        if response.get("iss", None if promised else self._issuer.url) != self._issuer.url:  # RFC 9207
            raise SignInRefused("the authorization response names the wrong issuer")
        grant = self._grant(
            grant_type="authorization_code", code=response["code"], redirect_uri=redirect_uri, code_verifier=verifier
        )
        if not grant.claims:
            raise SignInRefused("the identity provider sent no ID token", hint="allow the scope openid for the client")
        if grant.claims.get("nonce") != nonce:
            raise InvalidToken("wrong nonce")
        return grant

    def refresh(self, refresh_token: str, subject: str) -> Grant:
        grant = self._grant(grant_type="refresh_token", refresh_token=refresh_token)
        if grant.claims and grant.claims["sub"] != subject:
            raise InvalidToken("wrong subject")
        return grant

    def claims_with(self, path: str, grant: Grant, subject: str) -> Claims:
        """The ID token's claims if they include `path`, and otherwise those of the userinfo endpoint."""
        if claim_at(grant.claims, path) is not None or "userinfo_endpoint" not in self._issuer.metadata():
            return grant.claims
        url = self._issuer.endpoint("userinfo_endpoint")
        status, claims = self._issuer.transport.request(url, authorization=f"Bearer {grant.access_token}")
        if status != 200 or not claims:
            raise SignInRefused(f"the ID token lacks the claim {path}, and userinfo sent no JSON (status {status})")
        if claims.get("sub") != subject:
            raise SignInRefused("userinfo describes another subject than the ID token")
        return claims

    def _grant(self, **form: str) -> Grant:
        methods = self._issuer.metadata().get("token_endpoint_auth_methods_supported")
        client_id, authorization = self._spec.client_id, ""
        if isinstance(methods, list) and "client_secret_basic" not in methods:
            form |= {"client_id": client_id, "client_secret": self._secret}
        else:
            pair = f"{quote(client_id, safe='')}:{quote(self._secret, safe='')}"
            authorization = f"Basic {b64encode(pair.encode()).decode()}"
        url = self._issuer.endpoint("token_endpoint")
        status, body = self._issuer.transport.request(url, form=form, authorization=authorization)
        if status != 200 or not _text(body, "access_token"):
            code = error_code(body.get("error"))
            hint = "check client_id and FLEET_OIDC_CLIENT_SECRET" if "client" in code else ""
            raise SignInRefused(f"the identity provider issued no token: {code} (status {status})", hint=hint)
        claims = self._issuer.verify(_text(body, "id_token"), [client_id]) if body.get("id_token") else {}
        shared = isinstance(claims.get("aud"), list) and len(claims["aud"]) > 1
        if claims.get("azp", None if shared else client_id) != client_id:
            raise InvalidToken("wrong audience: it was issued to another client")
        return Grant(claims=claims, access_token=body["access_token"], refresh_token=_text(body, "refresh_token"))


def _text(body: Mapping[str, Any], name: str) -> str:
    value = body.get(name)
    return value if isinstance(value, str) else ""
