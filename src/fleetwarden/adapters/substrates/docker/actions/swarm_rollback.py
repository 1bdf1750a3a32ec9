"""The task template that a rollback of a Swarm service writes. Only reads the engine."""

from collections.abc import Iterator, Sequence
from copy import deepcopy

from fleetwarden.adapters.substrates.docker.actions import images
from fleetwarden.adapters.substrates.docker.client.engine import Engine, Json
from fleetwarden.adapters.substrates.docker.observation.endpoint import Endpoint
from fleetwarden.adapters.substrates.docker.revisions.served_templates import ServedTemplate
from fleetwarden.adapters.substrates.docker.workloads.swarm import SwarmService, image_of
from fleetwarden.domain.actions import Revision
from fleetwarden.domain.errors import Refused
from fleetwarden.domain.images import digest_in, same_tag, unpinned
from fleetwarden.domain.records import Record

LOST = "the plane does not have the task template of that revision"
REDEPLOY = "undo the edit and run docker stack deploy"
_FILES = (("Secrets", "Secret"), ("Configs", "Config"))


class Restoration(Record):
    template: Json
    shortfall: str = ""  # how it differs from the revision, and why


def earlier_templates(endpoint: Endpoint, selector: str, service: SwarmService) -> Iterator[ServedTemplate]:
    """Yield the task templates that a rollback can choose from, in order of preference.

    First come the templates that the plane has kept, then those that Swarm still has, then the current template with
    earlier images.
    """
    yield from endpoint.templates.of(selector)
    current, previous = service.spec["TaskTemplate"], (service.body.get("PreviousSpec") or {}).get("TaskTemplate")
    recorded = endpoint.state.images(selector)
    tasks = (task["Spec"] for slot in service.slots.values() for task in slot)
    latest = list(recorded.items())[::-1]
    rebuilt = (_with_image(current, name if _is_id(image) else image) for name, image in latest)
    for source in ((current, previous), tasks, rebuilt):
        for template in filter(None, source):
            version = service.version(image := image_of(template))
            revision = Revision(version=version, definition=service.definition(template))
            yield ServedTemplate(revision, template, image if digest_in(image) else recorded.get(version, image))


def restoration(endpoint: Endpoint, selector: str, service: SwarmService, revision: Revision) -> Restoration:
    """Build the task template that restores a revision. Without a definition, only the image changes.

    Raises Refused if nothing of the revision can be restored.
    """
    engine, current = endpoint.engine, service.spec["TaskTemplate"]
    known = earlier_templates(endpoint, selector, service) if revision.definition else ()
    earlier = next((each for each in known if each.revision.definition.startswith(revision.definition)), None)
    if earlier is None:
        image = _image_reference(
            engine, service, revision.version, images.recorded(endpoint, selector, revision.version)
        )
        template, cause, instead = current, LOST if revision.definition else "", "only its image is restored"
    else:
        image = _image_reference(engine, service, image_of(earlier.template), earlier.image)
        image = revision.version if digest_in(revision.version) and not digest_in(image) else image
        template, cause, instead = _with_existing_references(engine, earlier.template, current)
    template = _with_image(template, image) | {"ForceUpdate": current.get("ForceUpdate", 0)}
    if cause and service.definition(template) == service.template:
        raise Refused(f"{cause}; {REDEPLOY}", code="configuration_changed")
    return Restoration(template=template, shortfall=cause and f"{cause}, so {instead}")


def _is_id(image: str) -> bool:
    return image.startswith("sha256:")


def _with_image(template: Json, image: str) -> Json:
    return template | {"ContainerSpec": template.get("ContainerSpec", {}) | {"Image": image}}


def _image_reference(engine: Engine, service: SwarmService, written: str, image: str) -> str:
    """Return the reference that makes Swarm run exactly this image.

    Swarm pulls a tag again for each task, so an image from a registry gets its digest. A local build keeps its tag,
    which other nodes may have too, but its id replaces a tag that has moved.
    """
    if not _is_id(image):
        return image
    if not (body := engine.find(f"/images/{image}/json")):
        raise images.removed(image, written)
    published = images.proves_pull(engine, body) or (digest_in(service.image) and same_tag(service.image, written))
    if published and (digests := images.registry_digests(body, written)):
        return f"{unpinned(written)}@{digests[0]}"
    return written if images.local_id(engine, written) == image else image


def _with_existing_references(engine: Engine, earlier: Json, current: Json) -> tuple[Json, str, str]:
    """Return the earlier template without references to removed secrets, configs or networks.

    Swarm would reject such references. Also return messages that say what was removed, and the effect.
    """
    template, removed, complete = deepcopy(earlier), [], True
    for key, kind in _FILES:
        in_use = current["ContainerSpec"].get(key) or ()
        for reference in template["ContainerSpec"].get(key) or ():
            wanted = reference[f"{kind}ID"]
            if all(each[f"{kind}ID"] != wanted for each in in_use) and not engine.exists(f"/{key.lower()}/{wanted}"):
                removed.append(f"the {kind.lower()} {reference[f'{kind}Name']}")
                successor = _successor(reference, in_use, kind)
                complete &= bool(successor)
                reference.update(successor)
    attached = {each["Target"] for each in current.get("Networks") or ()}
    networks = {each["Target"] for each in template.get("Networks") or ()} - attached
    if not all(engine.exists(f"/networks/{each}") for each in networks):
        removed.append("a network")
        template["Networks"] = current.get("Networks") or []
    if not removed:
        return template, "", ""
    cause = f"{' and '.join(removed[:5])} of that revision {'were' if removed[1:] else 'was'} removed"
    if not complete:  # its other fields may name the missing file
        return current, cause, "its image runs with the current secrets, configs and other settings"
    return template, cause, f"it runs with the current {'ones' if removed[1:] else 'one'}"


def _successor(reference: Json, in_use: Sequence[Json], kind: str) -> Json:
    """Return the id and name of the secret or config that now has the reference's path, or else its name."""
    path = (reference.get("File") or {}).get("Name")
    same_path = [each for each in in_use if (each.get("File") or {}).get("Name") == path]
    same_name = [each for each in in_use if each[f"{kind}Name"] == reference[f"{kind}Name"]]
    return {key: each[key] for each in (same_path or same_name)[:1] for key in (f"{kind}ID", f"{kind}Name")}
