"""Single sign-on as a plane uses it. Provider calls that no request waits for run on a thread of their own."""

import threading
from collections.abc import Callable

import structlog
from msgspec.structs import replace

from fleetwarden.app.auth import identity
from fleetwarden.app.auth.identity import Caller, Unauthenticated
from fleetwarden.app.auth.sso.config import SsoFile
from fleetwarden.app.auth.sso.jobs import authenticate_job
from fleetwarden.app.auth.sso.membership import Membership
from fleetwarden.app.auth.sso.people import linked_person
from fleetwarden.app.auth.sso.providers import Providers
from fleetwarden.app.auth.sso.sign_in import SignInFlow
from fleetwarden.app.settings import Settings
from fleetwarden.domain.errors import FleetError
from fleetwarden.domain.oidc import SIGN_IN_PREFIX
from fleetwarden.ports.stores import Store
from fleetwarden.ports.system import Clock

log = structlog.get_logger(__name__)
CLOSE_WAIT_S = 5.0


class SingleSignOn:
    """A plane's single sign-on. With `inline`, background work runs on the caller's thread."""

    def __init__(self, clock: Clock, store: Store, settings: Settings, *, inline: bool) -> None:
        self.providers = Providers(clock, settings, SsoFile(settings))
        self.flow = SignInFlow(store, self.providers, str(settings.fleet_public_url or ""))
        self.membership = Membership(clock, store, self.providers)
        self._store = store
        self._inline = inline
        self._threads: dict[object, threading.Thread] = {}
        self._had_provider = bool(self.provider_name)

    @property
    def provider_name(self) -> str:
        """The label of the sign-in button, or "" if people cannot sign in."""
        spec = self.providers.file.current().provider
        return "" if spec is None else spec.name

    def authenticate(self, secret: str) -> Caller:
        """The caller behind a stored token or a job's token. Raises Unauthenticated or Retryable."""
        try:
            return self._linked(identity.authenticate(self._store, secret))
        except Unauthenticated:
            if secret.count(".") != 2 or not self.providers.file.current().jobs:
                raise
        return authenticate_job(self.providers, secret)

    def recognise(self, credential: str) -> Caller:
        """The caller behind a session's token digest or sign-in key. Raises Unauthenticated or Retryable."""
        if credential.startswith(SIGN_IN_PREFIX):
            return self.membership.caller(credential)
        return self._linked(identity.authenticate_digest(self._store, credential))

    def person_named(self, name: str) -> str:
        """The person that `people` links this name to, or else the name."""
        config = self.providers.file.current()
        if not (config.by_login or config.by_subject):
            return name
        return self._store.read(lambda tx: linked_person(tx, config, name))

    def _linked(self, caller: Caller) -> Caller:
        person = self.person_named(caller.person)
        return replace(caller, person=person, aliases=self.providers.file.current().aliases_of(person, caller.person))

    def sign_out(self, credential: str) -> None:
        if credential.startswith(SIGN_IN_PREFIX):
            self.membership.sign_out(credential)

    def resume(self) -> None:
        """Recheck voters before a starting plane can execute what they granted."""
        self.membership.recheck_voters()
        self.membership.withdraw_unconfirmed_votes()

    def maintain(self) -> None:
        """Start the key reloads and rechecks that are due, and withdraw unconfirmed votes. It waits for no provider."""
        tasks: dict[object, Callable[[], None]] = {issuer: issuer.maintain for issuer in self.providers.issuers()}
        if self.provider_name:
            tasks["voters"] = self._recheck_voters
        for name, task in tasks.items():
            if self._inline:
                task()
            elif name not in self._threads or not self._threads[name].is_alive():
                thread = threading.Thread(target=task, name="sso", daemon=True)
                thread.start()
                self._threads[name] = thread
        if "voters" in tasks or self._had_provider:  # once more after the provider is removed
            self.membership.withdraw_unconfirmed_votes()
        self._had_provider = "voters" in tasks

    def warnings(self) -> list[str]:
        """Problems of the file and of the issuers, for `status`."""
        file = self.providers.file
        found = [f"{file.name} is rejected ({file.stays}): {problem}" for problem in file.problems[:1]]
        return found + [f"single sign-on: {issuer.problem}" for issuer in self.providers.issuers() if issuer.problem]

    def close(self) -> None:
        """Let a recheck store its rotated refresh token."""
        if (thread := self._threads.get("voters")) is not None:
            thread.join(CLOSE_WAIT_S)

    def _recheck_voters(self) -> None:
        try:
            self.membership.recheck_voters()
        except FleetError as error:
            log.warning("voters cannot be rechecked", reason=error.message)
