"""A fleet of Compose projects with long image names, in which one update has failed and another waits."""

import json

from tests.controllers.updates.test_updates import ADMIN, WATCH, Fleet

PATH = "a-rather-long-organisation/platform-engineering/storefront-web-application"


class Applications(Fleet):
    def begin(self, count):
        """`shop-web` has failed in 3.5.0, and 1.1.0 of `wiki-web` awaits approval."""
        self.policy(
            {"target": "wiki-web", "tier": "approval_required"},
            {"kind": "rollback_service", "tier": "approval_required"},
        )
        names = [
            "shop-web",
            "wiki-web",
            "wiki-db",
            *(f"app{number // 10}-worker-{number}" for number in range(count - 3)),
        ]
        self.environment["DOCKER_HOST"] = f"unix://{self.folder}/absent.sock"  # a service's page reads its usage
        services = [self._entry(name) for name in names]
        self.write("fleet.yml", json.dumps({"version": 1, "services": services}))
        self.restart()
        self.run(2)
        self.substrate.broken.add(self.release("shop", "3.5.0"))
        self.release("wiki", "1.1.0")
        self.run(14)
        return self

    def _entry(self, name):
        project, _, service = name.partition("-")
        entry = {"name": name, "docker": {"compose": {"project": project, "service": service}}, "watch": WATCH}
        self.substrate.boot(name, version=(image := f"{self.registry.host}/{PATH}-{project}:latest"))
        if service != "web":
            return entry
        self.substrate.pulled[image] = self.release(project, "3.4.0" if project == "shop" else "1.0.0").partition("@")[
            2
        ]
        return entry | {
            "follow": {"track": "digest", "interval_s": 4},
            "rollout": {"snapshot": ["/data"]} if project == "wiki" else {},
        }

    def release(self, project, version):
        return (
            f"{self.registry.host}/{PATH}-{project}:latest@{self.registry.push(f'{PATH}-{project}', 'latest', version)}"
        )

    def token(self, role="admin"):
        return self.plane.administration.create_token(ADMIN, name=role, roles=(role,), person="", for_s=None)["secret"]
