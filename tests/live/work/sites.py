"""A workload as the service `web` of a real plane, on each substrate. Replicas are counted from outside."""

import json
from contextlib import suppress
from pathlib import Path

from tests import docker_rig
from tests.acceptance.cli.test_examples import free_port
from tests.acceptance.cli.world import AUTO, SETTINGS, eventually, world_in
from tests.kubernetes_rig import cluster

CPUS = 0.25  # a server with a tiny model would use every core


class Site:
    """`grace_s` is the declared grace period. `running` lists the version of each replica, stopping ones included."""

    inside, plane_inside = (), ()

    def __init__(self, folder, stack, workload, grace_s):
        self.world, self.workload, self.grace_s = stack.enter_context(world_in(folder)), workload, grace_s
        self.service = {"name": "web"}

    def manage(self, **keys):
        self.declare(**keys)
        self.world.write("signals.yml", json.dumps(self.workload.signals or {"version": 1}))
        self.world.write("policy.yml", AUTO.replace("max: 20", "max: 3600"))
        own = "FLEET_AUTOSCALER=1\nFLEET_AUTOSCALER_INTERVAL=1\nDEPLOY_WATCH_WINDOW=3\nDEPLOY_WATCH_POLL=1\n"
        settings = SETTINGS.replace("INTERVAL=0.3", "INTERVAL=2").replace("=process", f"={self.actuator}")
        self.world.write(".env", settings + own)
        self.world.start([*self.plane_inside, "fleetwarden", "up"], until="Console ")
        eventually(self.running, self.world.planes[0].text)

    def declare(self, **keys):
        self.service |= keys
        self.world.write("fleet.yml", json.dumps({"version": 1, "services": [self.service]}))


class Processes(Site):
    actuator, versions = "process", ("1", "2")

    def create(self):
        workload, self._port = self.workload, free_port(also=3)
        process = {"command": ["nice", "-n", "19", *workload.command_on("127.0.0.1", "{port}")], "stop_scope": "main"}
        process |= {"env": workload.env | {"RELEASE": "{version}"}, "stop_grace_s": self.grace_s}
        if workload.port:
            process |= {"port": self._port, "health": {"http": "http://127.0.0.1:{port}/health", "timeout_s": 10}}
        self.service |= {"version": "1", "process": process}

    def addresses(self):
        return [f"127.0.0.1:{self._port + index}" for index in range(3)]

    def running(self):
        found = []
        for pid in self.world.pids("web"):
            with suppress(OSError, IndexError):
                if Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[3] == str(pid):  # leads a session
                    found.append(Path(f"/proc/{pid}/environ").read_text().split("RELEASE=")[1][0])
        return found


class Compose(Site):
    actuator, versions = "docker", ("localhost/busybox:1", "localhost/busybox:2")

    def create(self, rig):
        workload, self._rig = self.workload, rig
        self.inside = docker_rig.SCRIPT, "run", rig.folder
        self.plane_inside = self.inside if workload.port else ()
        self.world.env |= {"DOCKER_HOST": rig.address, **rig.client}
        web = {"image": self.versions[0], "entrypoint": workload.command_on("0.0.0.0", workload.port), "command": []}
        web |= {"volumes": [f"{each}:{each}:ro" for each in workload.mounts], "environment": workload.env}
        web |= {"cpus": CPUS if workload.port else 1, "stop_grace_period": f"{self.grace_s}s", "restart": "always"}
        if workload.port:
            check = ["CMD", "wget", "-qO-", f"http://127.0.0.1:{workload.port}/health"]
            web |= {"expose": [workload.port], "healthcheck": {"test": check, "interval": "2s", "start_period": "60s"}}
        network = {"default": {"ipam": {"config": [{"subnet": "10.77.0.0/29"}]}}}
        (file := self.world.folder / "compose.yml").write_text(
            json.dumps({"services": {"web": web}, "networks": network})
        )
        rig.docker("compose", "-p", "work", "-f", str(file), "up", "--detach")
        self.service |= {"version": self.versions[0], "docker": {"compose": {"project": "work", "service": "web"}}}

    def addresses(self):
        return [f"10.77.0.{host}:{self.workload.port}" for host in range(2, 7)]

    def running(self):
        return self._rig.docker("ps", "--format={{.Image}}", "--filter=label=com.docker.compose.project=work").split()


class Kubernetes(Site):
    actuator = "k8s"

    def create(self, kube):
        workload, self._kube = self.workload, kube
        self.inside = cluster.SCRIPT, "run", kube.cluster.folder
        self.world.env["KUBECONFIG"] = str(kube.kubeconfig)
        kube.allow_proxy()
        mounts = {f"m{number}": path for number, path in enumerate(workload.mounts)}
        main = {"command": workload.command_on("0.0.0.0", workload.port)}
        main["env"] = [{"name": name, "value": value} for name, value in workload.env.items()]
        main["volumeMounts"] = [{"name": name, "mountPath": path, "readOnly": True} for name, path in mounts.items()]
        if workload.port:
            main["resources"] = {"limits": {"cpu": str(CPUS)}, "requests": {"cpu": "10m"}}
            main["readinessProbe"] = {
                "httpGet": {"path": "/health", "port": 8080},
                "periodSeconds": 1,
                "timeoutSeconds": 9,
            }
            kube.apply("Service", "web", spec={"selector": {"app": "web"}, "ports": [{"port": workload.port}]})
        template = cluster.workload_spec("web", 1, main)["template"]
        template["spec"]["volumes"] = [{"name": name, "hostPath": {"path": path}} for name, path in mounts.items()]
        template["spec"]["terminationGracePeriodSeconds"] = self.grace_s
        kube.create("web", 1, template=template)
        self.service["kubernetes"] = kube.block()

    def addresses(self):
        return [f"{self._kube.get('web', 'Service')['spec']['clusterIP']}:{self.workload.port}"]

    def running(self):
        pods = self._kube.send("GET", "Pod", params={"labelSelector": "app=web"})["items"]
        return [pod["spec"]["containers"][0]["image"] for pod in pods if pod["status"]["phase"] == "Running"]
