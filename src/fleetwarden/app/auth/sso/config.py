"""Reads `sso.yml`. Without a valid file nobody signs in, and stored tokens work as usual."""

import re
from collections.abc import Callable, Iterator
from importlib.util import find_spec
from pathlib import Path
from typing import Any

from fleetwarden.adapters.files.documents import Document
from fleetwarden.adapters.files.reloading import ReloadingFile
from fleetwarden.app.auth.identity import Role, read_roles
from fleetwarden.app.settings import Settings
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.globs import Glob
from fleetwarden.domain.identifiers import name_problem
from fleetwarden.domain.oidc import JOB_PREFIX, Access, JobSpec, ProviderSpec, SsoDocument, fold, url_problem
from fleetwarden.domain.parsing.nodes import Findings, Node
from fleetwarden.domain.parsing.values import is_version_1, text
from fleetwarden.domain.policy.approvers import read_teams

SSO = "sso.yml"
_PROVIDER_TEXTS = ("client_id", "name", "groups_claim", "person_claim")
_PROVIDER_KEYS = ("issuer", *_PROVIDER_TEXTS, "trust_person_claim", "scopes", "parameters", "ca_file")
_JOB_KEYS = ("name", "issuer", "audience", "claims", "roles", "teams", "ca_file", "jwks_file")
_OWNER_CLAIMS = {  # issuers that sign for anyone's repository, with the claims that say whose it is
    "https://token.actions.githubusercontent.com": (
        *("repository_id", "repository_owner_id", "repository", "repository_owner", "sub"),
        *("workflow_ref", "enterprise", "enterprise_id"),
    ),
    "https://gitlab.com": ("project_id", "namespace_id", "project_path", "namespace_path", "sub"),
}
_ONE_OWNER = re.compile(r"[^*?\[]+(/.*)?")  # no wildcard before the first slash
_VARIABLE = re.compile(r"\$\{.+\}")
_FLOW_PARAMETERS = (
    *("client_id", "code_challenge", "code_challenge_method", "nonce", "redirect_uri", "request", "request_uri"),
    *("response_mode", "response_type", "scope", "state"),
)


class SsoFile(ReloadingFile[SsoDocument]):
    def __init__(self, settings: Settings, *, log_problems: bool = True) -> None:
        def parse(file: Document) -> SsoDocument:
            return _Reader(settings).read(file.tree())

        super().__init__(settings.config_dir / SSO, parse, SsoDocument(), log_problems=log_problems)


