"""A client of the Compose stack, which remembers the orders that were acknowledged."""

import re
import uuid
from threading import Event, Thread

from tests.histories.guarantees.story import BYSTANDER
from tests.histories.guarantees.world import Build

INTERVAL_S = 5


class Orders:
    def __init__(self, fleet):
        self.fleet, self.acknowledged, self._stopped = fleet, set(), Event()
        self._thread = Thread(target=self._place, daemon=True)
        self._thread.start()

    def _place(self):
        while not self._stopped.wait(INTERVAL_S):
            for address in self.fleet.addresses(BYSTANDER):
                key = uuid.uuid4().hex
                if self.fleet.site.network.request(address, 80, "POST", f"/orders/{key}", {})[0] == 200:
                    self.acknowledged.add(key)

    def close(self):
        self._stopped.set()
        self._thread.join()

    def lost(self):
        """Remove the project and read its volume, since the story may have left the database unable to start."""
        self.close()
        fleet = self.fleet
        fleet.compose("down", "--timeout=0")
        fleet.registry.set_connected(True)
        image = fleet.version(fleet.story.shape(BYSTANDER), Build())
        options = ("--rm", "--interactive", "--network=none", "--user=postgres", f"--volume={fleet.name}_db:/data")
        rows = fleet.docker("run", *options, image, "postgres", "--single", stdin="select id from orders\n")
        return self.acknowledged - set(re.findall(r'id = "(\w+)"', rows))
