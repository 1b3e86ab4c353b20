"""Runs the Compose examples and the image's demo on the Docker engine in DOCKER_HOST.

The engine must run on this machine, because the examples mount files and publish their ports on
loopback: 10000, and 6070, 8000 and 8080 for the demo.
"""

from __future__ import annotations

import http.client
import itertools
import json
import os
import re
import secrets
import shlex
import shutil
import signal
import tempfile
import threading
import time
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path

from support import (
    ROOT,
    Failure,
    attempt,
    console_blocks,
    exit_with,
    expect,
    parser,
    run,
    run_steps,
    wait_until,
)

IMAGE = re.compile(r"(?<= )tollgate:\d+\.\d+\.\d+\S*")
NODES = ["tollgate-a", "tollgate-b", "tollgate-c"]
ENVOY_PORT = 10000
# The limit `per-user` in deploy/compose/cluster.yaml.
LIMIT, WINDOW_SECONDS = 2, 60
# More than the three concurrent retries that Envoy allows by default.
CALLERS = 8
# Each caller's pause between requests, which leaves the CPU to the cluster.
PACE_SECONDS = 0.04
# A caller returns to a user after this many others, so that a user's requests span a failover.
REVISIT_AFTER = (0, 5, 10, 20)
BUILD_SECONDS = 3600


@dataclass(frozen=True)
class Response:
    """An HTTP response. The status is 0 if none arrived."""

    status: int
    headers: Mapping[str, str]
    body: str


def request(port: int, path: str, headers: Mapping[str, str], body: str | None = None) -> Response:
    with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=10)) as connection:
        try:
            connection.request("GET" if body is None else "POST", path, body, dict(headers))
            response = connection.getresponse()
            received = {name.lower(): value for name, value in response.getheaders()}
            return Response(response.status, received, response.read().decode())
        except (OSError, http.client.HTTPException) as error:
            return Response(0, {}, repr(error))


def status_for(user: str) -> int:
    return request(ENVOY_PORT, "/", {"x-user": user}).status


@dataclass(frozen=True)
class Call:
    user: str
    status: int
    started: float
    ended: float


def summarize(calls: list[Call]) -> str:
    slowest = max(call.ended - call.started for call in calls)
    return f"{dict(Counter(call.status for call in calls))}, slowest {slowest:.2f} s"


