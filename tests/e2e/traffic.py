"""Runs in a pod, calls routes through the edges without retries, and is their upstream.

`GET /call?keyless=A&keyed=B` replaces the paths that it calls, once the calls in flight have ended.
`GET /report` returns what happened since the previous report.
"""

from __future__ import annotations

import http.client
import json
import os
import threading
from collections import Counter
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, urlsplit

INTERVAL_SECONDS = 0.15
TIMEOUT_SECONDS = 10
CONTROL_PORT = 8080
UPSTREAM_PORTS = {"public": 8081, "protected": 8082}

lock = threading.Lock()
# By path, whether the call had a key, and answer.
answers: Counter[tuple[str, bool, str]] = Counter()
# The requests that reached an upstream, by the limits of the route that forwarded them.
served: Counter[str] = Counter()
# The requests without a key, by the upstream that they reached.
keyless: Counter[str] = Counter()


class Caller(threading.Thread):
    """Calls one path. With a key it keeps its connection; without, it reaches every edge."""

    def __init__(self, path: str, has_key: bool) -> None:
        super().__init__(daemon=True)
        self.path, self.has_key, self.stopped = path, has_key, threading.Event()
        self.connection = http.client.HTTPConnection("tollgate-edge", timeout=TIMEOUT_SECONDS)

    def call(self) -> str:
        headers = {"x-api-key": os.environ["KEY"], "x-has-key": "1"} if self.has_key else {}
        try:
            self.connection.request("GET", self.path, None, headers)
            response = self.connection.getresponse()
            body = response.read().decode(errors="replace")
        except (OSError, http.client.HTTPException) as error:
            self.connection.close()
            return type(error).__name__
        if not self.has_key:
            self.connection.close()
        if response.status in (401, 404):
            return str(response.status)
        return f"{response.status} {response.getheader('x-pod') or body[:200]}"

    def run(self) -> None:
        while not self.stopped.wait(INTERVAL_SECONDS):
            answer = self.call()
            with lock:
                answers[self.path, self.has_key, answer] += 1
        self.connection.close()


callers: list[Caller] = []


def call(paths: dict[str, list[str]]) -> None:
    for caller in callers:
        caller.stopped.set()
    for caller in callers:
        caller.join()
    callers[:] = [Caller(path, kind == "keyed") for kind in paths for path in paths[kind]]
    for caller in callers:
        caller.start()


def report() -> str:
    with lock:
        result = json.dumps({"answers": [*answers.items()], "served": served, "keyless": keyless})
        for counter in (answers, served, keyless):
            counter.clear()
        return result


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def answer(self) -> str:
        for upstream, port in UPSTREAM_PORTS.items():
            if port == self.connection.getsockname()[1]:
                route = self.headers.get("x-route", "")
                with lock:
                    served.update(route.split()[1:])
                    keyless[upstream] += "x-has-key" not in self.headers
                return f"{upstream} {route}"
        url = urlsplit(self.path)
        if url.path == "/call":
            call(parse_qs(url.query))
        return report() if url.path == "/report" else "{}"

    def do_GET(self) -> None:
        body = self.answer().encode()
        self.send_response(200)
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, format: str, *args: object) -> None:
        pass


class Server(ThreadingHTTPServer):
    # The default of 5 would drop connections when all callers start at once.
    request_queue_size = 128


if __name__ == "__main__":
    for port in UPSTREAM_PORTS.values():
        threading.Thread(target=Server(("", port), Handler).serve_forever, daemon=True).start()
    Server(("", CONTROL_PORT), Handler).serve_forever()