class _Reader:
    """Collects every problem. What it builds from an invalid node is discarded."""

    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        self._findings = Findings()
        self._problem = self._findings.problem

    def read(self, root: Node) -> SsoDocument:
        parts = self._read_mapping(SSO, root, ("version", "provider", "groups", "people", "jobs"), ("version",))
        if "version" in parts and not is_version_1(parts["version"]):
            self._problem(parts["version"], "version must be 1")
        provider = self._read_provider(parts["provider"]) if "provider" in parts else None
        groups = {
            name: self._read_access(f"groups.{name}", self._read_mapping(f"groups.{name}", node, ("roles", "teams")))
            for name, node in self._read_entries("groups", parts.get("groups"))
        }
        if provider is not None and not any(access.roles for access in groups.values()):
            self._problem(parts["provider"], "no group has a role, so nobody could sign in: add one under groups")
        for name in ("groups", "people"):
            if name in parts and provider is None:
                self._problem(parts[name], f"{name} needs a provider")
        by_login, by_subject = self._read_people(parts.get("people"))
        jobs = self._jobs(parts["jobs"], provider) if "jobs" in parts else ()
        if (provider is not None or jobs) and find_spec("jwt") is None:
            self._problem(root, "single sign-on needs an extra: pip install 'fleetwarden[oidc]'")
        self._findings.raise_if_any(SSO)
        return SsoDocument(provider=provider, groups=groups, by_login=by_login, by_subject=by_subject, jobs=jobs)

    def _read_provider(self, node: Node) -> ProviderSpec:
        for key, _ in node.pairs() if node.mapping else ():
            if key.value == "client_secret":
                self._problem(
                    key, "the client secret belongs in the setting FLEET_OIDC_CLIENT_SECRET, not in this file"
                )
        parts = self._read_mapping("provider", node, _PROVIDER_KEYS, ("issuer", "client_id"))
        fields: dict[str, Any] = {"client_id": "", **self._read_issuer("provider", parts)}
        fields |= {key: self._text(f"provider.{key}", parts[key]) for key in _PROVIDER_TEXTS if key in parts}
        if "scopes" in parts:
            fields["scopes"] = self._read_texts("provider.scopes", parts["scopes"])
        fields["parameters"] = {}
        for name, value in self._read_entries("provider.parameters", parts.get("parameters")):
            fields["parameters"][name] = self._text(f"provider.parameters.{name}", value)
            if name in _FLOW_PARAMETERS:
                self._problem(value, f"provider.parameters.{name} is controlled by the plane: remove it")
        spec, trust = ProviderSpec(**fields), parts.get("trust_person_claim")
        if trust is not None and not isinstance(trust.value, bool):
            self._problem(trust, "provider.trust_person_claim must be true or false")
        trusted = trust is not None and trust.value is True
        if spec.person_claim not in ("email", "sub") and not trusted:
            self._problem(
                parts["person_claim"],
                f"users who can edit {spec.person_claim} could act as another person: use email or sub, or set "
                "trust_person_claim: true if only administrators can edit it",
            )
        if self._settings.fleet_oidc_client_secret is None:
            self._problem(node, "provider needs the setting FLEET_OIDC_CLIENT_SECRET or FLEET_OIDC_CLIENT_SECRET_FILE")
        if problem := url_problem(self._settings.fleet_public_url):
            self._problem(node, f"provider needs the console's address in the setting FLEET_PUBLIC_URL: {problem}")
        return ProviderSpec(**fields, trust_person_claim=trusted)

    def _read_people(self, node: Node | None) -> tuple[dict[str, str], dict[str, str]]:
        found: dict[str, dict[str, str]] = {"login": {}, "subject": {}}
        for person, entry in self._read_entries("people", node):
            parts = self._read_mapping(f"people.{person}", entry, tuple(found))
            if entry.mapping and not entry.pairs():
                self._problem(entry, f"people.{person} needs a login or a subject")
            if person.startswith(JOB_PREFIX):
                self._problem(entry, f"people.{person}: the prefix {JOB_PREFIX} is reserved for jobs")
            for kind, values in parts.items():
                for value in self._read_texts(f"people.{person}.{kind}", values):
                    if (other := found[kind].setdefault(fold(value) if kind == "login" else value, person)) != person:
                        self._problem(values, f"people.{person}.{kind}: {value!r} already belongs to {other}")
        return found["login"], found["subject"]

    def _jobs(self, node: Node, provider: ProviderSpec | None) -> tuple[JobSpec, ...]:
        if not node.is_list:
            self._problem(node, "jobs must be a list")
            return ()
        jobs: list[JobSpec] = []
        for item in node.items():
            parts = self._read_mapping("a job", item, _JOB_KEYS, _JOB_KEYS[:5])
            if any(key not in parts for key in _JOB_KEYS[:5]):
                continue
            job = self._read_job(parts)
            if any(job.name == other.name for other in jobs):
                self._problem(parts["name"], f"the job {job.name} appears twice")
            if any(
                job.issuer == other.issuer and (job.ca_file, job.jwks_file) != (other.ca_file, other.jwks_file)
                for other in jobs
            ):
                self._problem(item, f"jobs.{job.name}: jobs of one issuer must have the same ca_file and jwks_file")
            if provider is not None and (job.issuer, job.audience) == (provider.issuer, provider.client_id):
                reason = "is the console's client_id, so a person's ID token would match: use another"
                self._problem(parts["audience"], f"jobs.{job.name}.audience {reason}")
            jobs.append(job)
        return tuple(jobs)

    def _read_job(self, parts: dict[str, Node]) -> JobSpec:
        name = self._text("jobs.name", parts["name"])
        field = f"jobs.{name}"
        if name and (problem := name_problem(name)):
            self._problem(parts["name"], f"jobs.name: {problem}")
        claims = {
            path: tuple(Glob(each, sets=False) for each in self._read_texts(f"{field}.claims.{path}", patterns))
            for path, patterns in self._read_entries(f"{field}.claims", parts["claims"])
        }
        if not any(all(each.literals for each in claims[path]) for path in claims.keys() - {"iss", "aud"}):
            reason = "would match every token of the issuer: require a claim such as sub or repository"
            self._problem(parts["claims"], f"{field}.claims {reason}")
        issuer = self._read_issuer(field, parts)
        owners = _OWNER_CLAIMS.get(issuer["issuer"], ())
        if owners and not any(
            all(_ONE_OWNER.fullmatch(each.pattern) for each in claims[path]) for path in claims.keys() & owners
        ):
            reason = f"would match anyone's repository: require one of {', '.join(owners[:4])}"
            self._problem(parts["claims"], f"{field}.claims {reason}")
        access = self._read_access(field, parts)
        if any(role.partition(":")[0] in (Role.APPROVER, Role.ADMIN) for role in access.roles):
            self._problem(parts["roles"], f"{field}.roles: a job cannot be approver or admin, since only people vote")
        audience = self._text(f"{field}.audience", parts["audience"])
        return JobSpec(name=name, audience=audience, claims=claims, access=access, **issuer)

    def _read_issuer(self, field: str, parts: dict[str, Node]) -> dict[str, str]:
        issuer = self._text(f"{field}.issuer", parts["issuer"]) if "issuer" in parts else ""
        if issuer and (problem := url_problem(issuer)):
            self._problem(parts["issuer"], f"invalid {field}.issuer: {problem}")
        fields = {"issuer": issuer}
        for key in ("ca_file", "jwks_file"):
            if key in parts:
                fields[key] = str(path := Path(self._settings.config_dir, self._text(f"{field}.{key}", parts[key])))
                if not path.is_file():
                    self._problem(parts[key], f"{field}.{key}: {path} is not a file")
        return fields

    def _read_access(self, field: str, parts: dict[str, Node]) -> Access:
        def checked(key: str, check: Callable[[tuple[str, ...]], tuple[str, ...]]) -> tuple[str, ...]:
            names = self._read_texts(f"{field}.{key}", parts[key]) if key in parts else ()
            try:
                return check(names) if names else ()
            except Misconfigured as error:
                self._problem(parts[key], f"{field}.{key}: {error}")
                return ()

        return Access(roles=checked("roles", read_roles), teams=checked("teams", read_teams))

    def _read_mapping(
        self, field: str, node: Node, known: tuple[str, ...], required: tuple[str, ...] = ()
    ) -> dict[str, Node]:
        if not node.mapping:
            self._problem(node, f"{field} must be a mapping with the keys {', '.join(known)}")
            return {}
        parts = self._findings.keys(node, known)
        if missing := [key for key in required if key not in parts]:
            self._problem(node, f"{field} needs {', '.join(missing)}")
        return parts

    def _read_entries(self, field: str, node: Node | None) -> Iterator[tuple[str, Node]]:
        """The pairs of a mapping whose keys the user chooses."""
        if node is not None and not node.mapping:
            self._problem(node, f"{field} must be a mapping")
        seen = set()
        for key, value in node.pairs() if node is not None and node.mapping else ():
            if (name := self._text(f"a key of {field}", key)) in seen:
                self._problem(key, f"{field}: {name!r} appears twice")
            seen.add(name)
            yield name, value

    def _text(self, field: str, node: Node) -> str:
        """Read a text value. Numbers and booleans are taken as written, since IDs often look like them."""
        if isinstance(node.value, int | float):
            return node.text
        if isinstance(node.value, str) and _VARIABLE.search(node.value):
            self._problem(node, f"{field}: variables are not expanded in this file: write the value itself")
        return text(self._findings, field, node, longest=500) or ""

    def _read_texts(self, field: str, node: Node) -> tuple[str, ...]:
        """Read one text value, or a list of text values."""
        if node.is_list and not node.items():
            self._problem(node, f"{field} is an empty list")
        return tuple(filter(None, (self._text(field, item) for item in (node.items() if node.is_list else (node,)))))
