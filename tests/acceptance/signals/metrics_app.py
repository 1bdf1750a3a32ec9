"""A server whose metric `jobs_waiting` is the number in the file `jobs-INDEX`, or 0. Arguments: its port and index."""

import sys
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        file = Path(f"jobs-{sys.argv[2]}")
        self.send_response(200)
        self.send_header("Content-Type", "text/plain")
        self.end_headers()
        self.wfile.write(f"jobs_waiting {file.read_text() if file.exists() else 0}\n".encode())


if __name__ == "__main__":
    HTTPServer(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()
