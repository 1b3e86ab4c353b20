"""A scripted node on loopback, and the responses that tests share."""

import json
import socket
import threading
import unittest
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

AUTHORIZE = "/v1/authorize"
SETTLE = "/v1/authorize/settle"
ABANDON = "/v1/authorize/abandon"
ALLOWED = {
    "verdict": "allowed",
    "identity": {"provider": "keys", "client": "acme", "roles": ["admin"], "newer": 1},
    "statuses": [
        {"verdict": "allowed", "remaining": 2**32 - 1, "remaining_64": 2**40, "limit": {"limit": 9}}
    ],
    "response": {"status": 200, "headers": {"ratelimit": "r=1"}, "body": ""},
}
HELD = {**ALLOWED, "hold": {"id": "h", "ticket": "secret-ticket", "reads": ["header:x-cost"]}}
RESERVED = {"decision": ALLOWED, "reservation": "r"}
DENIED = {
    "verdict": "denied",
    "statuses": [],
    "response": {"status": 429, "headers": {"retry-after": "7"}, "body": "slow down"},
}
OUTAGE = (503, {"error": "no_leader", "message": "no leader"})


def freeze(handler):
    handler.server.stopped.wait()


def drip(start):
    def respond(handler):
        handler.wfile.write(start)
        while not handler.server.stopped.wait(0.01):
            handler.wfile.write(b"a")

    return respond


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def handle(self):
        with suppress(OSError):
            super().handle()

    def do_POST(self):
        body = json.loads(self.rfile.read(int(self.headers.get("content-length", 0))) or "null")
        with self.server.changed:
            replies = self.server.replies.get(self.path, [{}])
            reply = replies.pop(0) if len(replies) > 1 else replies[0]
            self.server.calls(self.path).append(body)
            self.server.changed.notify_all()
        if callable(reply):
            reply(self)
            return
        status, data = reply if isinstance(reply, tuple) else (200, reply)
        content = data if isinstance(data, bytes) else json.dumps(data).encode()
        self.send_response_only(status)
        self.send_header("content-length", len(content))
        self.send_header("x-ratelimit-limit", 9)
        self.end_headers()
        self.wfile.write(content)

    do_GET = do_PUT = do_PATCH = do_POST


class Node(ThreadingHTTPServer):
    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.replies = {}
        self.received = {}
        self.changed = threading.Condition()
        self.stopped = threading.Event()
        threading.Thread(target=self.serve_forever, args=[0.01], daemon=True).start()

    def on(self, path, *replies):
        """Sends the replies in turn, and then repeats the last."""
        self.replies[path] = list(replies)

    def calls(self, path):
        return self.received.setdefault(path, [])

    def wait(self, path, count=1):
        with self.changed:
            assert self.changed.wait_for(lambda: len(self.calls(path)) >= count, 20), path
        return self.calls(path)[count - 1]

    def stop(self):
        self.stopped.set()
        self.shutdown()
        self.server_close()


class NodeTest(unittest.TestCase):
    def setUp(self):
        self.node = self.start_node()
        self.errors = []

    def start_node(self):
        node = Node()
        self.addCleanup(node.stop)
        return node

    def refusing_url(self):
        bound = socket.socket()
        self.addCleanup(bound.close)
        bound.bind(("127.0.0.1", 0))
        return f"http://127.0.0.1:{bound.getsockname()[1]}"

    def ends(self):
        return [(call["end"], call.get("status")) for call in self.node.calls(SETTLE)]