class Load:
    """Steady requests through Envoy, with more for each user than the limit allows."""

    def __init__(self) -> None:
        self.calls: list[Call] = []
        self.stopped = threading.Event()

    @contextmanager
    def running(self) -> Iterator[None]:
        with ThreadPoolExecutor(CALLERS) as pool:
            callers = [pool.submit(self.call, caller) for caller in range(CALLERS)]
            try:
                yield
            finally:
                self.stopped.set()
            for caller in callers:
                caller.result()

    def call(self, caller: int) -> None:
        for newest in itertools.count():
            for age in REVISIT_AFTER:
                user, started = f"user-{caller}-{max(newest - age, 0)}", time.monotonic()
                self.calls.append(Call(user, status_for(user), started, time.monotonic()))
                if self.stopped.wait(PACE_SECONDS):
                    return

    def wait_for(self, count: int) -> None:
        total = len(self.calls) + count
        wait_until(f"{count} more requests", 120, lambda: len(self.calls) >= total)

    def verify(self) -> None:
        statuses = Counter(call.status for call in self.calls)
        print(f"  in total: {summarize(self.calls)}", flush=True)
        # Envoy does not retry a call that a killed node may have counted.
        expect(statuses.pop(500, 0) <= len(self.calls) // 10, "more than a tenth got 500")
        expect(set(statuses) == {200, 429}, f"expected only 200 and 429, got {dict(statuses)}")
        allowed = defaultdict(list)
        for call in self.calls:
            if call.status == 200:
                allowed[call.user].append(call)
        for user, calls in allowed.items():
            for first, last in zip(calls, calls[LIMIT:]):
                span = last.ended - first.started
                expect(span >= WINDOW_SECONDS, f"{user}: {LIMIT + 1} allowed within {span:.1f} s")


class Project:
    """A temporary copy of an example, under the name in COMPOSE_PROJECT_NAME."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory

    def shell(self, command: str) -> str:
        return run(["bash", "-ec", command], cwd=self.directory)

    def compose(self, *arguments: str) -> str:
        return run(["docker", "compose", *arguments], cwd=self.directory)

    def run_readme(self) -> list[int]:
        """Runs the README's first block, and returns the statuses that curl printed."""
        # One shell, so that nothing delays the first request after `up --wait`.
        printed = self.shell("\n".join(console_blocks(self.directory / "README.md")[0]))
        return [int(status) for status in re.findall(r"HTTP/1\.1 (\d{3})", printed)]

    def leaders(self) -> Counter[str]:
        """How many groups each service leads."""
        status = self.compose("exec", "-T", NODES[0], "tollgate", "cluster", "status", "-o", "json")
        return Counter(f"tollgate-{group['leader']}" for group in json.loads(status)["groups"])


class Suite:
    def __init__(self, name: str, image: str, rounds: int) -> None:
        self.name, self.image, self.rounds = name, image, rounds

    @contextmanager
    def project(self, example: str) -> Iterator[Project]:
        with tempfile.TemporaryDirectory(prefix="tollgate-e2e-") as temporary:
            directory = Path(temporary) / example
            unwanted = shutil.ignore_patterns("*.secret", ".env", "*.override.*")
            shutil.copytree(ROOT / "deploy" / example, directory, ignore=unwanted)
            file = directory / "compose.yaml"
            file.write_text(IMAGE.sub(self.image, file.read_text()))
            project = Project(directory)
            try:
                yield project
            except Failure:
                print(attempt(["docker", "compose", "logs", "--tail=9"], cwd=directory).stdout)
                raise
            finally:
                project.compose("down", "--volumes", "--timeout=0")

    def readme(self) -> None:
        for _ in range(self.rounds):
            with self.project("compose") as project:
                statuses = project.run_readme()
                expect(statuses == [200, 200, 429], f"the README's requests got {statuses}")
                page = (project.directory / "README.md").read_text()
                commands = re.findall(r"^\| `(docker [^`]+)` \|", page, re.MULTILINE)
                expect(commands, "the README has no table of commands")
                for command in commands:
                    project.shell(command)
                    status = status_for("alice")
                    expect(status == 429, f"after `{command}`, alice got {status} instead of 429")

    def agent_readme(self) -> None:
        for _ in range(self.rounds):
            with self.project("agent") as project:
                statuses = project.run_readme()
                expect(statuses == [200], f"the README's request got {statuses}")

    def kill(self) -> None:
        """Kills every node in each round, first the one that leads the most groups."""
        with self.project("compose") as project:
            project.run_readme()
            load = Load()
            with load.running():
                for _ in range(self.rounds):
                    remaining = list(NODES)
                    while remaining:
                        load.wait_for(200)
                        leaders = project.leaders()
                        node = max(remaining, key=leaders.__getitem__)
                        remaining.remove(node)
                        first = len(load.calls)
                        project.compose("kill", node)
                        load.wait_for(600)
                        project.compose("up", "--detach", "--wait")
                        summary = summarize(load.calls[first:])
                        print(f"  {node}, leader of {leaders[node]} groups: {summary}", flush=True)
            load.verify()

    def demo(self) -> None:
        """Runs the command in the Dockerfile's comment, and opens the link that it prints."""
        dockerfile = (ROOT / "deploy/docker/Dockerfile").read_text()
        command = re.findall(r"^# +docker run (.*)", dockerfile, re.MULTILINE)[0]
        arguments = [*shlex.split(command)[:-1], self.image]
        try:
            run(["docker", "run", "--detach", "--name", self.name, *arguments])
            link = re.compile(r"http://localhost:(\d+)/dashboard/#link=(\w+)")
            found = wait_until(
                "the dashboard's link", 60, lambda: link.search(run(["docker", "logs", self.name]))
            )
            open_dashboard(int(found[1]), found[2])
            status = request(8000, "/api/v2/users/7/orders", {}).status
            expect(status == 401, f"a request without an API key got {status} instead of 401")
        finally:
            attempt(["docker", "rm", "--force", self.name])


def open_dashboard(port: int, secret: str) -> None:
    """Sends the requests of a browser that follows a one-time link."""
    host = f"localhost:{port}"
    headers = {"host": host, "origin": f"http://{host}", "content-type": "application/json"}
    page = request(port, "/dashboard/", headers)
    expect(page.status == 200, f"cannot load the dashboard: {page}")
    session = request(port, "/dashboard/session", headers, json.dumps({"link": secret}))
    expect(session.status == 200, f"cannot redeem the link: {session}")
    headers["cookie"] = session.headers["set-cookie"].split(";")[0]
    headers["x-tollgate-session"] = json.loads(session.body)["session"]
    status = request(port, "/v1/status", headers)
    expect(status.status == 200, f"the session cannot read the status: {status}")


def isolate(name: str) -> None:
    """Leaves DOCKER_HOST as the only choice of engine, and `name` as the only project."""
    host = os.environ.get("DOCKER_HOST", "")
    expect(host, "DOCKER_HOST is not set: name the engine, such as unix:///var/run/docker.sock")
    expect(
        host.startswith("unix://"),
        f"DOCKER_HOST is `{host}`: the examples need an engine on this machine, at a unix:// path",
    )
    for variable in list(os.environ):
        if variable.startswith("COMPOSE_") or variable in ("DOCKER_CONTEXT", "BUILDX_BUILDER"):
            del os.environ[variable]
    os.environ["COMPOSE_PROJECT_NAME"] = name
    # The README's curl must not send its requests to a proxy.
    os.environ["no_proxy"] = "localhost"
    # The containers' user reads the secret.
    os.umask(0o022)


def main() -> None:
    options = parser("compose", __doc__)
    options.add_argument("--image", help="test this image of the engine instead of building one")
    options.add_argument("--rounds", type=int, default=5, help="repetitions (default: 5)")
    arguments = options.parse_args()
    expect(arguments.rounds > 0, f"--rounds must be at least 1, found {arguments.rounds}")
    name = f"tollgate-e2e-{secrets.token_hex(4)}"
    isolate(name)
    # Clean up after SIGTERM as after Ctrl-C.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    suite = Suite(name, arguments.image or f"{name}:test", arguments.rounds)
    steps = {
        "readme": suite.readme,
        "agent-readme": suite.agent_readme,
        "kill": suite.kill,
        "demo": suite.demo,
    }
    if arguments.image:
        run(["docker", "image", "inspect", suite.image])
        run_steps(steps, arguments.only)
        return
    print("e2e: building the image, which takes minutes; --image skips this", flush=True)
    build = ["docker", "build", "-t", suite.image, "-f", "deploy/docker/Dockerfile", "."]
    run([*build, "--build-arg", "DIST_OPTIONS=--fast"], cwd=ROOT, timeout=BUILD_SECONDS)
    try:
        run_steps(steps, arguments.only)
    finally:
        attempt(["docker", "image", "rm", suite.image])


if __name__ == "__main__":
    exit_with(main)
