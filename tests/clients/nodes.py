"""Real nodes with data directories and closed listeners, and their admin API."""

from __future__ import annotations

import json
import secrets
import signal
from collections import Counter
from collections.abc import Sequence
from contextlib import closing
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Any

import yaml
from processes import Process, Sandbox
from waiting import WAIT_SECONDS, NotYet, eventually

CONFIG = Path(__file__).with_name("tollgate.yaml")
LISTENERS = ("grpc", "http", "admin")
SIGNALS = {
    "kill": signal.SIGKILL,
    "stop": signal.SIGTERM,
    "freeze": signal.SIGSTOP,
    "thaw": signal.SIGCONT,
}
ACTIONS = ("start", *SIGNALS)


class Nodes:
    """A cluster, or a single node if there is one name."""

    def __init__(self, sandbox: Sandbox, binary: Path, names: Sequence[str]) -> None:
        self._sandbox = sandbox
        self._binary = binary
        self._names = names
        self._ports = {
            kind: {name: sandbox.hold_port() for name in names} for kind in (*LISTENERS, "peer")
        }
        self.processes: dict[str, Process] = {}
        # No app may print any of these.
        self.secrets: set[str] = set()
        self._cluster_secret = secrets.token_hex(32)
        for name in names:
            self._write_config(name)
            self._start(name)
        self._admin_token = ""
        eventually(self._ensure_ready)
        self._admin_token = self._create_token("admin")
        self.billing_token = self._create_token("billing")
        self.service_token = self._create_token("caller", "--permission", "authorize")
        eventually(self._ensure_whole)

    def ports(self, listener: str) -> list[int]:
        return list(self._ports[listener].values())

    def apply(self, action: str, names: Sequence[str]) -> None:
        """Takes one of ACTIONS, and waits for its effect."""
        for name in names:
            if action == "start":
                self._start(name)
            else:
                self.processes[name].send(SIGNALS[action])
            if action in ("kill", "stop"):
                self.processes[name].wait()
        if action in ("start", "thaw"):
            eventually(self._ensure_whole)

    def create_key(self, client: str, tier: str) -> dict[str, str]:
        """Returns `key` and `key_id` once every node knows them."""
        request = {"client": client, "tier": tier}
        created = json.loads(eventually(lambda: self._call(self._names[0], "/v1/keys", request)))
        self.secrets.add(created["key"])
        # A node catches up before it lists keys.
        eventually(lambda: [self._call(name, f"/v1/keys?client={client}") for name in self._names])
        return {"key": created["key"], "key_id": created["issued"]["id"]}

    def totals(self, client: str) -> Counter[str]:
        """The hits on the client's bill, by limit."""
        history = self._call(self._names[0], f"/v1/usage/history?period=all&client={client}")
        totals: Counter[str] = Counter()
        for row in json.loads(history)["totals"]:
            totals[row["limit"]] += row["used"]
        return totals

    def _write_config(self, name: str) -> None:
        config = yaml.safe_load(CONFIG.read_text())
        for listener in LISTENERS:
            config["listeners"][listener]["address"] = f"127.0.0.1:{self._ports[listener][name]}"
        if len(self._names) == 1:
            config["node"]["data_dir"] = f"data-{name}"
        else:
            peers = self._ports["peer"].items()
            config["cluster"] = {
                "node": name,
                "members": {peer: {"address": f"127.0.0.1:{port}"} for peer, port in peers},
                "secret": "${env:CLUSTER_SECRET}",
                "data_dir": f"data-{name}",
                "durability": "os",
                # With the defaults, a busy machine causes elections.
                "heartbeat_interval": "60ms",
                "election_timeout": "300ms",
            }
        (self._sandbox.folder / f"{name}.yaml").write_text(yaml.safe_dump(config))

    def _env(self, name: str) -> dict[str, str]:
        socket = self._sandbox.folder / f"{name}.sock"
        return {
            "TOLLGATE_ADMIN_SOCKET": str(socket),
            "STATE_DIRECTORY": str(self._sandbox.folder / f"state-{name}"),
            "TOLLGATE_MARK_DIR": str(self._sandbox.folder / "marks"),
            "CLUSTER_SECRET": self._cluster_secret,
        }

    def _start(self, name: str) -> None:
        command = [str(self._binary), "serve", "--config", f"{name}.yaml"]
        self.processes[name] = self._sandbox.start(command, self._env(name))

    def _create_token(self, role: str, *options: str) -> str:
        create = ["admin", "token", "create", "--name", role, "--role", role, "-o", "name"]
        printed = self._sandbox.run([self._binary, *create, *options], self._env(self._names[0]))
        self.secrets.add(printed.strip())
        return printed.strip()

    def _ensure_ready(self) -> None:
        for name in self._names:
            self._call(name, "/readyz")

    def _ensure_whole(self) -> None:
        self._ensure_ready()
        if len(self._names) > 1:
            for name in self._names:
                status = self._call(name, "/v1/cluster")
                if not json.loads(status)["is_whole"]:
                    raise NotYet(f"node {name} reports a degraded cluster: {status}")

    def _call(self, name: str, path: str, body: Any = None) -> str:
        self.processes[name].ensure_running()
        headers = {"authorization": f"Bearer {self._admin_token}"} if self._admin_token else {}
        port = self._ports["admin"][name]
        try:
            with closing(HTTPConnection("127.0.0.1", port, timeout=WAIT_SECONDS)) as connection:
                if body is None:
                    connection.request("GET", path, headers=headers)
                else:
                    connection.request("POST", path, json.dumps(body), headers)
                response = connection.getresponse()
                text = response.read().decode()
        except (OSError, HTTPException) as error:
            raise NotYet(f"node {name} did not answer {path}: {error}") from None
        if response.status >= 300:
            raise NotYet(f"node {name} answered {path} with {response.status}: {text}")
        return text
