"""A layout as two Compose projects: the application's, and one of its neighbours, tools and central servers."""

import json
from pathlib import Path

from tests.acceptance.containers.vandal.layouts import PLAIN_FILE, VARIABLES
from tests.docker_rig import IMAGE

REMOVABLE = "/run/media"  # where a desktop mounts its disks
PART = "downloads"  # the part of a mount that a neighbour may mount alone
FOLLOWS = {"fleetwarden.follow": "digest"}


class Projects:
    """The files of one layout, in a folder of Compose projects of its own."""

    def __init__(self, layout, folder, registry):
        self.layout, self.folder, self._registry = layout, folder, registry
        self.stacks = folder / layout.project
        self.own, self.other = layout.project, f"n{layout.seed}"
        self.image = f"{registry}/{layout.project}/app"

    def image_of(self, server):
        return (
            f"{self._registry}/{self.own}/{server.name}/{server.image}"
            if server.updated
            else f"localhost/{server.image}"
        )

    def container_of(self, server):
        return f"{self.other if server.elsewhere else self.own}-{server.name}-1"

    def host_path(self, mount):
        """The source of a mount that is no ordinary volume."""
        name = f"data{self.layout.mounts.index(mount)}"
        return Path(REMOVABLE, self.own, name) if mount.kind == "removable" else self.stacks / self.own / name

    def write(self):
        """Write the projects that have services, and return their Compose files in the order of their start."""
        documents = {self.other: self._other_project(), self.own: self._own_project()}
        return [
            self._write(f"{name}/compose.yml", json.dumps({"name": name, **document}, indent=1))
            for name, document in documents.items()
            if document["services"]
        ]

    def _write(self, name, text):
        file = self.stacks / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
        return file

    def _program(self, name, image=IMAGE, volumes=(), **environment):
        return {
            "image": image,
            "command": ["sh", f"/programs/{name}.sh"],
            "environment": {"SEED": str(self.layout.seed), **environment},
            "volumes": [f"{self.folder}/programs:/programs:ro", *volumes],
        }

    def _client(self, name, project, image, mounts, links):
        """A program that writes to these files, by place, and uses these servers, each by its link."""
        self._write(f"{project}/settings/mounts", "".join(f"{place}|{file}\n" for place, file in mounts.items()))
        lines = (f"{server.name} {server.product.port} {link}\n" for server, link in links.items())
        self._write(f"{project}/settings/servers", "".join(lines))
        service = self._program(name, image, ["./settings:/settings:ro"])
        for number, (server, link) in enumerate(links.items()):
            if link in VARIABLES:
                variable = f"SECOND_{link}" if number else link
                address = {"scheme": server.product.name, "host": server.name, "port": server.product.port}
                service["environment"][variable] = VARIABLES[link].format(**address)
        return service

    # The application's project

    def _own_project(self):
        layout, volumes = self.layout, {}
        web = self._application(volumes)
        services = {"web": web | {"scale": layout.replicas}}
        if layout.start_first:
            services["web"]["deploy"] = {"update_config": {"order": "start-first"}}
        if layout.second:
            services[layout.second] = web | ({"labels": {}} if layout.second == "cron" else {})
        services |= {each.name: self._server(each, volumes) for each in layout.servers if not each.elsewhere}
        networks = {"common": {"name": f"{self.other}_default", "external": True}} if self._has_common_network else {}
        return {"services": services, "volumes": volumes, "networks": networks}

    def _application(self, volumes):
        layout = self.layout
        links = {server: server.link for server in layout.servers}
        mounts = {mount.path: _written_at_stop(mount) for mount in layout.mounts}
        web = self._client("application", self.own, self.image, mounts, links)
        web["volumes"] += [self._volume(mount, volumes) for mount in layout.mounts]
        web["environment"]["SERVES_FIRST"] = "yes" * layout.serves_first
        web["depends_on"] = [server.name for server in layout.servers if server.link == "depends_on"]
        web["labels"] = dict(FOLLOWS)
        if any(mount.bulk for mount in layout.mounts):
            web["labels"]["fleetwarden.rollout"] = json.dumps({"snapshot": {"max_mb": 1}})
        if layout.servers:
            web["networks"] = ["default", *["common"] * any(server.elsewhere for server in layout.servers)]
        else:
            web["network_mode"] = "none"
        return web | {"restart": layout.restart}

    def _volume(self, mount, volumes):
        source = self.host_path(mount)
        if mount.kind == "anonymous":
            return {"type": "volume", "target": mount.path}
        if mount.kind in ("bind", "removable", "file"):
            return {"type": "bind", "source": str(source), "target": mount.path}
        entry = {"type": "volume", "source": source.name, "target": mount.path}
        volumes[source.name] = {}
        if mount.kind == "device":
            volumes[source.name] = {"driver_opts": {"type": "none", "o": "bind", "device": str(source)}}
        if mount.kind == "subpath":
            volumes[source.name] = {"name": self.subpath_volume(mount), "external": True}
            entry["volume"] = {"subpath": "inner"}
        return entry

    def subpath_volume(self, mount):
        return f"{self.own}_{self.host_path(mount).name}"

    def _server(self, server, volumes):
        product = server.product
        source = {"volume": f"{server.name}:", "bind": f"./{server.name}:", "anonymous": ""}[server.storage]
        if server.storage == "volume":
            volumes[server.name] = {}
        settings = {"PLACE": server.name, "FOLDER": product.folder, "PORT": str(product.port)}
        service = self._program("server", self.image_of(server), [source + product.folder], **settings)
        is_in_common = not server.elsewhere and (server.common_network or bool(server.other_user))
        return service | {
            "restart": "unless-stopped",
            "labels": FOLLOWS if server.updated else {},
            "ports": [f"{server.port}::{product.port}"] if server.port else [],
            "networks": ["default", *["common"] * is_in_common],
        }

    @property
    def _has_common_network(self):
        return any(each.elsewhere or each.common_network or each.other_user for each in self.layout.servers)

    # The other project

    def _other_project(self):
        layout, volumes = self.layout, {}
        services = {each.name: self._server(each, volumes) for each in layout.servers if each.elsewhere}
        if self._has_common_network or any(mount.neighbour for mount in layout.mounts):
            services["neighbour"] = self._neighbour()
        if layout.tool:
            services["tool"] = tool(f"{self.stacks}:/opt/stacks:{layout.tool}")
        return {"services": services, "volumes": volumes}

    def _neighbour(self):
        files, volumes = {}, []
        for number, mount in enumerate(each for each in self.layout.mounts if each.neighbour):
            source = self.host_path(mount) / (PART if mount.neighbour == "writes a part" else "")
            volumes.append(f"{source}:/shared{number}:{'ro' if mount.neighbour == 'reads' else 'rw'}")
            if mount.neighbour != "reads":
                files[mount.path] = f"/shared{number}/neighbour-rows"
        links = {server: server.other_user for server in self.layout.servers if server.other_user}
        service = self._client("neighbour", self.other, IMAGE, files, links)
        service["volumes"] += volumes
        return service if self._has_common_network else service | {"network_mode": "none"}


def tool(volume):
    """An idle container with a wide mount, like those of Dockge and Portainer's agent."""
    return {"image": IMAGE, "network_mode": "none", "volumes": [volume]}


def _written_at_stop(mount):
    """Of a folder that a neighbour writes to, only the databases are copied after the stop."""
    if mount.is_shared and mount.file == PLAIN_FILE:
        return ""
    return mount.path if mount.kind == "file" else f"{mount.path}/{mount.file}"
