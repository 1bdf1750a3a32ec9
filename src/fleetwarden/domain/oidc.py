"""The model of `sso.yml`, and the lookup and matching of OpenID Connect claims."""

import re
from collections.abc import Mapping
from typing import Any

from fleetwarden.domain.errors import Refused, Retryable
from fleetwarden.domain.globs import Glob
from fleetwarden.domain.records import Record

type Claims = Mapping[str, Any]
JOB_PREFIX, SIGN_IN_PREFIX = "ci:", "sso:"  # of callers' names; a stored token's name has no colon
_URL = re.compile(r"https?://(\[[0-9a-f:]+\]|[A-Za-z0-9._-]+)(:[0-9]{1,5})?([/?][!-\"$-~]*)?")
_LOOPBACK = re.compile(r"localhost|\[::1\]|127(\.[0-9]{1,3}){3}")


class SignInRefused(Refused):
    code = "sign_in_refused"


class InvalidToken(SignInRefused):
    def __init__(self, reason: str) -> None:
        super().__init__(f"invalid OIDC token: {reason}")


class ProviderUnavailable(Retryable):
    code = "provider_unavailable"


class Access(Record):
    """The access granted to a group or a job."""

    roles: tuple[str, ...] = ()
    teams: tuple[str, ...] = ()


class ProviderSpec(Record):
    """The provider that people sign in with. `parameters` are added to the authorization request."""

    issuer: str
    client_id: str
    name: str = "single sign-on"
    scopes: tuple[str, ...] = ("email",)
    groups_claim: str = "groups"
    person_claim: str = "email"
    trust_person_claim: bool = False
    parameters: Mapping[str, str] = {}
    ca_file: str = ""


class JobSpec(Record):
    """A CI identity. Each of `claims` must match one of its patterns."""

    name: str
    issuer: str
    audience: str
    claims: Mapping[str, tuple[Glob, ...]]
    access: Access
    ca_file: str = ""
    jwks_file: str = ""  # the issuer's keys, in place of discovery

    def mismatches(self, claims: Claims) -> list[str]:
        """The claims that keep a verified token of this issuer from belonging to this job."""
        return ["aud"] * (self.audience not in claim_values(claims, "aud")) + [
            path
            for path, patterns in self.claims.items()
            if not any(pattern.matches(value) for pattern in patterns for value in claim_values(claims, path))
        ]


class SsoDocument(Record):
    """The parsed contents of `sso.yml`.

    `by_login` maps a folded value of the person claim to a person, and `by_subject` maps a `sub`.
    """

    provider: ProviderSpec | None = None
    groups: Mapping[str, Access] = {}
    by_login: Mapping[str, str] = {}
    by_subject: Mapping[str, str] = {}
    jobs: tuple[JobSpec, ...] = ()

    def aliases_of(self, person: str, name: str) -> tuple[str, ...]:
        """The person's other names: the linked logins, and the name that they authenticated under."""
        logins = (login for login, linked in self.by_login.items() if fold(linked) == fold(person))
        return tuple(each for each in dict.fromkeys((name, *logins)) if each != person)

    def access_of(self, groups: tuple[str, ...]) -> Access:
        """The union of what these groups are granted."""
        mapped = [self.groups[group] for group in groups if group in self.groups]
        return Access(
            roles=tuple(dict.fromkeys(role for access in mapped for role in access.roles)),
            teams=tuple(dict.fromkeys(team for access in mapped for team in access.teams)),
        )


def claim_at(claims: Claims, path: str) -> Any:
    """The claim at a dotted path, or None. A claim's own name may contain dots, as `kubernetes.io` does."""
    if path in claims:
        return claims[path]
    for dot in re.finditer(r"\.", path):
        inner = claims.get(path[: dot.start()])
        if isinstance(inner, Mapping) and (found := claim_at(inner, path[dot.end() :])) is not None:
            return found
    return None


def claim_values(claims: Claims, path: str) -> tuple[str, ...]:
    """A scalar or list claim as text. Booleans read `true` and `false`."""
    value = claim_at(claims, path)
    items = value if isinstance(value, list) else [value]
    return tuple(item if isinstance(item, str) else str(item).lower() for item in items if isinstance(item, str | int))


def fold(name: str) -> str:
    """Lower the case of ASCII letters only. Unicode folding would merge different people's addresses."""
    return re.sub(r"[A-Z]", lambda letter: letter[0].lower(), name)


def is_loopback(url: str) -> bool:
    found = _URL.fullmatch(url)
    return found is not None and _LOOPBACK.fullmatch(found[1]) is not None


def url_problem(url: object, *, plain_loopback: bool = True) -> str | None:
    """Why credentials may not be sent to this URL, or None."""
    if not isinstance(url, str) or not _URL.fullmatch(url):
        return "expected an https:// URL without credentials or a fragment"
    if url.startswith("http:") and not (plain_loopback and is_loopback(url)):
        return "expected https://; plain HTTP is accepted only on loopback"
    return None
