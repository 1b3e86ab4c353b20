"""Starts the apps that the scenarios call, and checks what they print."""

from __future__ import annotations

import signal
import socket
from collections.abc import Iterable

from nodes import Nodes
from packages import Package
from processes import Sandbox
from proxy import Proxy
from waiting import Failure, NotYet, eventually

# Long enough for a frozen node and an election on a busy machine. An outage takes all of it.
TIMEOUT_MS = 8000
# No node fails behind the proxy.
PROXIED_TIMEOUT_MS = 4000
# Keys and tokens start with a public ID. This much of their end is enough to recognize them.
SECRET_CHARS = 20


class App:
    """One process. `setup` is a scenario's `app`."""

    def __init__(
        self, sandbox: Sandbox, nodes: Nodes, package: Package, variant: str, setup: str
    ) -> None:
        self.language = package.language
        self.name = f"{package.language}-{variant}"
        self.proxy: Proxy | None = None
        self.port = 0
        env = client_env(nodes, package) | proxy_env(sandbox.hold_port())
        command = [*package.app, variant]
        if setup == "example":
            self.port = sandbox.hold_port()
            env["PORT"] = str(self.port)
            command = [word.replace("$PORT", env["PORT"]) for word in package.example]
        elif setup == "proxied":
            self.proxy = Proxy(nodes.ports(package.listener)[0], package.listener == "grpc")
            env["TOLLGATE_URL"] = urls([self.proxy.port])
            env["TIMEOUT_MS"] = str(PROXIED_TIMEOUT_MS)
        elif setup == "bad_token":
            env["TOLLGATE_TOKEN"] = mistype(nodes.service_token)
            nodes.secrets.add(env["TOLLGATE_TOKEN"])
        elif setup != "direct":
            raise Failure(f"there is no app `{setup}`; README.md lists them")
        self.process = sandbox.start(command, env)

    def wait_until_listening(self) -> None:
        eventually(self._connect)

    def stop(self) -> None:
        self.process.ensure_running()
        self.process.send(signal.SIGTERM)
        self.process.wait()

    def ensure_no_leak(self, secrets: Iterable[str]) -> None:
        output = self.process.output()
        for secret in secrets:
            before, found, _ = output.partition(secret[-SECRET_CHARS:])
            if found:
                raise Failure(f"{self.name} printed a key or token: {before[-300:]}")

    def _connect(self) -> None:
        self.process.ensure_running()
        if not self.port:
            line, newline, _ = self.process.stdout.read_text().partition("\n")
            if not newline:
                raise NotYet(f"{self.name} has not printed its port")
            self.port = int(line)
        try:
            socket.create_connection(("127.0.0.1", self.port)).close()
        except OSError as error:
            raise NotYet(f"{self.name} does not listen: {error}") from None


def client_env(nodes: Nodes, package: Package) -> dict[str, str]:
    return {
        **package.env,
        "TOLLGATE_URL": urls(nodes.ports(package.listener)),
        "TOLLGATE_TOKEN": nodes.service_token,
        "TIMEOUT_MS": str(TIMEOUT_MS),
        "ADMIN_URL": urls(nodes.ports("admin")[:1]),
        "ADMIN_TOKEN": nodes.billing_token,
    }


def proxy_env(port: int) -> dict[str, str]:
    """Names a proxy that accepts no connection, so that a client which uses it fails."""
    env = {"NODE_USE_ENV_PROXY": "1", "NO_PROXY": "", "no_proxy": ""}
    for name in ("HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY"):
        env[name] = env[name.lower()] = urls([port])
    return env


def mistype(secret: str) -> str:
    return secret[:-1] + ("1" if secret.endswith("0") else "0")


def urls(ports: Iterable[int]) -> str:
    return ",".join(f"http://127.0.0.1:{port}" for port in ports)
