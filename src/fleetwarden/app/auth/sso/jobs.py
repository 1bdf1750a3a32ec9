"""Authenticates a CI job by the OIDC token that its platform issued."""

from __future__ import annotations

from fleetwarden.app.auth.identity import Caller, Unauthenticated
from fleetwarden.app.auth.sso.providers import Providers
from fleetwarden.domain.oidc import JOB_PREFIX, InvalidToken

__all__ = ["authenticate_job"]


def authenticate_job(providers: Providers, token: str) -> Caller:
    """Return the first job that matches. Only configured issuers are contacted. Raises Unauthenticated or Retryable."""
    from fleetwarden.adapters.oidc.issuer import claimed_issuer

    issuer = claimed_issuer(token)
    jobs = [job for job in providers.file.current().jobs if job.issuer == issuer]
    try:
        if not jobs:
            raise InvalidToken("wrong issuer")
        claims = providers.issuer(issuer, jobs[0].ca_file).verify(token, [job.audience for job in jobs])
        if (job := next((job for job in jobs if job.matches(claims)), None)) is None:
            raise InvalidToken(f"the claims of {str(claims['sub'])[:200]!r} match no job")
    except InvalidToken as error:
        raise Unauthenticated(error.message, hint="send a fresh token that matches a job in sso.yml") from None
    name = JOB_PREFIX + job.name
    return Caller(person=name, token=name, roles=job.access.roles, teams=job.access.teams)
