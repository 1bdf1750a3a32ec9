"""The RQ worker class of the how-to."""

import rq


class Worker(rq.Worker):
    stopping = False

    def request_stop(self, signum, frame):
        self.log.info("warm shutdown requested")
        self.stopping = True

    def dequeue_job_and_maintain_ttl(self, timeout, max_idle_time=None):
        while not self.stopping:
            if taken := super().dequeue_job_and_maintain_ttl(1, 1):
                return taken
        return None
