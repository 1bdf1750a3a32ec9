"""The authorization code flow with PKCE for a confidential client, and the refresh grant."""

import hashlib
import re
from base64 import b64encode, urlsafe_b64encode
from collections.abc import Mapping
from typing import Any
from urllib.parse import quote, urlencode, urlsplit

from fleetwarden.adapters.oidc.issuer import Issuer
from fleetwarden.domain.oidc import Claims, InvalidToken, ProviderSpec, ProviderUnavailable, SignInRefused
from fleetwarden.domain.records import Record

_BASIC, _POST = "client_secret_basic", "client_secret_post"


class Grant(Record):
    """A token response. `claims` are those of its verified ID token, and are empty if it has none."""

    claims: Claims
    access_token: str
    refresh_token: str

    def __repr__(self) -> str:
        return "Grant(***)"


def error_code(value: object) -> str:
    """Return the OAuth error code if it is safe to show and log, otherwise a placeholder."""
    return value if isinstance(value, str) and re.fullmatch(r"[a-z_]{1,40}", value) else "unspecified error"


class Client:
    """An OpenID Connect client. Each method raises SignInRefused, InvalidToken or Retryable."""

    def __init__(self, issuer: Issuer, spec: ProviderSpec, secret: str) -> None:
        self._issuer = issuer
        self._spec = spec
        self._secret = secret
        self._scope = " ".join(dict.fromkeys(("openid", *spec.scopes)))

    def authorization_url(
        self, redirect_uri: str, *, state: str, nonce: str, verifier: str, other_account: bool = False
    ) -> str:
        endpoint = self._issuer.endpoint("authorization_endpoint")
        if self._issuer.transport.failure:
            raise ProviderUnavailable(self._issuer.transport.failure)
        query = {
            **self._spec.parameters,
            "response_type": "code",
            "client_id": self._spec.client_id,
            "redirect_uri": redirect_uri,
            "scope": self._scope,
            "state": state,
            "nonce": nonce,
            "code_challenge": urlsafe_b64encode(hashlib.sha256(verifier.encode()).digest()).decode().rstrip("="),
            "code_challenge_method": "S256",
        }
        if other_account and "consent" in query.get("prompt", "").split():
            query["max_age"] = "0"  # as prompt=login: Entra ID takes one prompt, and a refresh token may need consent
        elif other_account and query.get("prompt") != "select_account":
            query["prompt"] = "login"
        return f"{endpoint}{'&' if '?' in endpoint else '?'}{urlencode(query, quote_via=quote)}"

    def redeem(self, response: Mapping[str, str], redirect_uri: str, *, nonce: str, verifier: str) -> Grant:
        """Exchange the code in an authorization response whose state has been checked."""
        if "error" in response or not response.get("code"):
            code, description = error_code(response.get("error")), response.get("error_description", "")[:200]
            detail = f" ({description})" if description and description.isprintable() else ""
            hint = "remove the scopes that it does not offer from sso.yml" if code == "invalid_scope" else ""
            raise SignInRefused(f"the identity provider refused the sign-in: {code}{detail}", hint=hint)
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

    def refresh(self, refresh_token: str, subject: str, *, with_scope: bool = False) -> Grant:
        """Exchange a refresh token for a new grant for the same subject.

        Some providers send an ID token only `with_scope`, and others refuse a scope that they did not grant.
        """
        scope = {"scope": self._scope} if with_scope else {}
        grant = self._grant(grant_type="refresh_token", refresh_token=refresh_token, **scope)
        if grant.claims and grant.claims["sub"] != subject:
            raise InvalidToken("wrong subject")
        return grant

    def has_userinfo_on_token_host(self) -> bool:
        url = self._issuer.metadata().get("userinfo_endpoint")
        token_endpoint = urlsplit(self._issuer.endpoint("token_endpoint"))
        return isinstance(url, str) and url.startswith(f"{token_endpoint.scheme}://{token_endpoint.netloc}/")

    def userinfo(self, grant: Grant, subject: str) -> Claims:
        """Fetch the claims from the userinfo endpoint. Return {} if the provider has no such endpoint."""
        if "userinfo_endpoint" not in self._issuer.metadata():
            return {}
        url = self._issuer.endpoint("userinfo_endpoint")
        status, claims = self._issuer.transport.request(url, authorization=f"Bearer {grant.access_token}")
        if status != 200 or not claims:
            raise SignInRefused(
                f"the ID token lacks the person or groups claim, and userinfo sent no JSON (status {status})",
                hint="add the claims to the ID token, or turn off signed userinfo for this client",
            )
        if claims.get("sub") != subject:
            raise SignInRefused("userinfo describes another subject than the ID token")
        return claims

    def _grant(self, **form: str) -> Grant:
        client_id, (status, body) = self._spec.client_id, self._request_token(form)
        if status != 200 or not _text(body, "access_token"):
            code = error_code(body.get("error"))
            hint = "check client_id and FLEET_OIDC_CLIENT_SECRET" if "client" in code else ""
            raise SignInRefused(f"the identity provider issued no token: {code} (status {status})", hint=hint)
        claims = self._issuer.verify(_text(body, "id_token"), [client_id]) if body.get("id_token") else {}
        shared = isinstance(claims.get("aud"), list) and len(claims["aud"]) > 1
        if shared and "azp" not in claims:
            raise InvalidToken("wrong audience: it has several, and no azp claim names this client")
        if claims.get("azp", client_id) != client_id:
            raise InvalidToken("wrong audience: it was issued to another client")
        return Grant(claims=claims, access_token=body["access_token"], refresh_token=_text(body, "refresh_token"))

    def _request_token(self, form: Mapping[str, str]) -> tuple[int, dict[str, Any]]:
        """Try each way to send the secret, the last accepted first. Discovery does not tell which one a client has."""
        issuer, client_id, url = self._issuer, self._spec.client_id, self._issuer.endpoint("token_endpoint")
        offered = issuer.metadata().get("token_endpoint_auth_methods_supported")
        methods = [each for each in (_BASIC, _POST) if isinstance(offered, list) and each in offered] or [_BASIC, _POST]
        for method in sorted(methods, key=lambda each: each != issuer.auth_method):
            if method == _BASIC:
                pair = b64encode(f"{quote(client_id, safe='')}:{quote(self._secret, safe='')}".encode()).decode()
                fields, authorization = form, f"Basic {pair}"
            else:
                fields, authorization = {**form, "client_id": client_id, "client_secret": self._secret}, ""
            status, body = issuer.transport.request(url, form=fields, authorization=authorization)
            code = body.get("error")
            if code != "invalid_client" and (status != 401 or code == "invalid_grant"):
                issuer.auth_method, issuer.rejects_client = method, False
                return status, body
        issuer.rejects_client = True
        raise SignInRefused(
            "the identity provider rejected the client's credentials",
            hint="check client_id and FLEET_OIDC_CLIENT_SECRET",
        )


def _text(body: Mapping[str, Any], name: str) -> str:
    value = body.get(name)
    return value if isinstance(value, str) else ""
