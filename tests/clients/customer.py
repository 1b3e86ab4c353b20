"""A customer of one app, who takes a scenario's steps and compares the responses."""

from __future__ import annotations

import json
import re
import threading
import time
from contextlib import ExitStack, closing
from http.client import HTTPConnection, HTTPException, HTTPResponse
from string import Template
from typing import Any

from apps import App, mistype
from nodes import Nodes
from waiting import WAIT_SECONDS, Failure, NotYet, eventually, in_parallel

Step = dict[str, Any]

# A hold expires 20 to 25 s after its request ends. A longer wait would pass without a settlement.
SETTLE_SECONDS = 12
# Leaves the nodes enough CPU to restart under the traffic of all apps.
TRAFFIC_PAUSE_SECONDS = 0.02
POST_DEFAULTS: dict[str, Step] = {
    "check": {"hits": 1, "fail_open": False},
    "reserve": {"hits": 1},
    "billing": {},
}
FIELDS = {
    *POST_DEFAULTS,
    *("get", "open", "abort", "stream_age", "totals", "logged", "together"),
    *("key", "times", "proxy", "status", "headers", "json", "after", "seconds_min"),
}


class Customer:
    def __init__(self, app: App, nodes: Nodes, client: str, tier: str) -> None:
        self.app = app
        self.failure = ""
        self.rounds = 0
        self._nodes = nodes
        self._values = {"client": client, **nodes.create_key(client, tier)}
        self._values["wrong_key"] = mistype(self._values["key"])
        nodes.secrets.add(self._values["wrong_key"])
        self._stream = ExitStack()
        self._stream_start = 0.0
        self._totals: dict[str, int] = {}
        self._logged_bytes = app.process.stderr.stat().st_size

    def take(self, step: Step) -> None:
        """Records a failure, and takes no steps after it."""
        if self.failure:
            return
        try:
            self._run(json.loads(Template(json.dumps(step)).substitute(self._values)))
        except Failure as error:
            lines = [f"{self.app.name}: {error}", f"in the step {json.dumps(step)}"]
            self.failure = "\n  ".join(lines + self._logged_lines()[-5:])
            self._stream.close()

    def repeat(self, steps: list[Step], done: threading.Event) -> None:
        while not done.wait(TRAFFIC_PAUSE_SECONDS):
            for step in steps:
                self.take(step)
            self.rounds += 1
        self._values["rounds"] = str(self.rounds)

    def ensure_totals(self) -> None:
        """Compares the bill with the latest `totals` step."""
        if self._totals and not self.failure:
            eventually(self._compare_totals, SETTLE_SECONDS)

    def _run(self, step: Step) -> None:
        if unknown := step.keys() - FIELDS:
            raise Failure(f"unknown fields {sorted(unknown)}; README.md lists the known ones")
        if "proxy" in step:
            if self.app.proxy is None:
                raise Failure("`proxy` needs `app: proxied`")
            with self.app.proxy.injecting(step.pop("proxy")):
                self._run(step)
        elif "together" in step:
            in_parallel(self._run, step["together"])
        elif "totals" in step:
            self._totals = {limit: int(total) for limit, total in step["totals"].items()}
            self.ensure_totals()
        elif "abort" in step:
            self._stream.close()
        elif "stream_age" in step:
            time.sleep(max(0, self._stream_start + step["stream_age"] - time.monotonic()))
        elif "logged" in step:
            eventually(self._ensure_logged, SETTLE_SECONDS)
        else:
            start = time.monotonic()
            for _ in range(step.get("times", 1)):
                eventually(lambda: self._request(step), SETTLE_SECONDS)
            seconds = time.monotonic() - start
            if seconds < step.get("seconds_min", 0):
                raise Failure(f"the requests took only {seconds:.2f} s")

    def _request(self, step: Step) -> None:
        connection = HTTPConnection("127.0.0.1", self.app.port, timeout=WAIT_SECONDS)
        with ExitStack() as resources:
            resources.enter_context(closing(connection))
            try:
                self._send(connection, step)
                response = resources.enter_context(connection.getresponse())
                body = response.readline() if "open" in step else response.read()
            except (OSError, HTTPException) as error:
                self.app.process.ensure_running()
                # Some servers close the connection after a panic.
                if isinstance(error, ConnectionResetError) and "closed" in listed(step, "status"):
                    return
                raise Failure(f"no response: {error!r}") from None
            compare(step, response, body)
            if "open" in step:
                self._stream = resources.pop_all()
                self._stream_start = time.monotonic()
        if "billing" in step:
            keys = {name: json.loads(body)[name] for name in ("key", "revoked")}
            self._values.update(keys)
            self._nodes.secrets.update(keys.values())

    def _send(self, connection: HTTPConnection, step: Step) -> None:
        for call, defaults in POST_DEFAULTS.items():
            if call in step:
                body = json.dumps({**defaults, **step[call]})
                connection.request("POST", f"/{call}", body, {"content-type": "application/json"})
                return
        key = step.get("key", self._values["key"])
        headers = {} if key is None else {"x-api-key": key}
        connection.request("GET", step.get("get") or step["open"], headers=headers)

    def _compare_totals(self) -> None:
        client = self._values["client"]
        totals = self._nodes.totals(client)
        if any(totals[limit] != total for limit, total in self._totals.items()):
            raise NotYet(f"{client} is billed {dict(totals)}, expected {self._totals}")

    def _ensure_logged(self) -> None:
        if not self._logged_lines():
            raise NotYet("the app has logged no error")

    def _logged_lines(self) -> list[str]:
        logged = self.app.process.stderr.read_bytes()[self._logged_bytes :]
        return logged.decode(errors="replace").splitlines()


def compare(step: Step, response: HTTPResponse, body: bytes) -> None:
    found = f"got {response.status} {body[:300].decode(errors='replace').strip()}"
    if response.status in listed(step, "after"):
        raise NotYet(found)
    statuses = listed(step, "status") or [200]
    if response.status not in statuses:
        raise Failure(f"{found}, expected the status {statuses}")
    for name, pattern in step.get("headers", {}).items():
        value = response.getheader(name)
        if value is None or not re.fullmatch(pattern, value):
            raise Failure(f"the header {name} is {value!r}, expected {pattern!r}")
    if "json" in step:
        try:
            fields = json.loads(body)
        except ValueError:
            raise Failure(f"{found}, expected JSON") from None
        if any(fields.get(name) != value for name, value in step["json"].items()):
            raise Failure(f"{found}, expected {json.dumps(step['json'])}")


def listed(step: Step, field: str) -> list[Any]:
    value = step.get(field, [])
    return value if isinstance(value, list) else [value]
