"""Runs in a pod, and calls Tollgate in each way that a caller has, without retries.

It is also Envoy's upstream. `GET /report` returns the results since the previous report.
"""

from __future__ import annotations

import http.client
import itertools
import json
import os
import threading
import time
from collections import Counter
from dataclasses import asdict, dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

INTERVAL_SECONDS = 0.05
TIMEOUT_SECONDS = 3
ERRORS_MAX = 5
# The limit `small` in load-values.yaml, and the calls that each of its users makes.
SMALL_LIMIT = 5
CALLS_PER_USER = 8


@dataclass
class Tally:
    calls: int = 0
    failed: int = 0
    slowest_seconds: float = 0
    errors: list[str] = field(default_factory=list)


lock = threading.Lock()
tallies: dict[str, Tally] = {}
allowed: Counter[str] = Counter()
last_failure = 0.0


class Caller:
    """One way in. It sends one request at a time."""

    def __init__(self, name: str, address: str, keeps_alive: bool) -> None:
        self.name, self.keeps_alive = name, keeps_alive
        self.connection = http.client.HTTPConnection(address, timeout=TIMEOUT_SECONDS)

    def call(self, path: str, headers: dict[str, str], body: str | None, expected: set[int]) -> int:
        global last_failure
        started = time.monotonic()
        try:
            self.connection.request("POST" if body else "GET", path, body, headers)
            response = self.connection.getresponse()
            status, text = response.status, response.read().decode(errors="replace")
        except (OSError, http.client.HTTPException) as error:
            status, text = 0, repr(error)
        if not self.keeps_alive or not status:
            self.connection.close()
        with lock:
            tally = tallies.setdefault(self.name, Tally())
            tally.calls += 1
            tally.slowest_seconds = max(tally.slowest_seconds, time.monotonic() - started)
            if status not in expected:
                tally.failed += 1
                last_failure = time.monotonic()
                if len(tally.errors) < ERRORS_MAX:
                    tally.errors.append(f"{time.strftime('%T')} {status} {text[:200]}")
        return status

    def check(self, limit: str, user: str, expected: set[int]) -> int:
        subject = {"limit": {"name": limit, "values": {"user": user}}}
        return self.call("/v1/check", {}, json.dumps({"subject": subject}), expected)

    def send(self, number: int) -> None:
        if self.name == "limited":
            # The first user stays at its limit throughout; the others reach theirs under way.
            user = f"small-{number // 2 // CALLS_PER_USER if number % 2 else 0}"
            status = self.check("small", user, {200, 429})
        elif self.name == "envoy":
            user, status = self.name, self.call("/", {"x-user": self.name}, None, {200})
        elif self.name == "edge":
            user, status = self.name, self.call("/", {"x-api-key": os.environ["KEY"]}, None, {200})
        else:
            user, status = self.name, self.check("per-user", self.name, {200})
        with lock:
            allowed[user] += status == 200

    def run(self) -> None:
        for number in itertools.count():
            started = time.monotonic()
            self.send(number)
            time.sleep(max(0, started + INTERVAL_SECONDS - time.monotonic()))


def report() -> dict[str, object]:
    with lock:
        small = {user: hits for user, hits in allowed.items() if user.startswith("small-")}
        result = {
            "callers": {name: asdict(tally) for name, tally in tallies.items()},
            "acknowledged": {user: hits for user, hits in allowed.items() if user not in small},
            "over_limit": sum(max(0, hits - SMALL_LIMIT) for hits in small.values()),
            "seconds_since_failure": time.monotonic() - last_failure,
        }
        tallies.clear()
        return result


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_GET(self) -> None:
        body = json.dumps(report()).encode() if self.path == "/report" else b"the API"
        self.send_response(200)
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, format: str, *args: object) -> None:
        pass


if __name__ == "__main__":
    for caller in [
        Caller("envoy", "127.0.0.1:10000", True),
        Caller("service", "tollgate-api:8080", False),
        Caller("keep-alive", "tollgate-api:8080", True),
        Caller("limited", "tollgate-api:8080", True),
        Caller("edge", "tollgate-edge:80", True),
    ]:
        threading.Thread(target=caller.run, daemon=True).start()
    ThreadingHTTPServer(("", 8080), Handler).serve_forever()
