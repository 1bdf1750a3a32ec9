"""Maps an account at the provider to one person, which is the name in the ledger and on votes.

The first sign-in binds the account's `sub` to its login (by default a verified e-mail address), in both directions. An
account that changes its address therefore stays the same voter, and one that takes over an address is refused.
"""

from fleetwarden.domain.identifiers import digest
from fleetwarden.domain.oidc import ProviderSpec, SignInRefused, SsoDocument, fold
from fleetwarden.ports.stores import Tx


def bind(tx: Tx, config: SsoDocument, spec: ProviderSpec, subject: str, login: str) -> str:
    """Return the login that the account first signed in with. Raises SignInRefused if another account has it."""
    account = f"sso.account.{digest([spec.issuer, spec.person_claim, subject])}"
    if (first := tx.facts.get(account)) is not None:
        return str(first)
    owner = tx.facts.get(_login_fact(login))
    if owner is not None and owner["issuer"] == spec.issuer and owner["subject"] != subject:
        if subject in config.by_subject:
            return subject  # never the other account's login, even if the entry is removed later
        raise SignInRefused(
            f"{login} belongs to another account at the identity provider",
            hint=f"an administrator can list this account under people in sso.yml, with the subject {subject[:255]!r}",
        )
    tx.facts.put(account, login)
    tx.facts.put(_login_fact(login), {"issuer": spec.issuer, "subject": subject, "login": login})
    return login


def person_of(tx: Tx, config: SsoDocument, subject: str, login: str) -> str:
    """Return the person for a provider account: its entry under `people`, or else its login.

    If tokens spell the name in another case, their spelling is used.
    """
    name = config.by_subject.get(subject) or config.by_login.get(fold(login)) or login
    if name == subject:  # subjects are case-sensitive
        return name
    return next((token.person for token in tx.tokens.all() if fold(token.person) == fold(name)), name)


def linked_person(tx: Tx, config: SsoDocument, name: str) -> str:
    """Return the person behind a token's name.

    If the name is a login that `people` links, that entry is the person, as for a sign-in.
    """
    owner = tx.facts.get(_login_fact(name))
    subject = "" if owner is None else str(owner["subject"])
    is_linked = subject in config.by_subject or fold(name) in config.by_login
    return person_of(tx, config, subject, name) if is_linked else name


def signed_in_as(tx: Tx, person: str) -> str | None:
    """The spelling under which this person has signed in, if they have."""
    owner = tx.facts.get(_login_fact(person.strip()))
    return None if owner is None else str(owner["login"])


def _login_fact(login: str) -> str:
    return f"sso.login.{digest(fold(login))}"
