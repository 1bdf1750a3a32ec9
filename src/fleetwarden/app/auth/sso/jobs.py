"""Authenticates a CI job by the OIDC token that its platform issued."""

import structlog

from fleetwarden.app.auth.identity import Caller, Unauthenticated
from fleetwarden.app.auth.sso.providers import Providers
from fleetwarden.domain.oidc import JOB_PREFIX, InvalidToken, claim_values
lazy from fleetwarden.adapters.oidc.issuer import claimed_issuer

log = structlog.get_logger(__name__)
CLAIM_MAX = 300
RUN_CLAIMS = {  # each with its names in the tokens of GitHub, GitLab and Kubernetes
    "subject": ("sub",),
    "id": ("run_id", "pipeline_id", "kubernetes.io.pod.name"),
    "commit": ("sha",),
    "actor": ("actor", "user_login"),
}


def authenticate_job(providers: Providers, token: str) -> Caller:
    """Return the first job that matches. Only configured issuers are contacted. Raises Unauthenticated or Retryable."""
    issuer = claimed_issuer(token)
    jobs = [job for job in providers.file.current().jobs if job.issuer == issuer]
    try:
        if not jobs:
            raise InvalidToken(f"wrong issuer {issuer[:200]!r}")
        claims = providers.issuer_of(jobs[0]).verify(token, [job.audience for job in jobs])
        job = min(jobs, key=lambda job: len(job.mismatches(claims)))
        if differing := job.mismatches(claims):
            subject = str(claims["sub"])[:200]
            log.warning("a job's token matches no job", sub=subject, nearest=job.name, differs_in=differing)
            raise InvalidToken(f"the claims of {subject!r} match no job; the plane's log names the nearest")
    except InvalidToken as error:
        raise Unauthenticated(error.message, hint="use a current token that matches a job in sso.yml") from None
    name = JOB_PREFIX + job.name
    found = {
        key: [value for path in paths for value in claim_values(claims, path)] for key, paths in RUN_CLAIMS.items()
    }
    run = {key: values[0][:CLAIM_MAX] for key, values in found.items() if values and values[0].isprintable()}
    return Caller(person=name, token=name, roles=job.access.roles, teams=job.access.teams, run=run)
