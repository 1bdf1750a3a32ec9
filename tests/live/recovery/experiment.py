"""The setup of every case: two arms side by side, and a plane on the second."""

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from threading import BoundedSemaphore

from tests.live.recovery.arms.docker import ComposeArm, SwarmArm
from tests.live.recovery.arms.kubernetes import KubernetesArm
from tests.live.recovery.plane import Plane
from tests.live.recovery.shapes import COMPOSE, KUBERNETES, SWARM
from tests.live.recovery.waiting import check_interrupted

ARMS = {COMPOSE: ComposeArm, SWARM: SwarmArm, KUBERNETES: KubernetesArm}
STARTING = BoundedSemaphore(3)  # a start needs the CPU; afterwards a case mostly waits


def in_both(arms, action):
    with ThreadPoolExecutor(2) as pool:
        return list(pool.map(action, arms))


@contextmanager
def side_by_side(shape, site, checkout, folder, launch):
    """Yield the arms, alone and managed, and the plane, which `launch(arms, plane)` has started."""
    arms = [ARMS[shape.platform](shape, site, folder / name) for name in ("alone", "managed")]
    with ExitStack() as stack:
        for arm in arms:
            stack.callback(arm.probes.shutdown)
        stack.callback(in_both, arms, lambda arm: arm.remove())
        with STARTING:
            check_interrupted()
            in_both(arms, lambda arm: (arm.create(), arm.wait_until_serving()))
            plane = stack.enter_context(closing(Plane(folder, checkout, arms[1])))
            plane.adopt()
            launch(arms, plane)
        yield arms, plane
        plane.save_histories()


class Sampler:
    """Calls `take(arm)` for both arms together, at most once a second."""

    def __init__(self, arms, take):
        self.arms, self.take, self.start = arms, take, time.monotonic()
        self.series, self.times_s = ([], []), []

    def tick(self):
        check_interrupted()
        if self.times_s:
            time.sleep(max(0, self.start + self.times_s[-1] + 1 - time.monotonic()))
        self.times_s.append(time.monotonic() - self.start)
        for series, sample in zip(self.series, in_both(self.arms, self.take), strict=True):
            series.append(sample)

    def observe(self, samples, until=lambda: False):
        for _ in range(samples):
            self.tick()
            if until():
                return

    def during(self, action):
        """Apply an action to both arms, and sample until it has returned."""
        with ThreadPoolExecutor(1) as pool:
            acting = pool.submit(in_both, self.arms, action)
            while not acting.done():
                self.tick()
            acting.result()
