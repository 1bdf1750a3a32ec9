"""What simulated Compose and Swarm share: a registry, an image store, and the routing of the engine's HTTP API."""

import hashlib
import re
from datetime import UTC, datetime
from itertools import count

from fleetwarden.adapters.substrates.docker.client.engine import EngineError
from fleetwarden.domain.updates.model import Image
from fleetwarden.ports.updates import RegistryError
from tests.histories.guarantees.world import Build

PROBE_S, RETRIES = 10, 3
HOST = "localhost:5000"


def sha(*parts):
    return hashlib.sha256(repr(parts).encode()).hexdigest()


def by_host_clock(at):
    """The world replaces this by its own clock."""
    return at


def timestamp(at):
    return datetime.fromtimestamp(by_host_clock(at), UTC).isoformat() if at else "0001-01-01T00:00:00Z"


def refusal(status, text):
    error = EngineError(text)
    error.status = status
    return error


def _repository_of(shape):
    return shape.name if shape.own_image else shape.image_of or shape.name


def reference_of(shape, build):
    if shape.own_tag:
        return f"{HOST}/{shape.image_of}:{shape.own_tag}"
    return f"{HOST}/{_repository_of(shape)}:{'latest' if shape.released_by == 'follow' else build.tag}"


def health_check(shape):
    seconds = {"Interval": PROBE_S, "Timeout": 5, "StartPeriod": shape.start_period_s}
    check = {"Test": ["CMD", "check"], "Retries": RETRIES} | {key: value * 10**9 for key, value in seconds.items()}
    return check if shape.probed_by == "platform" else None


class Health:
    """The engine's health check of one run."""

    def __init__(self, process, log=()):
        self.process, self.status, self.streak, self.log = process, "starting", 0, list(log)
        self.due = process.started_at + PROBE_S

    def probe(self, now):
        """Returns whether the status has changed."""
        if now < self.due:
            return False
        before, passed, self.due = self.status, self.process.responds, now + PROBE_S
        self.log = [*self.log[-4:], (now, passed)]
        if passed:
            self.status, self.streak = "healthy", 0
        elif before != "starting" or now - self.process.started_at > self.process.application.shape.start_period_s:
            self.streak += 1
            self.status = "unhealthy" if self.streak >= RETRIES else before
        return self.status != before


class Registry:
    """Also the plane's client. An image's id is its digest."""

    def __init__(self):
        self.digests, self.images, self.available = {}, {}, True

    def push(self, shape, build):
        self.digests[reference_of(shape, build)] = digest = f"sha256:{sha(_repository_of(shape), build)}"
        self.images[digest] = _repository_of(shape), build

    def resolve(self, reference):
        if not self.available:
            raise refusal(500, "the registry refused the connection")
        return reference.partition("@")[2] or self.digests[reference]

    def tags(self, repository, *_):
        return [each.rpartition(":")[2] for each in self.digests if each.startswith(f"{repository.name}:")]

    def digest(self, repository, tag):
        if not self.available:
            raise RegistryError("the registry refused the connection")
        return tag if tag in self.images else self.digests[f"{repository.name}:{tag}"]

    def image(self, _repository, digest):
        label = f"{self.images[digest][1].number}.0" if digest in self.images else ""
        return Image(digest=digest, platforms={"linux/amd64": digest}, version=label)

    def close(self):
        pass


class Engine:
    """A request goes to the method named after its verb, collection and last segment, such as `post_images_tag`."""

    def __init__(self, now, applications, registry):
        self.now, self.applications, self.registry = now, applications, registry
        self.images, self.tags, self.events, self.reachable = set(), {}, [], True
        self.powered, self.loses_power_at_stop = True, False
        self.listening = True  # for new connections
        self.has_layers = True  # else its registry serves only manifests
        self.serial, self.declared = count(1), dict.fromkeys(applications, Build())

    def request(self, method, path, body, query):
        if not (self.reachable and self.powered):
            raise refusal(None, "cannot reach Docker: connection refused")
        verbs = "json|exec|archive|changes|logs|create|start|stop|restart|unpause|rename|update|tag|connect|disconnect"
        collection, name, verb = re.fullmatch(rf"/(\w+)(?:/(.+?))??(?:/({verbs}))?", path).groups()
        handler = getattr(self, "_".join(filter(None, (method.lower(), collection, verb))))
        return handler(name, body, query)

    def emit(self, kind, action, actor, attributes):
        at = round(self.now() * 1e6) * 1000
        self.events.append(
            {"Type": kind, "Action": action, "Actor": {"ID": actor, "Attributes": attributes}, "timeNano": at}
        )

    @property
    def can_pull(self):
        return self.registry.available and self.has_layers

    def pull(self, reference):
        self.images.add(image := self.registry.resolve(reference))
        if "@" not in reference:
            self.tags[reference] = image
        self.emit("image", "pull", reference, {})
        return image

    def image_id(self, reference):
        wanted = reference.partition("@")[2] or self.tags.get(reference, reference)
        if found := next((image for image in self.images if image.startswith(wanted)), None):
            return found
        raise refusal(404, f"No such image: {reference}")

    def launch(self, name, image, environment):
        build = self.registry.images[image][1]
        return self.applications[name].start(build, misconfigured="BAD=1" in environment)

    def environment(self, shape):
        database = [] if shape.declares_need else [f"DB_HOST={shape.needs}"]
        database += [shape.database] * bool(shape.database)
        return database + ["BAD=1"] * ("edit" in self.applications[shape.name].faults)

    def begin_edit(self, shape):
        self.up(shape, self.declared[shape.name])

    def end_edit(self, shape):
        if not self.applications[shape.name].faults & {"stop", "pause", "remove"}:
            self.begin_edit(shape)

    def get_distribution_json(self, name, *_):
        return {"Descriptor": {"digest": self.registry.resolve(name)}}

    def get_images_json(self, name, *_):
        if name is None:
            return [{"RepoTags": [tag]} for tag in self.tags]
        image = self.image_id(name)
        shape = self.applications[self.registry.images[image][0]].shape
        digests = [f"{HOST}/{shape.image_of if shape.own_tag else shape.name}@{image}"]
        config = {"Volumes": {"/srv/data": {}}} if self.registry.images[image][1].behaviour == "moves" else {}
        if shape.own_image:
            config["Labels"] = {"org.opencontainers.image.version": self.registry.image(None, image).version}
        return {"Id": image, "RepoDigests": digests, "Os": "linux", "Architecture": "amd64", "Config": config}

    def post_images_tag(self, name, _body, query):
        self.tags[f"{query['repo']}:{query['tag']}"] = self.image_id(name)

    def delete_images(self, name, *_):
        image = self.image_id(name)
        self.tags.pop(name, None)
        self.images -= {image} - set(self.tags.values())
