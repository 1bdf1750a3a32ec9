"""Choose the mounts that a deploy copies if the service declares no paths. No I/O."""

import re
from collections.abc import Sequence

from fleetwarden.adapters.substrates.docker.actions.order import starts_first
from fleetwarden.adapters.substrates.docker.compose.compose_files import Declared
from fleetwarden.adapters.substrates.docker.data.places import Mount, within, writable_mounts
from fleetwarden.adapters.substrates.docker.workloads.container import Container
from fleetwarden.adapters.substrates.docker.workloads.replicas import Replica
from fleetwarden.domain.fleet import Service

_LOG_OR_CACHE = re.compile(r"(?i)/([\w.]*[-_.])?(logs?|caches?|tmp|temp|transcodes?)$|^/(var/)?(run|log|cache|tmp)/")
_OF_HOST = re.compile(
    r"/(etc|home|root|usr|var|var/lib|var/lib/docker(/(volumes|containers))?)?"
    r"|/(bin|boot|dev|lib|lib64|proc|run|sbin|sys|var/log|var/run)(/.*)?|/tmp(/\.X11-unix)?"
)


def snapshot_paths(service: Service, replicas: Sequence[Replica], declared: Declared | None) -> tuple[str, ...]:
    """Return the paths that a deploy would copy.

    Without declared paths, only a deploy that stops the service anyway takes a copy.
    """
    block, first = service.rollout, replicas[0]
    if block.snapshot is None or block.snapshot.paths:
        return () if block.snapshot is None else block.snapshot.paths
    is_copied = first.container.has_volume and copies_unasked(service, replicas, declared)
    return data_paths(first.settled) if is_copied else ()


def copies_unasked(service: Service, replicas: Sequence[Replica], declared: Declared | None) -> bool:
    """Whether a deploy chooses by itself what to copy: it stops the service anyway, and no setting says otherwise."""
    block, first = service.rollout, replicas[0]
    if block.snapshot is None or block.snapshot.paths or block.reversible or first.job:
        return False
    return len(replicas) == 1 and not starts_first(service, first.container, declared)


def data_paths(container: Container) -> tuple[str, ...]:
    """Return the mount points that may hold data. A mount of a part of another one's source is copied with that."""
    mounts = sorted(filter(_is_data, writable_mounts(container)), key=lambda each: (len(each.source), each.destination))
    outer = (each for at, each in enumerate(mounts) if not any(within(each.source, by.source) for by in mounts[:at]))
    return tuple(sorted(each.destination for each in outer))


def _is_data(mount: Mount) -> bool:
    is_of_host = not mount.volume and _OF_HOST.fullmatch(mount.source)
    return mount.holds_data and not (
        is_of_host or _LOG_OR_CACHE.search(mount.destination) or mount.destination == "/run"
    )
