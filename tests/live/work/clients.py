"""Stream answers from llama.cpp servers. It runs in a rig's network, with their possible addresses as its arguments.

Each line of its input is the length of an answer in seconds. Each line of its output is how one has ended.
"""

import json
import random
import sys
import time
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException
from threading import Thread

BODY = json.dumps({"prompt": "w1", "n_predict": 10**6, "ignore_eos": True, "stream": True})


def stream(address, seconds):
    """Return when the server took the request and whether it served it to the end, or None if it did not take it."""
    with closing(HTTPConnection(address, timeout=0.2)) as connection:
        try:
            connection.connect()
        except OSError:
            return None
        began = time.time()
        with suppress(OSError, HTTPException):
            connection.sock.settimeout(120)
            connection.request("POST", "/completion", BODY)
            response = connection.getresponse()
            if response.status == 503:  # it is still loading
                return None
            for line in response:
                if time.time() - began > seconds or b'"stop":true' in line:
                    return began, True
        return began, False


def answer(seconds):
    while (result := stream(random.choice(sys.argv[1:]), seconds)) is None:
        time.sleep(0.02)
    sys.stdout.write(json.dumps({"began": result[0], "stopped": time.time(), "finished": result[1]}) + "\n")
    sys.stdout.flush()


if __name__ == "__main__":
    for length in sys.stdin:
        Thread(target=answer, args=(float(length),)).start()
