"""One copy of a story's services on a real substrate, operated with that substrate's own tool."""

import uuid
from contextlib import ExitStack

from tests.histories.guarantees.soak.control import Control
from tests.histories.guarantees.soak.link import serving
from tests.histories.guarantees.world import Build, Run


class Fleet(ExitStack):
    """A subclass has `actuator`, `block`, `apply`, and `begin_KIND` and `end_KIND` for its substrate's events."""

    engine = None  # the plane's link to the platform's API

    def __init__(self, story, site, folder, registry, changed):
        super().__init__()
        self.story, self.site, self.folder, self.registry = story, site, folder, registry
        self.name, self.runs = f"s{uuid.uuid4().hex[:8]}", {}
        self.declared = {shape.name: Build() for shape in story.shapes}
        folder.mkdir()
        self.control = Control(folder / "control.sock", story, changed, self.stopped_by_platform)
        self.enter_context(serving(self.control))

    def create(self):
        """Make what the services need, and register its removal."""

    def connect(self):
        """Open `engine`, and return the environment with which a plane uses it."""
        return {}

    def ready_hosts(self):
        """The host names of the replicas that pass the platform's health check."""
        return set()

    def stopped_by_platform(self, replica):
        return False

    def is_probed_by_platform(self, shape):
        return shape.probed_by == "platform"

    def version(self, shape, build):
        tag = "latest" if shape.released_by == "follow" else build.tag
        return f"{self.registry.host}/{self.name}/{shape.name}:{tag}"

    def publish(self, shape, build):
        self.site.images.push(self.name, shape.name, self.version(shape, build).rpartition(":")[2], build)

    def environment(self, shape):
        return {"BAD": "1"} if "edit" in self.control.faults[shape.name] else {}

    def up(self, shape, build):
        """Release with the platform's tool. As in a pipeline, nothing is applied while the registry is down."""
        if self.registry is None or self.registry.connected:
            self.declared[shape.name] = build
            self.control.dismiss(shape.name)
            self.apply(shape)

    def begin(self, event):
        self.control.begin(event)
        if event.kind in ("stop", "remove", "no_capacity"):
            self.control.dismiss(event.service)
        self._stage("begin", event)

    def end(self, event):
        self.control.faults[event.service].discard(event.kind)
        self._stage("end", event)

    def _stage(self, edge, event):
        if stage := getattr(self, f"{edge}_{event.kind}", None):
            stage(event.service and self.story.shape(event.service))

    def begin_edit(self, shape):
        self.up(shape, self.declared[shape.name])

    def end_edit(self, shape):
        if not self.control.faults[shape.name] & {"stop", "pause", "remove"}:
            self.begin_edit(shape)

    def observe(self):
        """Refresh `runs`, with at most one request to the platform."""
        hosts = self.ready_hosts()

        def is_ready(shape, replica):
            if self.is_probed_by_platform(shape):
                return replica.listening and replica.host in hosts
            return self.control.responds(replica) if shape.probed_by else "pause" not in self.control.faults[shape.name]

        for shape in self.story.shapes:
            replicas = self.control.replicas(shape.name)
            self.runs[shape.name] = [Run(each.build, each.started_at, is_ready(shape, each)) for each in replicas]

    def serves(self, shape):
        return sum(run.ready for run in self.runs[shape.name]) >= shape.replicas
