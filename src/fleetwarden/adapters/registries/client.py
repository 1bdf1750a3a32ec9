"""Tags, digests and image descriptions from any registry."""

import hashlib
import time
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from datetime import datetime
from pathlib import Path
from threading import Lock

import msgspec

from fleetwarden.adapters.registries.listing import PAGES_MAX, VERSIONS_MAX, TagListing
from fleetwarden.adapters.registries.logins import Logins
from fleetwarden.adapters.registries.session import RegistrySession
from fleetwarden.domain.identifiers import Micros, instant
from fleetwarden.domain.image_versions import own_labels
from fleetwarden.domain.images import DIGEST, Reference, printable
from fleetwarden.domain.updates.model import Image
from fleetwarden.ports.updates import RegistryError

TIMEOUT_S = 15.0
LISTING_S = 120.0
PLATFORMS_MAX = 32
FIRST_YEAR = 2013
CERTIFICATES = Path("/etc/docker/certs.d")
_MANIFESTS = (
    "application/vnd.oci.image.index.v1+json, application/vnd.docker.distribution.manifest.list.v2+json, "
    "application/vnd.oci.image.manifest.v1+json, application/vnd.docker.distribution.manifest.v2+json"
)


class _Platform(msgspec.Struct):
    os: str = ""
    architecture: str = ""
    variant: str | None = None

    def __str__(self) -> str:
        return printable("/".join(filter(None, (self.os, self.architecture, self.variant))))[:40]


class _Descriptor(msgspec.Struct):
    digest: str
    platform: _Platform | None = None


class _Manifest(msgspec.Struct):
    """The manifest of one image, or an index of manifests."""

    manifests: list[_Descriptor] | None = None
    config: _Descriptor | None = None
    annotations: dict[str, str] | None = None


class _Settings(msgspec.Struct, rename="pascal"):
    labels: dict[str, str] | None = None
    env: list[str] | None = None


class _Config(_Platform):
    config: _Settings | None = None
    created: str | None = None


class _Tags(msgspec.Struct):
    tags: list[str] | None = None


