"""A person's sign-in: the redirect to the provider, and the callback that records who returned.

An attempt is kept in an encrypted cookie, not in the store. Anonymous requests therefore write nothing, and any plane
can serve the callback.
"""

import hmac
import secrets
from collections.abc import Mapping

import msgspec

from fleetwarden.app.auth import sessions
from fleetwarden.app.auth.identity import Caller, Role
from fleetwarden.app.auth.sso import people
from fleetwarden.app.auth.sso.claims import GrantClaims
from fleetwarden.app.auth.sso.membership import REFRESH_TOKEN
from fleetwarden.app.auth.sso.providers import Providers
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.oidc import SIGN_IN_PREFIX, SignInRefused
from fleetwarden.domain.records import Record
from fleetwarden.ports.console import ConsoleSession, SignIn
from fleetwarden.ports.stores import Store, Tx

CALLBACK = "/sso/callback"
ATTEMPT_S = 900
WITHOUT_REFRESH_S = 3600  # such a sign-in is useless after five minutes, and must not crowd out other sessions
BACK_MAX = 1500  # a cookie holds 4,096 bytes
_ATTEMPT = "attempt"


class Attempt(Record):
    """A sign-in in progress. `back` is the page to return to."""

    state: str
    nonce: str
    verifier: str
    back: str
    ends_at: Micros


class SignInFlow:
    """The authorisation code flow of a sign-in. Each method may raise SignInRefused or Retryable."""

    def __init__(self, store: Store, providers: Providers, public_url: str) -> None:
        self._store = store
        self._providers = providers
        self._redirect_uri = public_url.rstrip("/") + CALLBACK

    def begin(self, back: str, *, other_account: bool = False) -> tuple[str, str, str]:
        """Return the provider's URL, the state, and the value of the attempt's cookie."""
        spec = self._providers.spec()
        state, nonce, verifier = (secrets.token_urlsafe(32) for _ in range(3))
        url = self._providers.client(spec).authorization_url(
            self._redirect_uri, state=state, nonce=nonce, verifier=verifier, other_account=other_account
        )
        ends_at = self._store.read(lambda tx: tx.now()) + ATTEMPT_S * SECOND
        back = back if len(back) <= BACK_MAX and back.isascii() else "/"
        attempt = Attempt(state=state, nonce=nonce, verifier=verifier, back=back, ends_at=ends_at)
        return url, state, self._providers.encrypt(spec, _ATTEMPT, msgspec.json.encode(attempt))

    def resume(self, cookie: str, state: str) -> Attempt:
        """Return the sign-in attempt in the browser's cookie. Raises SignInRefused unless `state` matches."""
        plain = self._providers.decrypt(self._providers.spec(), _ATTEMPT, cookie)
        attempt = None if plain is None else msgspec.json.decode(plain, type=Attempt)
        if attempt is None or not hmac.compare_digest(attempt.state.encode(), state.encode()):
            raise SignInRefused("wrong state: this sign-in was not started in this browser, or has expired")
        return attempt

    def finish(self, attempt: Attempt, response: Mapping[str, str]) -> tuple[str, int]:
        """Record the sign-in. Return its key and its lifetime in seconds, for a session to refer to."""
        spec, config, started = self._providers.spec(), self._providers.file.current(), self._store.read(_now)
        if attempt.ends_at <= started:
            raise SignInRefused(f"the sign-in took more than {ATTEMPT_S // 60} minutes")
        client = self._providers.client(spec)
        grant = client.redeem(response, self._redirect_uri, nonce=attempt.nonce, verifier=attempt.verifier)
        subject = str(grant.claims["sub"])
        claims = GrantClaims(client, spec, grant, subject)
        login, groups = claims.login(), claims.groups()
        access = config.access_of(groups)
        if not Caller(person=login, token="", roles=access.roles).may(Role.VIEWER):
            raise SignInRefused(f"{login} is in no group that has access to the console", hint=claims.groups_hint())
        key, refresh = SIGN_IN_PREFIX + secrets.token_hex(16), grant.refresh_token.encode()
        lifetime_s = sessions.LIFETIME_S if refresh else WITHOUT_REFRESH_S
        groups_in_userinfo = bool(refresh) and claims.groups_in_userinfo()

        def write(tx: Tx) -> None:
            tx.lock_admission(exclusive=True)
            sign_in = SignIn(
                issuer=spec.issuer,
                client_id=spec.client_id,
                subject=subject,
                login=people.bind(tx, config, spec, subject, login),
                groups=tuple(group for group in groups if group in config.groups),
                confirmed_at=started,
                refresh_token=self._providers.encrypt(spec, REFRESH_TOKEN, refresh) if refresh else "",
                groups_in_userinfo=groups_in_userinfo,
            )
            row = ConsoleSession(digest=key, token_digest="", ends_at=tx.now() + lifetime_s * SECOND, sign_in=sign_in)
            tx.console_sessions.add(row, keep=sessions.SESSIONS_MAX)
            person = people.person_of(tx, config, subject, sign_in.login)
            tx.journal.write(
                topic="token",
                actor=person,
                subject=SIGN_IN_PREFIX + person,
                summary=f"{person} signed in ({', '.join(access.roles)})",
                detail={"issuer": spec.issuer, "sub": subject, "groups": list(sign_in.groups)},
            )

        self._store.transact("sign_in", write)
        return key, lifetime_s


def _now(tx: Tx) -> Micros:
    return tx.now()
