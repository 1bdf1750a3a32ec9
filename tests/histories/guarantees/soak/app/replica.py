"""The entry point of every replica: `replica.py BUILD PORT`. It runs a program with the defects of that build.

It reports its start, readiness and end on the fleet's control socket, and receives faults there.
"""

import importlib
import json
import os
import signal
import socket
import sys
import time
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Event, Thread, Timer

EXITS = {"crash": (1, 1), "times_out": (15, 1), "late": (40, 1), "quits": (20, 0)}  # seconds, and exit code


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.respond(self.server.program.check)

    def do_POST(self):
        self.respond(lambda: self.server.program.order(self.path.rpartition("/")[2]))

    def respond(self, work):
        if self.server.hung.is_set():
            time.sleep(6)
            return
        status = 503
        with suppress(Exception):
            work()
            status = 200
        with suppress(OSError):
            self.send_response(status)
            self.end_headers()

    def log_message(self, *_):
        pass


class Replica:
    def __init__(self, tag):
        self.control, self.hung, self.program = socket.socket(socket.AF_UNIX), Event(), None
        self.ending = False
        self.control.connect(os.environ["CONTROL"])
        signal.signal(signal.SIGTERM, self.terminate)
        hello = {"service": os.environ["SERVICE"], "tag": tag, "host": socket.gethostname()}
        self.report(json.dumps(hello | {"misconfigured": "BAD" in os.environ}))
        self.commands = self.control.makefile()
        self.plan = json.loads(self.commands.readline())

    def report(self, line):
        with suppress(OSError):
            self.control.sendall(f"{line}\n".encode())

    def exit(self, code):
        self.ending = True
        self.report("exit")
        print(f"exiting with {code}", flush=True)
        os._exit(code)

    def terminate(self, *_):
        self.ending = True
        self.report("terminated")
        if self.program:
            self.program.stop()
        os._exit(0)

    def obey(self):
        for line in self.commands:
            if line != "hang\n":
                self.exit(int(line))
            self.hung.set()
            if self.program:
                self.program.hang()
        if not self.ending:  # the soak has died
            self.exit(1)

    def run(self, port):
        Thread(target=self.obey, daemon=True).start()
        behaviour = self.plan["behaviour"]
        if behaviour in EXITS:
            Timer(EXITS[behaviour][0], self.exit, EXITS[behaviour][1:]).start()
        if behaviour in ("crash", "times_out", "mute"):
            Event().wait()
        module, name = os.environ.get("PROGRAM", "programs.StandIn").split(".")
        self.program = getattr(importlib.import_module(module), name)()
        self.program.start(self.plan["schema"], self.plan["work_s"])
        server = ThreadingHTTPServer((os.environ.get("BIND", ""), port), Handler)
        server.program, server.hung = self.program, self.hung
        Thread(target=server.serve_forever, args=[None], daemon=True).start()
        self.report("ready")
        self.exit(self.program.wait())


if __name__ == "__main__":
    replica = Replica(sys.argv[1])
    try:
        replica.run(int(sys.argv[2]))
    except Exception as error:  # noqa: BLE001 (an unreported end would count as a kill)
        print(repr(error), flush=True)
        replica.exit(1)