class RegistryClient:
    """See `ImageRegistry`. `docker_config` is the user's config.json, and `insecure` names registries without TLS."""

    def __init__(
        self,
        docker_config: Path,
        environment: Mapping[str, str],
        *,
        insecure: Collection[str] = (),
        timeout_s: float = TIMEOUT_S,
    ) -> None:
        self._logins, self._insecure, self._timeout_s = Logins(docker_config, environment), insecure, timeout_s
        rootless = Path(environment.get("XDG_CONFIG_HOME") or Path(environment.get("HOME") or "/", ".config"))
        self._certificates = (docker_config.parent / "certs.d", CERTIFICATES, rootless / "docker/certs.d")
        self._listings: dict[str, TagListing] = {}  # the unfinished ones
        self._lock = Lock()
        self._sessions: dict[tuple[str, Path], RegistrySession] = {}

    def tags(self, repository: Reference) -> Sequence[str]:
        session, end = self._session(repository), time.monotonic() + LISTING_S
        name = repository.repository
        if (listing := self._listings.pop(name, None)) is None or listing.outdated:
            listing = TagListing()
        try:
            while listing.query:  # part of a list could hide the newest
                reply = session.request("GET", repository.path, f"tags/list?{listing.query}")
                listing.add(_decode_json(reply.body, _Tags, repository).tags or (), reply.next_query)
                if listing.too_long:
                    reason = f"more than {VERSIONS_MAX:,} version tags or {PAGES_MAX:,} pages of tags"
                    raise RegistryError(f"{name} has {reason}: use follow: digest", status=400)
                if listing.query and time.monotonic() > end:
                    raise RegistryError(
                        f"{listing.read:,} tags of {name} are listed; the next poll goes on", status=504
                    )
        except RegistryError as error:
            if error.transient:
                self._listings[name] = listing
            raise
        return listing.versions

    def digest(self, repository: Reference, tag: str) -> str:
        """Return the digest that a tag points to.

        A HEAD request does not count as a pull, so the manifest is fetched only if the registry omits the digest.
        """
        session, path = self._session(repository), f"manifests/{tag}"
        named = session.request("HEAD", repository.path, path, _MANIFESTS).headers.get("docker-content-digest", "")
        return (
            named
            if DIGEST.fullmatch(named)
            else _sha256(session.request("GET", repository.path, path, _MANIFESTS).body)
        )

    def image(self, repository: Reference, digest: str) -> Image:
        self._session(repository).require_pulls(2)  # an index, and the manifest of one platform
        manifest = self._fetch_verified(repository, "manifests", digest, _Manifest)
        labels = manifest.annotations or {}
        if manifest.manifests is None:
            config = self._config(repository, manifest)
            platforms = {str(config): digest} if config.os else {}
        else:
            runnable = (each for each in manifest.manifests if each.platform and each.platform.os != "unknown")
            listed = [(str(each.platform), each.digest) for each in runnable if DIGEST.fullmatch(each.digest)]
            platforms, config = dict(reversed(listed[:PLATFORMS_MAX])), _Config()
            try:
                if listed:
                    config = self._config(
                        repository, self._fetch_verified(repository, "manifests", listed[0][1], _Manifest)
                    )
            except RegistryError as error:  # a mirror may have only some of the platforms
                if error.transient:
                    raise
        labels = {**((config.config and config.config.labels) or {}), **labels}
        variables = (each.partition("=") for each in (config.config and config.config.env) or ())
        own = own_labels(labels, {name: value for name, _, value in variables}, repository.name)
        return Image(
            digest=digest,
            platforms=dict(sorted(platforms.items())),
            version=own.version,
            source=own.source,
            variable=own.variable,
            built_at=_parse_build_time(config.created or ""),
        )

    def close(self) -> None:
        with self._lock:
            sessions, self._sessions = self._sessions, {}
        for session in sessions.values():
            session.close()

    def _config(self, repository: Reference, manifest: _Manifest) -> _Config:
        if manifest.config is None:
            raise RegistryError(f"{repository.repository} has a manifest of an unsupported format", status=400)
        return self._fetch_verified(repository, "blobs", manifest.config.digest, _Config)

    def _fetch_verified[T](self, repository: Reference, kind: str, digest: str, model: type[T]) -> T:
        if DIGEST.fullmatch(digest):
            accept = _MANIFESTS if kind == "manifests" else "*/*"
            body = self._session(repository).request("GET", repository.path, f"{kind}/{digest}", accept).body
            if _sha256(body) == digest:
                return _decode_json(body, model, repository)
        raise RegistryError(f"{repository.repository} sent content that does not match its digest", status=400)

    def _session(self, repository: Reference) -> RegistrySession:
        registry = repository.registry
        folders = [each / registry for each in self._certificates]
        key = registry, next((each for each in folders if each.is_dir()), Path(CERTIFICATES, "-"))
        with self._lock:
            if key not in self._sessions:
                insecure = registry in self._insecure
                self._sessions[key] = RegistrySession(
                    registry, self._logins, key[1], insecure=insecure, timeout_s=self._timeout_s
                )
            return self._sessions[key]


def _decode_json[T](body: bytes, model: type[T], repository: Reference) -> T:
    try:
        return msgspec.json.decode(body, type=model)
    except (msgspec.DecodeError, RecursionError, UnicodeError) as error:
        message = f"{repository.registry} does not answer like a registry: {str(error)[:100]}"
        raise RegistryError(message, status=502) from error


def _parse_build_time(created: str) -> Micros:
    """Return an image's build time, or 0 if it is invalid or a reproducible build's fixed early date."""
    with suppress(ValueError):
        return instant(built) if (built := datetime.fromisoformat(created)).year >= FIRST_YEAR else 0
    return 0


def _sha256(body: bytes) -> str:
    return f"sha256:{hashlib.sha256(body).hexdigest()}"
