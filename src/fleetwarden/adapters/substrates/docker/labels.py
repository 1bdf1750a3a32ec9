"""The labels and name suffixes that the substrate reads and writes."""

import math
from collections.abc import Collection, Mapping

from fleetwarden.adapters.substrates.docker.spec import DockerSpec
from fleetwarden.domain.parsing.spellings import as_boolean, as_seconds, unquoted
from fleetwarden.domain.registry import labels as common
from fleetwarden.domain.secrets.redaction import OUTPUT_LABEL

COMPOSE = "com.docker.compose."
NUMBER = f"{COMPOSE}container-number"
CONFIG_HASH = f"{COMPOSE}config-hash"
SWARM_SERVICE = "com.docker.swarm.service.name"
STACK = "com.docker.stack.namespace"
AUTOHEAL_TIMEOUT = "autoheal.stop.timeout"
PRE_UPDATE = "com.centurylinklabs.watchtower.lifecycle.pre-update"

PROTECTED = common.PROTECTED  # set by users
HEAL = "fleetwarden.heal"  # set by users
JOB = "fleetwarden.job"  # set by users, and to false by a deploy that replaces a running container
COMPLETED = "service_completed_successfully"  # the condition of a dependency that is a job
ACTION = "fleetwarden.action"  # the key of the action that created a container or last wrote a Swarm service
AWAITED_BY = "fleetwarden.awaited-by"  # the key of the deploy of another service that has created it as its job
VERSIONS = "fleetwarden.versions"  # JSON: for an image id or digest, the reference that it was deployed as
NETWORKS = "fleetwarden.networks"  # JSON: the networks to connect before a container's first start
ALIASES = "fleetwarden.aliases"  # JSON: the networks to connect again, with their aliases, once it is healthy
ADDRESSES = "fleetwarden.addresses"  # JSON: by network, the IP address of the container that this one replaces
REPLACES = "fleetwarden.replaces"  # the id of the container that this one replaces
FORMER_IDS = "fleetwarden.former-ids"  # the short ids of the containers that this one has replaced, newest first
RESTORED_HASH = "fleetwarden.config-hash"  # Compose's hash, on a container that Compose must not take as up to date
SOURCE = "fleetwarden.source"  # the id of the container that this one was cloned from
HELPER = "fleetwarden.helper"  # on the plane's helper containers and their image
PROBED = "fleetwarden.probed"  # on a port probe: the id of the container that it has joined
STANDBY = "fleetwarden.standby"  # on a helper that begins its task only at a signal
STOPPED = "fleetwarden.stopped"  # on a Swarm service that the plane emptied: its count before a stop, 0 after a scale

RESERVED = frozenset(
    (
        PROTECTED,
        HEAL,
        JOB,
        OUTPUT_LABEL,
        ACTION,
        AWAITED_BY,
        VERSIONS,
        NETWORKS,
        ALIASES,
        ADDRESSES,
        REPLACES,
        FORMER_IDS,
        RESTORED_HASH,
        SOURCE,
        STOPPED,
        HELPER,
        PROBED,
    )
)  # any other label with their prefix is a setting

NEW, OLD = "_fleetwarden-new", "_fleetwarden-old"  # name suffixes during a replacement


def replica_name(name: str) -> str:
    """Return a container's name without the suffix that it has during a replacement."""
    return name.removeprefix("/").removesuffix(NEW).removesuffix(OLD)


def is_on_trial(name: str, labels: Mapping[str, str]) -> bool:
    """Whether it runs the job of a deploy, and has not taken the place of the job's own container."""
    return name.endswith(NEW) and AWAITED_BY in labels and labels[AWAITED_BY] == labels.get(ACTION)


def declared_job(labels: Mapping[str, str]) -> bool | None:
    """Whether the labels declare a job or a server, or None if they do not say."""
    return as_boolean(labels.get(JOB))


def is_server(labels: Mapping[str, str]) -> bool:
    return declared_job(labels) is False or as_boolean(labels.get(HEAL)) is True


def repair_timeout_s(labels: Mapping[str, str]) -> int | None:
    """Autoheal's stop timeout, where -1 is no limit. None if the label is missing or invalid."""
    text = unquoted(labels.get(AUTOHEAL_TIMEOUT, ""))
    seconds = -1 if text == "-1" else as_seconds(text)
    return None if seconds is None else math.ceil(seconds)


def config_hash(labels: Mapping[str, str]) -> str:
    """Return the hash that identifies the Compose service definition a container was created from."""
    return labels.get(CONFIG_HASH) or labels.get(RESTORED_HASH, "")


def dependencies(labels: Mapping[str, str]) -> dict[DockerSpec, str]:
    """The Compose services that a container depends on, with their conditions.  Older Compose records none."""
    project = labels.get(f"{COMPOSE}project", "")
    entries = (entry.split(":") for entry in labels.get(f"{COMPOSE}depends_on", "").split(",") if entry)
    return {DockerSpec(project=project, service=service): "".join(rest[:1]) for service, *rest in entries}


def restarts_after(labels: Mapping[str, str]) -> list[DockerSpec]:
    """The dependencies of a container that have `restart: true`."""
    entries = labels.get(f"{COMPOSE}depends_on", "").split(",")
    services = (entry.partition(":")[0] for entry in entries if entry.endswith(":true"))
    return [DockerSpec(project=labels.get(f"{COMPOSE}project", ""), service=service) for service in services]


def specs_of(name: str, labels: Mapping[str, str]) -> list[DockerSpec]:
    """Return the specs that select a container: by its name, then by its service if it has one.

    `compose run` containers are not replicas. Nor is a container that only inherits the project and service labels from
    an image that Compose built: it lacks the `oneoff` label.
    """
    if SWARM_SERVICE in labels:
        return [DockerSpec(swarm=labels[SWARM_SERVICE])]
    specs = [DockerSpec(container=replica_name(name))]
    if labels.get(f"{COMPOSE}oneoff") == "False":
        project, service = labels.get(f"{COMPOSE}project", ""), labels.get(f"{COMPOSE}service", "")
        specs.append(DockerSpec(project=project, service=service))
    return specs


def is_selected(name: str, labels: Mapping[str, str], selectors: Collection[str]) -> bool:
    return any(each.selector in selectors for each in specs_of(name, labels))
