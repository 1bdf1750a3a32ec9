"""Runs in the rig's network namespace, and serves a file as a metrics API until stdin ends. Prints its port."""

import json
import ssl
import sys
from datetime import UTC, datetime
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread
from urllib.parse import parse_qs, urlsplit

GROUP = f"{sys.argv[4]}/v1beta1"
RESOURCE = {"name": "pods", "singularName": "", "namespaced": True, "kind": "PodMetrics", "verbs": ["get", "list"]}


class Handler(BaseHTTPRequestHandler):
    def log_message(self, *_):
        pass

    def do_GET(self):
        url = urlsplit(self.path)
        body = {"kind": "APIResourceList", "apiVersion": "v1", "groupVersion": GROUP, "resources": [RESOURCE]}
        if GROUP.startswith("external.") and "/namespaces/" in url.path:
            now = {"metricLabels": {}, "timestamp": f"{datetime.now(UTC):%Y-%m-%dT%H:%M:%SZ}"}
            items = [item | now for item in json.loads(Path(sys.argv[2]).read_text())]
            body = {"kind": "ExternalMetricValueList", "apiVersion": GROUP, "metadata": {}, "items": items}
        elif url.path.endswith("/pods"):
            app = parse_qs(url.query).get("labelSelector", [""])[0].removeprefix("app=")
            items = json.loads(Path(sys.argv[2]).read_text())
            items = [item for item in items if app in ("", item["metadata"]["labels"]["app"])]
            if "/namespaces/" in url.path:
                items = [item for item in items if item["metadata"]["namespace"] == url.path.split("/")[-2]]
            body = {"kind": "PodMetricsList", "apiVersion": GROUP, "metadata": {}, "items": items}
        self.send_response(200 if GROUP in url.path else 404)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())


if __name__ == "__main__":
    server = ThreadingHTTPServer((sys.argv[3], 0), Handler)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(f"{sys.argv[1]}/server.crt", f"{sys.argv[1]}/server.key")
    server.socket = tls.wrap_socket(server.socket, server_side=True)
    Thread(target=server.serve_forever, daemon=True).start()
    print(server.server_port, flush=True)
    sys.stdin.read()
