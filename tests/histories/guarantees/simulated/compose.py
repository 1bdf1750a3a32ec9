"""A Docker engine with one Compose project, as its HTTP API and its events show it."""

import json
import tarfile
from dataclasses import replace

from msgspec import Raw

from tests.histories.guarantees.simulated import engine
from tests.histories.guarantees.simulated.engine import (
    Engine,
    Health,
    health_check,
    reference_of,
    refusal,
    sha,
    timestamp,
)
from tests.histories.guarantees.simulated.snapshots import Snapshots, writes_in
from tests.histories.guarantees.world import Run

LABEL = "com.docker.compose."
SLOW_STOP_S = 80
NETWORKS = {"shop_default": "1", "shop_inner": "2", "renamed": "3", "spare": "4"}  # with their ids


class Container:
    def __init__(self, engine, name, body):
        self.engine, self.name, number = engine, name, next(engine.serial)
        self.id, self.address, self.image = sha(number), f"192.0.2.{number}", engine.image_id(body["Image"])
        self.host = body["HostConfig"]
        self.config = {key: value for key, value in body.items() if key not in ("HostConfig", "NetworkingConfig")}
        self.config["Hostname"] = self.id[:12]
        self.service = self.config["Labels"][f"{LABEL}service"]
        self.state, self.process, self.health = "created", None, None
        self.error, self.stopped = "", False  # of its last start; by a request, which suspends its restart policy
        self.missing_networks, self.connected, self.ending = {}, True, None
        self.endpoints = dict(body.get("NetworkingConfig", {}).get("EndpointsConfig", {}))
        self.lacked_dependency = False  # in its last run that ended, whose output is still in its log
        self.created_at, self.finished_at, self.restarts, self.delay_s = engine.now(), 0, 0, 0

    def emit(self, action, **more):
        self.engine.emit("container", action, self.id, {**self.config["Labels"], "name": self.name, **more})

    @property
    def faults(self):
        return self.engine.applications[self.service].faults

    @property
    def policy(self):
        return self.host["RestartPolicy"]["Name"]

    def start(self, *, by_policy=False, by_hand=False):
        self.stopped, self.error = False, "driver failed: port is already allocated" * ("failed_start" in self.faults)
        self.error = next((f"network {name} not found" for name in self.missing_networks), self.error)
        application = self.engine.applications[self.service]
        if application.stray_data == "moved" and self.host.get("Mounts"):
            self.error = f"failed to create task: stat /srv/{self.service}: no such file or directory: unknown"
        elif application.stray_data in ("moved", "recreated", "copied", "deleted"):
            self.engine.begin_refill(application.shape)
        if self.error:
            self.state = "created" if self.process is None else "exited"
            return
        self.restarts, self.delay_s = (self.restarts + 1, self.delay_s) if by_policy else (0, 0)
        self.state, self.process = "running", self.engine.launch(self.service, self.image, self.config["Env"])
        self.inode, self.listing = application.inode, application.shape.bind and self.engine.listing(self)
        if not by_hand:
            application.note_start(self.process)
        application.note_servers()
        if self.config.get("Healthcheck"):
            self.health = Health(self.process, self.health.log if self.health else ())
        self.emit("start")

    def stop(self, *, by_plane=False):
        if self.state in ("running", "paused"):
            self.emit("kill", signal="15")
            self.process.interrupt() if by_plane else self.process.exit(0)
            self._ended()
        elif self.state != "restarting":
            return
        self.state, self.stopped = "exited", True
        self.emit("stop")
        self.engine.take_time()

    def stop_slowly(self):
        if self.state != "running" or not self.process.alive:
            self.stop()
            return
        self.emit("kill", signal="15")
        self.process.hang()
        self.process.ends_at, self.process.code, self.stopped = self.engine.now() + SLOW_STOP_S, 0, True

    def reboot(self):
        if self.state in ("running", "paused"):
            self.process.exit(255)
            self._ended()
        if self.state != "created":
            self.state = "exited"
            if self.policy == "always" or (self.policy == "unless-stopped" and not self.stopped):
                self.engine.take_time()
                self.start()

    def set_paused(self, paused):
        """The engine reports a paused container as unhealthy, until the first probe after its pause."""
        if self.state == "exited" and self.process.paused and not paused:  # a reboot has ended it
            self.start(by_hand=True)
        elif self.state == ("running" if paused else "paused"):
            self.state, self.process.paused = "paused" if paused else "running", paused
            if self.health:
                self.health.status, self.health.due = "unhealthy", self.engine.now() + 10
            if not paused:
                self.emit("unpause")

    def tick(self, now):
        if self.state == "restarting" and now >= self.finished_at + self.delay_s:
            self.start(by_policy=True)
        elif self.state == "running" and now >= self.process.ends_at:
            self._ended()
            self.state = "exited" if self.policy == "no" or self.stopped else "restarting"
            if self.stopped:
                self.emit("stop")
            self.delay_s = 0.1 if now - self.process.started_at >= 10 else min(60, self.delay_s * 2 or 0.1)
            if self.state == "restarting" and self.delay_s < 0.2:  # too brief to be observed
                self.engine.take_time()
                self.start(by_policy=True)
        elif self.state == "running" and self.health and self.health.probe(now):
            self.emit(f"health_status: {self.health.status}")

    def _ended(self):
        self.finished_at, self.lacked_dependency = self.engine.now(), self.process.lacks_dependency
        if self.health:
            self.health.status = "unhealthy"
        self.emit("die", exitCode=str(self.process.code))
        if self.host["AutoRemove"]:
            self.emit("destroy")
            self.engine.containers.remove(self)

    @property
    def reachable(self):
        owner = next((each for each in self.engine.containers if each.id in self.host["NetworkMode"]), self)
        by_alias = self.engine.applications[owner.service].shape.reached_by == "alias"
        outer = (each for name, each in owner.endpoints.items() if name != "shop_inner")
        return owner.connected and any(each.get("Aliases") or not by_alias for each in outer)

    @property
    def ready(self):
        if not self.reachable:
            return False
        if self.health:
            return self.health.status == "healthy"
        shape = self.process.application.shape
        return self.process.responds if shape.probed_by or shape.listens else self.state == "running"

    @property
    def networks(self):
        address = self.address if self.state in ("running", "paused") and "lost_address" not in self.faults else ""
        own = {
            name: {"IPAddress": address, "NetworkID": number, "Aliases": self.endpoints.get(name, {}).get("Aliases")}
            for name, number in NETWORKS.items()
            if name in (self.endpoints or [self.host["NetworkMode"]]) and (self.connected or name != "shop_default")
        }
        bound = self.host.get("PortBindings") if address and "shop_default" in own else None
        return {"Networks": own | self.missing_networks, "Ports": bound or {}}

    def matches(self, filters):
        own = {"id": self.id, "status": self.state, "health": self.health.status if self.health else "none"}
        labels = {f"{key}={value}" for key, value in self.config["Labels"].items()}
        is_named = all(each in self.name for each in filters.get("name", ())) and labels >= set(
            filters.get("label", ())
        )
        return is_named and all(value in filters[key] for key, value in own.items() if key in filters)

    def listed(self):
        return {
            "Id": self.id,
            "Names": [f"/{self.name}"],
            "Image": self.config["Image"],
            "ImageID": self.image,
            "State": self.state,
            "Status": f"Up ({self.health.status})" if self.health else "Up",
            "HostConfig": {"NetworkMode": self.host["NetworkMode"]},
            "Labels": self.config["Labels"],
            "NetworkSettings": self.networks,
        }

    def inspected(self):
        state = {
            "Status": self.state,
            "Running": self.state in ("running", "paused", "restarting"),
            "Paused": self.state == "paused",
            "OOMKilled": False,
            "Error": self.error,
            "ExitCode": self.process.code if self.state in ("exited", "restarting") else 0,
            "StartedAt": timestamp(self.process and self.process.started_at),
            "FinishedAt": timestamp(self.finished_at),
        }
        if self.health:
            log = [
                {"Start": timestamp(at), "ExitCode": int(not passed), "Output": ""} for at, passed in self.health.log
            ]
            state["Health"] = {"Status": self.health.status, "FailingStreak": self.health.streak, "Log": log}
        writable = self.engine.applications[self.service].shape.bind != "ro"
        binds = [bind.split(":") for bind in self.host["Binds"]]
        binds += [(each["Source"], each["Target"]) for each in self.host.get("Mounts") or ()]
        return {
            "Id": self.id,
            "Name": f"/{self.name}",
            "Image": self.image,
            "Created": timestamp(self.created_at),
            "RestartCount": self.restarts,
            "State": state,
            "Config": self.config,
            "HostConfig": self.host,
            "Mounts": [
                {"Type": "volume", "Name": name, "Source": f"/volumes/{name}", "Destination": path, "RW": writable}
                | ({"Type": "bind", "Source": name} if "/" in name else {})
                for name, path in binds
            ],
            "NetworkSettings": self.networks,
        }


