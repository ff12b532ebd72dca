"""A mock of the Kubernetes API on 127.0.0.1:6443 that serves Secrets and ConfigMaps over HTTPS.

Its argument is a directory with api.crt, api.key, token, and each object's entries in secrets/NAMESPACE/NAME/ or
configmaps/NAMESPACE/NAME/.
"""

import base64
import json
import re
import ssl
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

ROOT = Path(sys.argv[1])


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        found = re.fullmatch(r"/api/v1/namespaces/([a-z0-9-]+)/(secrets|configmaps)/([a-z0-9-]+)", self.path)
        if self.headers.get("Authorization") != "Bearer " + (ROOT / "token").read_text().strip():
            self.respond(401, {"kind": "Status", "reason": "Unauthorized"})
        elif not found or not (entries := ROOT / found[2] / found[1] / found[3]).is_dir():
            self.respond(404, {"kind": "Status", "reason": "NotFound"})
        elif found[2] == "secrets":
            data = {file.name: base64.b64encode(file.read_bytes()).decode() for file in entries.iterdir()}
            self.respond(200, {"kind": "Secret", "apiVersion": "v1", "type": "Opaque", "data": data})
        else:
            data = {file.name: file.read_text() for file in entries.iterdir()}
            self.respond(200, {"kind": "ConfigMap", "apiVersion": "v1", "data": data})

    def respond(self, status: int, body: dict[str, object]) -> None:
        encoded = json.dumps(body).encode()
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(encoded)))
        self.end_headers()
        self.wfile.write(encoded)


context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.load_cert_chain(ROOT / "api.crt", ROOT / "api.key")
server = ThreadingHTTPServer(("127.0.0.1", 6443), Handler)
server.socket = context.wrap_socket(server.socket, server_side=True)
print("listening", flush=True)
server.serve_forever()
