"""Clients of a proxy: requests at a constant rate, whether or not the earlier ones have been answered."""

import time
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from threading import Event, Thread
from typing import NamedTuple

RATE = 50  # requests a second
SLOW_EVERY = 11  # a prime, so that round robin gives slow requests to every replica
RECENT = 50  # quick responses that show which replicas the proxy uses


class Response(NamedTuple):
    sent_s: float
    slow: bool
    status: int | str  # or the error
    body: str

    @property
    def ok(self):
        return self.status == 200 and self.body.endswith("\n")


class Load:
    """Slow requests are POSTs, which a proxy does not repeat: one that is cut off fails."""

    def __init__(self, arm):
        self.arm, self.responses = arm, []
        self.stopped, self.clients, self.sender = Event(), ThreadPoolExecutor(4 * RATE), Thread(target=self.send)
        self.start, self.sent = time.monotonic(), []

    def __enter__(self):
        self.sender.start()
        return self

    def __exit__(self, error, *_):
        """Wait for the open requests."""
        self.stopped.set()
        self.sender.join()
        self.clients.shutdown(cancel_futures=error is not None)
        for request in () if error else self.sent:
            request.result()

    def send(self):
        for number in count():
            if self.stopped.wait(self.start + number / RATE - time.monotonic()):
                return
            self.sent.append(self.clients.submit(self.request, slow=number % SLOW_EVERY == 0))

    def request(self, *, slow):
        sent_s = round(time.monotonic() - self.start, 2)
        response = self.arm.request("POST", "/cgi-bin/slow") if slow else self.arm.request("GET", "/")
        self.responses.append(Response(sent_s, slow, *response))

    def failed(self):
        return [response for response in self.responses if not response.ok]

    def summary(self):
        return f"{len(self.failed())} of {len(self.responses)}"

    def replicas(self):
        """The (version, identity) of those that gave the recent responses.  Empty unless all of them succeeded."""
        recent = [response for response in self.responses[-2 * RECENT :] if not response.slow][-RECENT:]
        if len(recent) < RECENT or not all(response.ok for response in recent):
            return set()
        return {tuple(response.body.split()) for response in recent}