class Compose(Engine):
    """`take_time` moves the clock a little, so that a stop is earlier than the next start."""

    def __init__(self, now, applications, registry, take_time):
        super().__init__(now, applications, registry)
        self.containers, self.take_time = [], take_time
        self.volumes, self.snapshots = {}, Snapshots(self)

    def request(self, method, path, body, query):
        own = self.reachable and self.powered and self.snapshots.handles(path, query)
        return (self.snapshots if own else super()).request(method, path, body, query)

    def block(self, shape):
        docker = {"compose": {"project": "shop", "service": shape.name}, "trust_clone": True}
        docker |= {} if shape.guarded else {"guard_folders": False}
        health = {"http": "http://{address}/", "start_grace_s": shape.start_period_s}
        return {"docker": docker | ({"health": health} if shape.probed_by == "plane" else {})}

    def of(self, name):
        return [each for each in self.containers if each.service == name]

    def at_address(self, text):
        return next(each for each in self.containers if each.address in text.split("/"))

    def tick(self):
        now = self.now()
        for container in (*self.containers, *self.snapshots.tasks):
            container.tick(now)

    def reboot(self):
        for container in (*self.containers, *self.snapshots.tasks):
            container.reboot()
        self.events, self.powered, self.loses_power_at_stop = [], True, False

    def shut_down(self, deliver):
        """The containers that it removes end cleanly, and their events arrive. Those of the others are lost."""
        self.listening = False
        for container in [each for each in self.containers if each.host["AutoRemove"]]:
            container.stop()
        deliver()
        self.listening = True

    def runs(self, name):
        alive = (each for each in self.of(name) if each.state in ("running", "paused") and each.process.alive)
        return [Run(each.process.build, each.process.started_at, each.ready) for each in alive]

    def up(self, shape, build):
        """`docker compose pull && docker compose up -d`."""
        if not self.registry.available or (shape.bind == "mount" and self.applications[shape.name].stray_data):
            return
        self.pull(reference_of(shape, build))
        self._recreate(shape, build)

    def begin_edit(self, shape):
        """Without a pull, which would bring a followed tag's new image."""
        (self._recreate if shape.released_by == "follow" else self.up)(shape, self.declared[shape.name])

    def begin_recreate(self, shape):
        self.begin_remove(shape)

    def end_recreate(self, shape):
        self._recreate(shape, self.declared[shape.name])

    def _recreate(self, shape, build, *, start=True):
        image, self.declared[shape.name] = reference_of(shape, build), build
        self.begin_remove(shape)
        shapes = (each.shape for each in self.applications.values() if not shape.job)
        owner, need = shape.image_of or shape.name, shape.declares_need and shape.needs
        jobs = [
            f"{each.name}:service_completed_successfully:false"
            for each in shapes
            if each.job and each.image_of == owner
        ]
        for number in range(1, shape.replicas + 1):
            labels = {
                "project": "shop",
                "service": shape.name,
                "oneoff": "False",
                "container-number": str(number),
                "config-hash": sha(image, self.environment(shape)),
                "depends_on": ",".join(filter(None, (need and f"{need}:service_started:false", *jobs))),
            }
            body = {
                "Image": image,
                "Env": self.environment(shape),
                "Healthcheck": health_check(shape),
                "StopTimeout": None if shape.saves_s else SLOW_STOP_S + 10,
                "Labels": {LABEL + key: value for key, value in labels.items()}
                | ({"fleetwarden.job": "true"} if shape.job else {}),
                "HostConfig": {
                    "AutoRemove": shape.auto_remove,
                    "ReadonlyRootfs": True,
                    "NetworkMode": "shop_default",
                    "Binds": [_parent_folder(shape) + f"{owner}:/data", *shape.mounts] if shape.volume else [],
                    "RestartPolicy": {
                        "Name": {True: "unless-stopped", False: "no", "always": "always"}[shape.restart_policy]
                    },
                },
            }
            self._add_networks(body, shape)
            if shape.bind == "mount":
                mount = {"Type": "bind", "Source": f"/srv/{owner}", "Target": "/data"}
                body["HostConfig"] |= {"Binds": [], "Mounts": [mount]}
            if shape.selected:
                label = "other" if "namesake" in self.applications[shape.name].faults else "selected"
                body["Labels"] = {f"{LABEL}service": shape.name, label: "true"}
            name = shape.name if shape.selected else f"shop-{shape.name}-{number}"
            self.post_containers_create(None, body, {"name": name})
            if start:
                self.containers[-1].start()

    def _add_networks(self, body, shape):
        endpoints = {name: {} for name in list(NETWORKS)[: 2 if shape.reached_by else 1]}
        if shape.sidecar:
            endpoints, body["HostConfig"]["NetworkMode"] = {}, f"container:{self.of(shape.needs)[0].id}"
        elif shape.reached_by == "port":
            body["HostConfig"]["PortBindings"] = {"80/tcp": [{"HostIp": "", "HostPort": ""}]}
        elif shape.reached_by == "alias":
            endpoints["shop_default"]["Aliases"] = [shape.name]
        body["NetworkingConfig"] = {"EndpointsConfig": endpoints}

    def begin_namesake(self, shape):
        self.begin_stop(shape)
        self.take_time()
        self.up(shape, self.declared[shape.name])

    def begin_remove(self, shape):
        for container in self.of(shape.name):
            container.stop()
            self.delete_containers(container.id, None, {})

    def begin_stop(self, shape):
        for container in self.of(shape.name):
            container.stop()

    def end_stop(self, shape):
        for container in self.of(shape.name):
            if container.state in ("created", "exited"):
                container.start(by_hand=True)

    end_slow_stop = end_stop

    def begin_slow_stop(self, shape):
        for container in self.of(shape.name):
            container.stop_slowly()

    def _last_replica(self, shape):
        return [each for each in self.of(shape.name) if each.name == f"shop-{shape.name}-{shape.replicas}"]

    def begin_stop_one(self, shape):
        for container in self._last_replica(shape):
            container.stop()

    def end_stop_one(self, shape):
        for container in self._last_replica(shape):
            if container.state == "exited" and "stop" not in container.faults:
                container.start(by_hand=True)

    def begin_failed_start(self, shape):
        self.begin_stop(shape)
        self.end_stop(shape)

    def begin_pause(self, shape):
        for container in self.of(shape.name):
            container.set_paused(True)

    def end_pause(self, shape):
        for container in self.of(shape.name):
            container.set_paused(False)

    def begin_lost_address(self, shape, action="disconnect"):
        for container in self.of(shape.name):
            self.emit("network", action, "1", {"container": container.id})

    def end_lost_address(self, shape):
        self.begin_lost_address(shape, "connect")

    def begin_disconnect(self, shape, action="disconnect"):
        for container in self.of(shape.name):
            container.connected = action == "connect"
        self.begin_lost_address(shape, action)

    def end_disconnect(self, shape):
        self.begin_disconnect(shape, "connect")

    def begin_drop_alias(self, shape, aliases=()):
        for container in self.of(shape.name):
            container.endpoints["shop_default"] = {"Aliases": list(aliases)}
        self.end_lost_address(shape)

    def end_drop_alias(self, shape):
        self.begin_drop_alias(shape, [shape.name])

    def begin_extra_network(self, shape):
        for container in self.of(shape.name):
            container.endpoints["spare"] = {"Aliases": [shape.name]}
        self.end_lost_address(shape)

    def end_extra_network(self, shape):
        for container in self.of(shape.name):
            del container.endpoints["spare"]
        self.begin_lost_address(shape)

    def begin_rename_network(self, shape):
        for container in self.of(shape.name):
            container.endpoints["renamed"] = container.endpoints.pop("shop_default")
        self.end_lost_address(shape)

    def begin_copy_out(self, shape, state="recreated"):
        application = self.applications[shape.name]
        application.inode += state != "drained"
        application.stray_data = state
        if state not in ("deleted", "as before"):  # the former within one tick of the clock
            application.folder_changed_at = round(self.now(), 3)

    def begin_refill(self, shape):
        self.begin_copy_out(shape, "refilled")

    def begin_replace_folder(self, shape):
        if (state := self.applications[shape.name].stray_data) != "in a stop":
            self.begin_copy_out(shape, state)
            return
        for container in self.of(shape.name):  # a stop just precedes any read, and then the folder is briefly away
            container.ending = container.process

    def end_stray_data(self, shape):
        application = self.applications[shape.name]
        application.stray_data, application.inode, application.folder_changed_at = "", 1, 0

    def begin_drain(self, shape):
        self.begin_copy_out(shape, "drained")

    def begin_prune(self, _, spared=()):
        for image in sorted(self.images - {each.image for each in self.containers} - set(spared)):
            self.emit("image", "delete", image, {})
            self.images.remove(image)

    def begin_dangling_prune(self, shape):
        self.begin_prune(shape, self.tags.values())

    def _ended_jobs(self, shape):
        jobs = (
            name for name, each in self.applications.items() if each.shape.job and each.shape.image_of == shape.name
        )
        return [each for name in jobs for each in self.of(name) if each.state == "exited"]

    def begin_job_prune(self, shape):
        for container in self._ended_jobs(shape):
            self.delete_containers(container.id, None, {})

    def begin_job_create(self, shape):
        for job in (each.shape for each in self.applications.values() if each.shape.image_of == shape.name):
            self.pull(reference_of(job, self.declared[job.name]))
            self._recreate(job, self.declared[job.name], start=False)

    def begin_job_recreate(self, shape):
        for container in self._ended_jobs(shape):
            self.delete_containers(container.id, None, {})
            labels = {key: value for key, value in container.config["Labels"].items() if key.startswith(LABEL)}
            body = container.config | {"HostConfig": container.host, "Labels": labels | {"fleetwarden.job": "true"}}
            self.post_containers_create(None, body, {"name": container.name})

    def begin_volume_prune(self, _):
        used = {each["Source"] for task in self.snapshots.tasks for each in task.body["HostConfig"]["Mounts"]}
        for name in self.volumes.keys() - used:
            removed = self.volumes.pop(name)
            if "service" in removed:
                self.applications[removed["service"]].discarded |= writes_in(removed)

    def _named(self, name):
        if found := next((each for each in self.containers if name in (each.id, each.name)), None):
            return found
        raise refusal(404, f"No such container: {name}")

    def _require_free(self, name):
        if any(each.name == name for each in self.containers):
            raise refusal(409, f"the name {name} is in use")

    def get_networks(self, name, *_):
        return {"Name": name, "Driver": "bridge", "IPAM": {}}

    get_volumes = get_networks

    def get_system(self, *_):
        return {"Volumes": []}

    def post_networks_connect(self, name, body, _query):
        container = self._named(body["Container"])
        if name in NETWORKS:
            container.endpoints[name] = body.get("EndpointConfig") or {}
        elif container.state in ("created", "exited"):
            container.missing_networks[name] = {"IPAddress": ""}
        else:
            raise refusal(404, f"network {name} not found")

    def post_networks_disconnect(self, name, body, _query):
        container = self._named(body["Container"])
        if (container.endpoints if name in NETWORKS else container.missing_networks).pop(name, None) is None:
            raise refusal(500, f"it is not connected to the network {name}")

    def get_containers_changes(self, name, *_):
        path = self.applications[self._named(name).service].stray_data
        return [{"Path": path, "Kind": 1}] * ("/" in path)

    def get_containers_archive(self, name, _body, query):
        """The engine mounts the container's volumes for this, and creates their sources."""
        if (application := self.applications[self._named(name).service]).stray_data == "moved":
            if application.shape.bind == "mount":
                raise refusal(500, "no such file or directory")
            self.begin_copy_out(application.shape)
        if (container := self._named(name)).state == "running" and container.ending is container.process:
            self.begin_copy_out(application.shape)  # the request has queued behind the stop
        if application.stray_data == "of a file":
            raise refusal(500, "mkdirat data: file exists")
        if application.stray_data == "of a file on Docker 20":
            raise refusal(500, "mount /srv/web:/var/lib/docker/overlay2/7/merged/data, flags: 0x5001: not a directory")
        if query["path"] != "/data":
            raise refusal(404, "Could not find the file")
        folder, inner = map(tarfile.TarInfo, ("data", "data/db"))
        folder.type = inner.type = tarfile.DIRTYPE  # another mount may create the inner one too
        file = self._entry(container)
        file.mtime = int(file.mtime)
        return Raw(folder.tobuf() + inner.tobuf() + file.tobuf() * bool(self._file(application)) + bytes(1536))

    def _entry(self, container):
        application, file = self.applications[container.service], tarfile.TarInfo()
        file.mtime = application.folder_changed_at
        file.name, file.size = f"data/{self._file(application)}", 1 if application.stray_data == "refilled" else 500
        if application.shape.content == "jobs" or application.stray_data == "rewritten":
            file.mtime = self.now()
        elif application.shape.content == "state" and self.now() < container.created_at + 50:
            file.size = 1  # it grows with use
        elif application.shape.content == "settings":
            file.size = 500
        elif application.stray_data in ("seeded", "restored"):
            file.mtime = 0
        file.mtime = file.mtime and engine.by_host_clock(file.mtime)
        return file

    def _file(self, application):
        """The one in its folder on the host, or ""."""
        own = {"database": "db/rows.db", "jobs": f"db/{self.now()}", "uploads": "db/photo", "nothing": ""}.get(
            application.shape.content, "db/page"
        )
        changed = dict.fromkeys(("recreated", "drained", "copied", "deleted"), "")
        changed |= {"seeded": "app.ini", "published": "db/2-page", "refilled": own.replace("photo", "other")}
        return changed.get(application.stray_data, own)

    def head_containers_archive(self, name, _body, query):
        application = self.applications[self._named(name).service]
        if not f"/data/{self._file(application)}".startswith(query["path"]):
            raise refusal(404, "Could not find the file")
        return timestamp(application.folder_changed_at)

    def list_on_host(self, command):
        if command[3].startswith("/srv/secrets/"):
            return b"ef53\norchard"
        application = self.applications.get(command[3].rpartition("/")[2])
        is_there = application is not None and application.shape.visible and application.stray_data != "moved"
        return self.listing(self.of(application.shape.name)[-1]) if is_there else b""

    def listing(self, container):
        """Of its folder on the host."""
        application, file = self.applications[container.service], self._entry(container)
        entries = [(file.size, file.mtime, f"./{name}") for name in [self._file(application)] if name]
        lines = (
            f"{application.inode} 1 {size} {int(at)} 2026-01-01 00:00:0{at % 1:.9f} +0000 {name}"
            for size, at, name in (*entries, (4096, application.folder_changed_at, "."))
        )
        return "\n".join(("ef53" if application.shape.stable_inodes else "65735546", *lines)).encode()

    def post_containers_exec(self, name, body, _query):
        assert (self._named(name).state, "/data" in body["Cmd"]) == ("running", True)
        return {"Id": f"{name}.{body['Cmd'][0]}"}

    def post_exec_start(self, run, *_):
        name, program = run.split(".")
        application = (process := self._named(name).process).application
        if application.shape.distroless:
            return b"OCI runtime exec failed: executable file not found in $PATH"
        same = application.stray_data == "drained" or application.folder_changed_at <= process.started_at
        links = 2 * (application.stray_data not in ("copied", "deleted"))
        if (container := self._named(name)).inode == application.inode:
            container.listing = self.listing(container)
        return {
            "ls": b"db\n" * bool(links),
            "sh": container.listing,
            "stat": b"%d 2026-01-01 00:00:0%.9f +0000 %d\n" % (*divmod(application.folder_changed_at * same, 1), links),
        }[program]

    def get_containers_json(self, name, _body, query):
        if name:
            return self._named(name).inspected()
        filters = json.loads(query.get("filters", "{}"))
        listed = [each.listed() for each in self.containers if each.matches(filters)]
        return listed[-int(query["limit"]) :] if "limit" in query else listed

    def get_containers_logs(self, name, *_):
        process = self._named(name).process
        replays = process and process.replays and self.now() < process.ready_at
        if self._named(name).lacked_dependency:
            return 'could not translate host name "db" to address\nthe last line'
        return "[7] LOG:  redo in progress" if replays else "the last line"

    def post_containers_create(self, _name, body, query):
        for mount in (each for each in body["HostConfig"].get("Mounts", ()) if each["Type"] == "bind"):
            application = self.applications.get(mount["Source"].rpartition("/")[2])
            if application is None or application.stray_data == "moved":
                raise refusal(400, f"bind source path does not exist: {mount['Source']}")
        self.image_id(body["Image"])
        self._require_free(query["name"])
        self.containers.append(Container(self, query["name"], body))
        return {"Id": self.containers[-1].id}

    def post_containers_start(self, name, *_):
        if (container := self._named(name)).state in ("created", "exited"):
            container.start()
            if container.error:
                raise refusal(500, container.error)

    def post_containers_stop(self, name, _body, query):
        (container := self._named(name)).stop(by_plane=True)
        if query["t"] < (application := self.applications[container.service]).shape.saves_s:
            container.process.code = 137
            application.log[-1] = replace(application.log[-1], phase="saving")
        self.powered = not self.loses_power_at_stop

    def post_containers_restart(self, name, *_):
        self._named(name).stop(by_plane=True)
        self.post_containers_start(name)

    def post_containers_unpause(self, name, *_):
        self._named(name).set_paused(False)

    def post_containers_rename(self, name, _body, query):
        self._require_free(query["name"])
        self._named(name).name = query["name"]

    def post_containers_update(self, name, body, _query):
        self._named(name).host |= body
        self._named(name).emit("update")

    def delete_containers(self, name, _body, query):
        if (container := self._named(name)).state not in ("created", "exited") and not query.get("force"):
            raise refusal(409, "it is running")
        container.stop(by_plane=True)
        container.emit("destroy")
        self.containers.remove(container)


def _parent_folder(shape):
    return ("/run/" if shape.content == "sockets" else "/srv/") * bool(shape.bind)
