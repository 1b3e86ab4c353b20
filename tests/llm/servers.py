"""Starts llama.cpp, Tollgate and Envoy on free ports of this machine, and stops them."""

import json
import os
import socket
import subprocess
import time
from collections.abc import Callable
from contextlib import ExitStack, closing
from http.client import HTTPConnection
from pathlib import Path
from string import Template

ROOT = Path(__file__).resolve().parents[2]
HOST = "127.0.0.1"
MODEL = "smol"
WAIT_SECONDS = 60


def wait_for(what: str, is_met: Callable[[], bool], seconds: float = WAIT_SECONDS) -> None:
    deadline = time.monotonic() + seconds
    while not is_met():
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited {seconds} s for {what}")
        time.sleep(0.05)


def free_port() -> int:
    with socket.create_server((HOST, 0)) as listener:
        return int(listener.getsockname()[1])


def call(port: int, path: str, body: object = None) -> tuple[int, bytes]:
    with closing(HTTPConnection(HOST, port, timeout=WAIT_SECONDS)) as connection:
        method, text = ("GET", None) if body is None else ("POST", json.dumps(body))
        connection.request(method, path, text, {"content-type": "application/json"})
        response = connection.getresponse()
        return response.status, response.read()


class Servers(ExitStack):
    """Owns the processes, whose files and logs are in `folder`."""

    def __init__(self, folder: Path) -> None:
        super().__init__()
        self.folder = folder
        self.environment = {k: v for k, v in os.environ.items() if not k.startswith("TOLLGATE_")}
        self.environment["TOLLGATE_ADMIN_SOCKET"] = str(folder / "admin.sock")
        self.environment["STATE_DIRECTORY"] = str(folder / "state")
        self.environment["TOLLGATE_MARK_DIR"] = str(folder / "marks")

    def start(self, command: list[str], port: int) -> None:
        log = self.folder / f"{Path(command[0]).name}-{port}.log"
        with log.open("wb") as output:
            process = subprocess.Popen(
                command, stdout=output, stderr=output, cwd=self.folder, env=self.environment
            )
        self.callback(process.wait)
        self.callback(process.kill)

        def is_listening() -> bool:
            assert process.poll() is None, f"{command[0]} exited:\n{log.read_text()}"
            with socket.socket() as probe:
                return probe.connect_ex((HOST, port)) == 0

        wait_for(command[0], is_listening)

    def llama(self) -> int:
        port = free_port()
        command = [os.environ["TOLLGATE_LLAMA_SERVER"], "--model", os.environ["TOLLGATE_MODEL"]]
        options = f"--host {HOST} --port {port} --alias {MODEL} --threads 1 --parallel 1 --temp 0"
        options += " --ctx-size 2048 --embeddings --pooling mean"
        self.start(command + options.split(), port)
        wait_for("the model to load", lambda: call(port, "/health")[0] == 200)
        return port

    def tollgate(self, **values: int) -> None:
        template = Template(Path(__file__).with_name("tollgate.yaml.in").read_text())
        (self.folder / "tollgate.yaml").write_text(template.substitute(values))
        command = [os.environ["TOLLGATE_BIN"], "serve", "--config", "tollgate.yaml"]
        self.start(command, values["edge"])
        wait_for("the admin socket", (self.folder / "admin.sock").exists)

    def create_key(self, client: str) -> str:
        command = [os.environ["TOLLGATE_BIN"], "keys", "create", "--client", client, "-o", "name"]
        done = subprocess.run(
            command,
            cwd=self.folder,
            env=self.environment,
            text=True,
            capture_output=True,
            check=False,
        )
        assert done.returncode == 0, done.stderr
        return done.stdout.strip()

    def envoy(self, recipe: str, tollgate: int, upstream: int) -> int:
        """Runs a published recipe, with other ports, and with a short timeout for `x-late`."""
        port = free_port()
        text = (ROOT / "deploy/examples" / recipe / "envoy.yaml").read_text()
        late = "{match: {prefix: /, headers: [name: x-late]}, route: {cluster: api, timeout: 0.1s}}"
        text = text.replace("- {match: {prefix: /},", f"- {late}\n{' ' * 14}- {{match: {{prefix: /}},")
        for old, new in {10000: port, 8081: tollgate, 3000: upstream}.items():
            assert f"port_value: {old}}}" in text, f"the recipe no longer uses port {old}"
            text = text.replace(f"port_value: {old}}}", f"port_value: {new}}}")
        options = ["--disable-hot-restart", "--concurrency", "1", "--config-yaml", text]
        self.start([os.environ["TOLLGATE_ENVOY"], *options], port)
        return port
