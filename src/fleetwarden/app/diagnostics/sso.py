"""`doctor` checks of single sign-on."""

from fleetwarden.app.auth.identity import Role, caller_of
from fleetwarden.app.auth.sso.config import SSO, SsoFile
from fleetwarden.app.auth.sso.people import signed_in_as
from fleetwarden.app.auth.sso.providers import Providers
from fleetwarden.app.auth.sso.sign_in import CALLBACK
from fleetwarden.app.diagnostics.checks import Finding, Level
from fleetwarden.app.settings import Settings
from fleetwarden.app.settings.validators import WEAK_TOKEN_CHARACTERS
from fleetwarden.domain.oidc import SsoDocument, fold
from fleetwarden.ports.stores import Tx
from fleetwarden.ports.system import Clock


def _finding(level: Level, message: str, hint: str = "") -> Finding:
    return Finding(check="sso", level=level, told=message, hint=hint)


def examine_file(settings: Settings) -> list[Finding]:
    """Check `sso.yml` and its settings, without contacting a provider."""
    file, secret = SsoFile(settings, log_problems=False), settings.fleet_oidc_client_secret
    hint = "correct it; until then a plane keeps the last good one, if any"
    if found := [_finding("error", str(problem), hint) for problem in file.problems]:
        return found
    config = file.current()
    if config.provider is None and secret is not None:
        found.append(_finding("warning", "FLEET_OIDC_CLIENT_SECRET has no effect", f"add a provider to {SSO}"))
    elif secret is not None and len(secret.get_secret_value()) < WEAK_TOKEN_CHARACTERS:
        message = f"FLEET_OIDC_CLIENT_SECRET has fewer than {WEAK_TOKEN_CHARACTERS} characters: it can be guessed"
        found.append(_finding("warning", message, "generate a longer one at the identity provider"))
    found += [
        _finding("warning", f"{SSO}: the group {group!r} is no pattern", "list each group by its name")
        for group in config.groups
        if "*" in group
    ]
    found += [
        _finding("warning", f"{SSO}: jobs.{job.name}.claims.{path}: {warning}")
        for job in config.jobs
        for path, patterns in job.claims.items()
        for pattern in patterns
        if (warning := pattern.warning())
    ]
    if file.exists:
        uri = f"; the redirect URI is {str(settings.fleet_public_url).rstrip('/')}{CALLBACK}" if config.provider else ""
        found.append(_finding("ok", f"{SSO} is valid{uri}"))
    return found


def examine_issuers(clock: Clock, settings: Settings) -> list[Finding]:
    """Load each issuer's discovery document and keys from this machine."""
    providers = Providers(clock, settings, SsoFile(settings, log_problems=False))
    for issuer in providers.issuers():
        issuer.maintain()
    return _check_issuers(providers)


def examine_running(tx: Tx, providers: Providers) -> list[Finding]:
    """Report a running plane's view of its issuers, and of the people who use them."""
    config = providers.file.current()
    return _check_issuers(providers) + (
        [] if config.provider is None else _check_unlinked_approvers(tx, config) + _check_refresh_tokens(tx)
    )


def _check_issuers(providers: Providers) -> list[Finding]:
    spec, found = providers.file.current().provider, []
    for issuer in providers.issuers():
        if problem := issuer.problem or issuer.transport.failure:
            found.append(_finding("error", problem, f"check the issuer in {SSO}; stored tokens work meanwhile"))
        elif issuer.rejects_client:
            message = f"the issuer {issuer.url} rejected the client's credentials"
            found.append(_finding("error", message, "check client_id and FLEET_OIDC_CLIENT_SECRET, then sign in"))
        elif spec is not None and spec.issuer == issuer.url and (unlisted := issuer.unlisted_scopes(spec.scopes)):
            message = f"the issuer {issuer.url} does not list these scopes: {', '.join(unlisted)}"
            found.append(_finding("warning", message, f"if sign-in fails with invalid_scope, remove them from {SSO}"))
        else:
            found.append(_finding("ok", f"the issuer {issuer.url} has no known problem"))
    return found


def _check_unlinked_approvers(tx: Tx, config: SsoDocument) -> list[Finding]:
    """Warn of approvers' tokens that no sign-in maps to, since their holders could vote twice."""
    linked = {fold(person) for person in (*config.by_login.values(), *config.by_subject.values(), "admin")}
    people = {
        token.person
        for token in tx.tokens.all()
        if tx.tokens.by_digest(token.secret_digest) is not None and caller_of(token).may_somewhere(Role.APPROVER)
    }
    unlinked = sorted(
        person for person in people if fold(person) not in linked and "@" not in person and not signed_in_as(tx, person)
    )
    message = f"these approvers have tokens and would be a second voter when signed in: {', '.join(unlinked[:20])}"
    return [_finding("warning", message, f"list them under people in {SSO}, or revoke the tokens")] if unlinked else []


def _check_refresh_tokens(tx: Tx) -> list[Finding]:
    if all(row.sign_in is None or row.sign_in.refresh_token for row in tx.console_sessions.active()):
        return []
    message = "the identity provider issued no refresh token, so sign-ins and their votes last under five minutes"
    hint = (
        "allow the refresh grant, and add offline_access to scopes or, for Google, access_type: offline to parameters; "
        "some providers also need prompt: consent there"
    )
    return [_finding("warning", message, hint)]
