"""`doctor` checks that the callers, teams and groups named in one place exist in the other.

A misspelt name is valid everywhere, and a rule that restricts it binds nobody.
"""

from collections.abc import Collection
from difflib import get_close_matches

from fleetwarden.app.auth.sso.config import SSO
from fleetwarden.app.diagnostics.checks import Finding
from fleetwarden.domain.oidc import JOB_PREFIX, SIGN_IN_PREFIX, SsoDocument, fold
from fleetwarden.domain.policy.rules import Rule
from fleetwarden.ports.configuration import Configuration
from fleetwarden.ports.stores import Tx

FINDINGS_MAX = 20


def examine_callers(tx: Tx, configuration: Configuration, sso: SsoDocument) -> list[Finding]:
    tokens = [token for token in tx.tokens.all() if token.revoked_at is None]
    accesses = [*sso.groups.values(), *(job.access for job in sso.jobs)]
    teams = {team for token in tokens for team in token.teams} | {team for each in accesses for team in each.teams}
    names = {name for token in tokens for name in (token.name, token.person)}
    names |= {JOB_PREFIX + job.name for job in sso.jobs} | {*sso.by_login.values(), *sso.by_subject.values()}
    found = []
    for rule in configuration.policy.caller_selections:
        if rule.caller and not any(map(rule.names, names)) and not _may_sign_in(rule, sso):
            message = f"{rule.where}: caller {rule.caller!r} matches no token, person or job"
            found.append(_warning(message, rule.caller, names, "the rule binds nobody until one has that name"))
        if rule.team and not any(map(rule.team_glob.matches, teams)):
            message = f"{rule.where}: team {rule.team!r} matches no team of a token or of {SSO}"
            found.append(_warning(message, rule.team, teams, "the rule binds nobody until someone is in that team"))
    groups = {service.group for service in configuration.last_good_fleet.services.values()}
    roles = {(SSO, role) for access in accesses for role in access.roles}
    for holder, role in sorted(roles | {(f"token {token.name}", role) for token in tokens for role in token.roles}):
        if groups and (group := role.partition(":")[2]) and group not in groups:
            message = f"{holder}: the role {role} is for a group that no service is in"
            found.append(_warning(message, group, groups, "it grants only reading until one is"))
    return found[:FINDINGS_MAX]


def _may_sign_in(rule: Rule, sso: SsoDocument) -> bool:
    """Whether a person whom only the identity provider knows could match."""
    if sso.provider is None or rule.caller.startswith(JOB_PREFIX):
        return False
    claim, person = sso.provider.person_claim, rule.caller.removeprefix(SIGN_IN_PREFIX)
    if person in (*sso.by_login.values(), *sso.by_subject.values()) or claim == "sub":
        return True
    if "@" in person:  # the credential of a linked person has that person's name
        return person == rule.caller or fold(person) not in sso.by_login
    return fold(person) == person and (claim != "email" or not rule.caller_glob.exact)  # a login is in lower case


def _warning(message: str, name: str, known: Collection[str], hint: str) -> Finding:
    close = get_close_matches(name, sorted(known), 1)
    return Finding(
        check="callers", level="warning", told=message, hint=f"did you mean {close[0]!r}?" if close else hint
    )
