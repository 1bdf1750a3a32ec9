"""A Compose project of real software, and a Swarm stack of stand-ins."""

import json
from threading import Lock

from tests.histories.guarantees.soak.fleets.fleet import Fleet
from tests.histories.guarantees.soak.images import PORT
from tests.histories.guarantees.soak.link import Link, serving
from tests.histories.guarantees.story import BYSTANDER

# The timeout includes the exec, which takes seconds on a busy machine.
CHECK = {
    "test": ["CMD", "wget", "-qO-", f"http://127.0.0.1:{PORT}/"],
    "interval": "10s",
    "timeout": "30s",
    "retries": 3,
}
PROGRAMS = {
    "db": "programs.PostgreSQL",
    "cache": "programs.Redis",
    BYSTANDER: "programs.Nginx",
    "web": "shop.Web",
    "worker": "shop.Worker",
}
_NODE = Lock()  # concurrent updates of the node conflict


class DockerFleet(Fleet):
    actuator = "docker"

    def docker(self, *words, **options):
        return self.site.rig.docker(*words, **options)

    def connect(self):
        rig, path = self.site.rig, str(self.folder.parent / "docker.sock")
        self.engine = self.enter_context(serving(Link(rig.address.removeprefix("unix://"), path)))
        return {"DOCKER_HOST": f"unix://{path}", **rig.client}

    def containers(self, *labels, stopped=False, **filters):
        query = {"filters": json.dumps({"label": [f"soak={self.name}", *labels], **filters}), "all": stopped}
        return self.site.api.get("/containers/json", params=query).raise_for_status().json()

    def ready_hosts(self):
        return {each["Id"][:12] for each in self.containers(health=["healthy"]) if each["State"] == "running"}

    def definition(self, shape):
        service = {"image": self.version(shape, self.declared[shape.name]), "environment": self.environment(shape)}
        # A writable mount would give every service the start allowance.
        service["volumes"] = [f"{self.folder}:/soak:ro", *[f"{shape.name}:/data"] * shape.volume]
        if shape.probed_by == "platform":
            service["healthcheck"] = CHECK | {"start_period": f"{shape.start_period_s}s"}
        return service

    def write(self, shapes, **fields):
        fields["services"] = {shape.name: self.definition(shape) for shape in shapes}
        fields["volumes"] = {shape.name: {} for shape in shapes if shape.volume}
        (file := self.folder / "compose.yml").write_text(json.dumps(fields))
        return file


class Compose(DockerFleet):
    def create(self):
        # The plane probes a container on its first network by name, so it can lose that one alone.
        self._probed = {each.service: f"a-{each.service}" for each in self.story.events if each.kind == "lost_route"}
        self._networks = {name: {} for name in self._probed.values()}
        self.file = self.write(self.story.shapes, networks=self._networks)
        self.callback(self.compose, "down", "--timeout=0", "--volumes")

    def compose(self, *words):
        return self.docker("compose", "-p", self.name, "-f", self.file, *words)

    def containers_of(self, name, **options):
        return self.containers(f"com.docker.compose.service={name}", **options)

    def addresses(self, name):
        networks = (each["NetworkSettings"]["Networks"] for each in self.containers_of(name))
        return {network["IPAddress"] for each in networks for network in each.values()} - {""}

    def definition(self, shape):
        service = super().definition(shape) | {"scale": shape.replicas}
        service["environment"]["PROGRAM"] = PROGRAMS.get(shape.name, "programs.StandIn")
        optional = {
            "restart": shape.restart_policy and "unless-stopped",
            "depends_on": shape.needs and [shape.needs],
            "networks": shape.name in self._probed and [self._probed[shape.name], "default"],
            "labels": shape.job and {"fleetwarden.job": "true"},
        }
        return service | {key: value for key, value in optional.items() if value}

    def block(self, shape):
        docker = {"compose": {"project": self.name, "service": shape.name}}
        if shape.probed_by == "plane":
            docker["health"] = {"http": f"http://{{address}}:{PORT}/", "start_grace_s": shape.start_period_s}
        return {"docker": docker}

    def apply(self, shape):
        self.write(self.story.shapes, networks=self._networks)
        self.compose("up", "--detach", "--no-deps", "--pull=always", shape.name)

    def begin_lost_route(self, shape):
        self._change_gateway(shape, "del")

    def end_lost_route(self, shape):
        self._change_gateway(shape, "add")

    def _change_gateway(self, shape, verb):
        network = self.site.api.get(f"/networks/{self.name}_{self._probed[shape.name]}").json()
        [pool] = network["IPAM"]["Config"]
        address = f"{pool['Gateway']}/{pool['Subnet'].partition('/')[2]}"
        self.site.rig.script("run", "ip", "address", verb, address, "dev", f"br-{network['Id'][:12]}")

    def begin_stop(self, shape):
        self.compose("stop", shape.name)

    def end_stop(self, shape):
        self._post(shape, "start")  # `compose start` would also start its dependency

    def begin_pause(self, shape):
        self._post(shape, "pause")

    def end_pause(self, shape):
        self.site.rig.flush_execs()
        self._post(shape, "unpause")

    def _post(self, shape, verb):
        """The engine refuses it for a container in another state, which then stays as it is."""
        for container in self.containers_of(shape.name, stopped=True):
            self.site.api.post(f"/containers/{container['Id']}/{verb}")

    def begin_remove(self, shape):
        self.compose("rm", "--stop", "--force", shape.name)

    def begin_prune(self, _):
        self.docker("image", "prune", "--all", "--force", f"--filter=label=soak={self.name}")


class Swarm(DockerFleet):
    def create(self):
        for shape in self.story.shapes:
            self.end_no_capacity(shape)
        self.callback(self.docker, "stack", "rm", self.name)

    def _service(self, shape):
        return f"{self.name}_{shape.name}"

    def definition(self, shape):
        service, placement = super().definition(shape), {"constraints": [f"node.labels.{self._service(shape)}==room"]}
        service["environment"]["NEEDS"] = shape.needs and f"{shape.needs}:{PORT}"
        return service | {"deploy": {"replicas": shape.replicas, "endpoint_mode": "dnsrr", "placement": placement}}

    def block(self, shape):
        return {"docker": {"swarm": self._service(shape)}}

    def apply(self, shape):
        self.docker("stack", "deploy", "--compose-file", self.write([shape], version="3.8"), self.name)

    def stopped_by_platform(self, replica):
        state = self.site.api.get(f"/containers/{replica.host}/json").json().get("State", {})
        return state.get("Health", {}).get("FailingStreak", 0) >= CHECK["retries"]

    def _label_node(self, shape, value):
        with _NODE:
            self.docker("node", "update", f"--label-add={self._service(shape)}={value}", "rig")

    def begin_no_capacity(self, shape):
        self._label_node(shape, "full")

    def end_no_capacity(self, shape):
        self._label_node(shape, "room")

    def begin_stop(self, shape):
        self.docker("service", "scale", "--detach", f"{self._service(shape)}=0")

    def end_stop(self, shape):
        self.docker("service", "scale", "--detach", f"{self._service(shape)}={shape.replicas}")

    def begin_remove(self, shape):
        self.docker("service", "rm", self._service(shape))
