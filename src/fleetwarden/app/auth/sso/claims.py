"""Reads a person's login and groups from a token response, with userinfo for the claims that its ID token lacks."""

from collections.abc import Mapping
from contextlib import suppress
from functools import cached_property

import msgspec

from fleetwarden.domain.errors import Retryable
from fleetwarden.domain.oidc import JOB_PREFIX, Claims, ProviderSpec, SignInRefused, claim_at, claim_values, fold
lazy from fleetwarden.adapters.oidc.client import Client, Grant

LOGIN_MAX = 254
GROUPS_SHOWN = 10


class GrantClaims:
    """The claims about a person who signs in: those of the ID token, or else of the userinfo endpoint.

    Userinfo is requested at most once. Each method raises SignInRefused or Retryable.
    """

    def __init__(self, client: Client, spec: ProviderSpec, grant: Grant, subject: str) -> None:
        self._client, self._spec, self._grant, self._subject = client, spec, grant, subject
        self._received: Claims | None = None

    def login(self) -> str:
        """The value of the person claim."""
        name = self._spec.person_claim
        login = claim_at(self._claims_containing(name), name)
        if not isinstance(login, str) or not login:
            raise SignInRefused(f"the identity provider sent no claim {name}", hint="check scopes in sso.yml")
        malformed = len(login) > LOGIN_MAX or not login.isprintable() or " " in login
        if malformed or fold(login).startswith(JOB_PREFIX) or (name == "email" and "@" not in login):
            raise SignInRefused(f"the claim {name} is not a valid name for a person")
        return login if name == "sub" else fold(login)

    def groups(self) -> tuple[str, ...]:
        return _groups_in(self._claims_containing(self._spec.groups_claim), self._spec.groups_claim)

    def has_groups(self) -> bool:
        """Whether the response tells the groups. An ID token does so also without the claim, if there are none."""
        with suppress(SignInRefused):
            return bool(self._grant.claims) or any(not _decode_json_groups(group) for group in self.groups())
        return False

    def groups_in_userinfo(self) -> bool:
        return claim_at(self._optional_userinfo, self._spec.groups_claim) is not None

    def current_groups(self, *, were_in_userinfo: bool) -> tuple[str, ...]:
        """Return the person's groups that userinfo does not contradict.

        A refreshed ID token may repeat the groups of the sign-in. Providers omit an empty claim, so userinfo that used
        to list groups and has no claim now lists no groups.
        """
        groups = self.groups()
        if not (self.groups_in_userinfo() or (were_in_userinfo and self._optional_userinfo)):
            return groups
        listed = _groups_in(self._optional_userinfo, self._spec.groups_claim)
        current = set(listed).union(*map(_decode_json_groups, listed))
        return tuple(group for group in groups if group in current)

    def groups_hint(self) -> str:
        """Advice for a person whose groups grant nothing."""
        path = self._spec.groups_claim
        if groups := self.groups():
            shown = ", ".join(repr(group[:100]) for group in groups[:GROUPS_SHOWN])
            more = f" and {len(groups) - GROUPS_SHOWN} more" if len(groups) > GROUPS_SHOWN else ""
            return f"ask an administrator; sso.yml grants no access to {shown}{more}"
        if claim_at(self._claims_containing(path), path) is not None:
            return f"ask an administrator; the claim {path} is empty"
        if claim_at(self._grant.claims, f"_claim_names.{path}") is not None:
            return "the account has too many groups for a token: have the provider send only this client's groups"
        return f"the identity provider sent no {path} claim: check scopes and groups_claim in sso.yml"

    def _claims_containing(self, path: str) -> Claims:
        """Return the ID token's claims if they include `path`, and otherwise userinfo.

        Raises SignInRefused for an unverified e-mail address, unless the claim is trusted.
        """
        needs_proof = path == "email" and not self._spec.trust_person_claim
        claims = self._grant.claims
        if claim_at(claims, path) is None:
            claims = self._userinfo()
        elif needs_proof and "email_verified" not in claims:
            with suppress(SignInRefused):
                claims = self._userinfo() if self._userinfo().get(path) == claims[path] else claims
        if needs_proof and path in claims and claims.get("email_verified") not in (True, "true"):
            raise SignInRefused(
                f"the e-mail address {str(claims[path])[:LOGIN_MAX]!r} is not verified",
                hint="verify it at the identity provider, or set trust_person_claim in sso.yml if users cannot edit it",
            )
        return claims

    @cached_property
    def _optional_userinfo(self) -> Claims:
        """Userinfo, or no claims if it is unavailable."""
        if self._client.has_userinfo_on_token_host():  # another host may be firewalled, and would trip the breaker
            with suppress(SignInRefused, Retryable):
                return self._userinfo()
        return {}

    def _userinfo(self) -> Claims:
        if self._received is None:
            self._received = self._client.userinfo(self._grant, self._subject)
        return self._received


def _groups_in(claims: Claims, path: str) -> tuple[str, ...]:
    """Return the groups in a claim, which is a name, a list of names, or an object keyed by name."""
    value = claim_at(claims, path)
    return tuple(value) if isinstance(value, Mapping) else claim_values(claims, path)


def _decode_json_groups(group: str) -> list[str]:
    """Return the names in a group list that was sent as JSON text, or [].

    Entra ID's first userinfo endpoint sends such text. These names only confirm groups, and never add any.
    """
    with suppress(msgspec.DecodeError):
        return msgspec.json.decode(group, type=list[str])
    return []
