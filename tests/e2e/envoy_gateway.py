"""Runs the recipes of deploy/examples/envoy-gateway in the cluster that KUBECONFIG names.

The cluster needs three nodes, a default StorageClass and Tollgate's image. The suite removes what
it installs, except for Envoy Gateway's CRDs and the objects of its Helm hooks.
"""

from __future__ import annotations

import http.client
import json
import os
import re
import shlex
import subprocess
import tempfile
import time
import uuid
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path

import support
from support import ROOT, Failure, expect, run, wait_until

README = ROOT / "deploy/examples/envoy-gateway/README.md"
CHART = re.compile(r"oci://\S+/gateway-helm --version \S+")
README_PORT = "8888"
SYSTEM, EXAMPLE, TOLLGATE = "envoy-gateway-system", "tollgate-example", "tollgate"
SERVICE = "deployment/envoy-ratelimit"
WAIT_SECONDS = 180
# Longer than Helm's own timeout, so that Helm reports what it was waiting for.
COMMAND_SECONDS = 420
STEP_SECONDS = 600
DAY_SECONDS = 86_400


@dataclass(frozen=True)
class Response:
    status: int
    limit: int | None
    remaining: int | None


class Recipes:
    """The README's commands, and requests to the gateway that they create."""

    def __init__(self, chart: str | None, values: Sequence[str]) -> None:
        self.chart = chart
        self.values = values
        self.port = 0
        blocks = support.console_blocks(README)
        expect(len(blocks) == 9, f"{README} has {len(blocks)} console blocks: expected 9")
        self.set_up, self.install_service, self.try_service = blocks[:3]
        self.install_authorizer, self.try_authorizer = blocks[3:5]
        self.install_replicated = blocks[5]
        self.install_processor, self.try_processor, self.clean_up = blocks[6:]
        self.installed: list[Sequence[str]] = []

    def run(self, commands: Sequence[str]) -> None:
        """Runs commands of the README, and compares any output that it shows for them."""
        for command in commands:
            print(f"  $ {command}", flush=True)
            script = self.localize(command)
            assignment = re.fullmatch(r"(\w+)=\$\((.*)\)", script)
            if assignment:
                os.environ[assignment[1]] = shell(assignment[2])
                continue
            output = shell(script)
            shown = re.search(re.escape(command) + r"\n([^$`\n].*)", README.read_text())
            if shown:
                expect(output == shown[1], f"printed `{output}`, but the README has `{shown[1]}`")

    def install(self, commands: Sequence[str]) -> None:
        """Runs a block, unless an earlier step has."""
        if commands not in self.installed:
            self.installed.append(commands)
            self.run(commands)

    def localize(self, command: str) -> str:
        chart = CHART.search(command)
        if chart:
            words = [shlex.quote(self.chart) if self.chart else chart[0]]
            words += [f"-f {shlex.quote(file)}" for file in self.values]
            command = command.replace(chart[0], " ".join(words))
        return command.replace(f"localhost:{README_PORT}", f"localhost:{self.port}")

    @contextmanager
    def port_forward(self, command: str) -> Iterator[None]:
        """Runs the README's background command, on a free port."""
        words = shlex.split(command.removesuffix("&").replace(f"{README_PORT}:", ":"))
        with tempfile.NamedTemporaryFile() as log:
            process = subprocess.Popen(words, stdout=log, stderr=log)
            try:
                forwarding = wait_until(
                    "the port-forward",
                    WAIT_SECONDS,
                    lambda: re.search(r"from 127\.0\.0\.1:(\d+)", Path(log.name).read_text()),
                )
                self.port = int(forwarding[1])
                yield
            finally:
                process.terminate()
                process.wait()

    def connect(self) -> closing[http.client.HTTPConnection]:
        return closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=15))

    def request(self, path: str, headers: Mapping[str, str]) -> Response:
        with self.connect() as connection:
            return request(connection, path, headers)

    def request_as(self, user: str) -> Response:
        return self.request("/limited", {"x-user": user})

    def wait_for_limit(self, limit: int) -> None:
        """Probes as new users, so that waiting spends nobody's quota."""
        wait_until(
            f"a limit of {limit}",
            WAIT_SECONDS,
            lambda: self.request_as(uuid.uuid4().hex).limit == limit,
        )

    def expect_statuses(self, user: str, expected: Sequence[int]) -> None:
        statuses = [self.request_as(user).status for _ in expected]
        expect(statuses == list(expected), f"{user} got {statuses}: expected {expected}")


def shell(script: str) -> str:
    return run(["bash", "-ec", script], cwd=ROOT, timeout=COMMAND_SECONDS).strip()


def kubectl(namespace: str, *arguments: str) -> str:
    return run(["kubectl", "-n", namespace, *arguments], timeout=COMMAND_SECONDS).strip()


def request(
    connection: http.client.HTTPConnection,
    path: str,
    headers: Mapping[str, str],
    body: str | None = None,
) -> Response:
    try:
        connection.request("GET" if body is None else "POST", path, body, headers)
        response = connection.getresponse()
        response.read()
    except (OSError, http.client.HTTPException) as error:
        raise Failure(f"the request for {path} failed: {error!r}") from error

    def number(header: str) -> int | None:
        digits = re.match(r"\d+", response.getheader(header, ""))
        return int(digits[0]) if digits else None

    return Response(response.status, number("x-ratelimit-limit"), number("x-ratelimit-remaining"))


def restart(namespace: str, workload: str) -> None:
    """Returns when the new pods are ready and the old ones are gone."""
    labels = json.loads(kubectl(namespace, "get", workload, "-o=jsonpath={.spec.selector}"))
    selector = ",".join(f"{name}={value}" for name, value in labels["matchLabels"].items())

    def pods() -> set[str]:
        uids = "-o=jsonpath={.items[*].metadata.uid}"
        return set(kubectl(namespace, "get", "pods", "-l", selector, uids).split())

    old = pods()
    kubectl(namespace, "rollout", "restart", workload)
    kubectl(namespace, "rollout", "status", workload, "--timeout=6m")
    wait_until(f"the old pods of {workload} to end", WAIT_SECONDS, lambda: not old & pods())


def avoid_midnight() -> None:
    """The policy's counters reset at midnight in UTC, which must not fall within a step."""
    wait_until(
        "midnight to pass", 2 * STEP_SECONDS, lambda: -time.time() % DAY_SECONDS > STEP_SECONDS
    )


def patch_rules(operation: str, path: str, value: object) -> None:
    patch = [{"op": operation, "path": f"/spec/rateLimit/global/rules/{path}", "value": value}]
    kubectl(
        EXAMPLE, "patch", "backendtrafficpolicy/limited", "--type=json", "-p", json.dumps(patch)
    )


def rate_limit_service(recipes: Recipes) -> None:
    recipes.install(recipes.install_service)
    recipes.wait_for_limit(3)
    avoid_midnight()
    recipes.run(recipes.try_service)
    expect(recipes.request("/limited", {}) == Response(200, None, None), "no user was limited")

    print("  a changed limit keeps the counters", flush=True)
    patch_rules("replace", "0/limit/requests", 5)
    recipes.wait_for_limit(5)
    recipes.expect_statuses("bob", [200] * 4 + [429])

    print("  limits hold while the controller restarts, and change afterwards", flush=True)
    with ThreadPoolExecutor(1) as pool, recipes.connect() as connection:
        restarting = pool.submit(restart, SYSTEM, "deployment/envoy-gateway")
        statuses: Counter[int] = Counter()
        while not restarting.done():
            statuses[request(connection, "/limited", {"x-user": "ann"}).status] += 1
        restarting.result()
    print(f"  statuses: {dict(statuses)}", flush=True)
    # Ann's denied request counted, as in envoyproxy/ratelimit, so she had one request left.
    expect(statuses[200] == 1 and set(statuses) == {200, 429}, "expected one 200, then only 429")
    patch_rules("replace", "0/limit/requests", 2)
    recipes.wait_for_limit(2)
    recipes.expect_statuses("bob", [429])

    print("  an inserted rule moves the counters of later rules", flush=True)
    selector = {"headers": [{"name": "x-team", "type": "Distinct"}]}
    patch_rules(
        "add", "0", {"clientSelectors": [selector], "limit": {"requests": 4, "unit": "Day"}}
    )
    wait_until(
        "the inserted rule",
        WAIT_SECONDS,
        lambda: recipes.request("/limited", {"x-team": uuid.uuid4().hex}).limit == 4,
    )
    recipes.wait_for_limit(2)
    recipes.expect_statuses("bob", [200, 200, 429])
    inherited = recipes.request("/limited", {"x-team": "bob"})
    expect(inherited.status == 429, f"the new rule did not inherit a counter: {inherited}")

    print("  a new pod keeps the counters", flush=True)
    restart(SYSTEM, SERVICE)
    recipes.wait_for_limit(2)
    recipes.expect_statuses("bob", [429])


def external_authorizer(recipes: Recipes) -> None:
    recipes.install(recipes.install_authorizer)
    path = "/api/orders"
    wait_until("the policy", WAIT_SECONDS, lambda: recipes.request(path, {}).status == 401)
    recipes.run(recipes.try_authorizer)
    unknown = recipes.request(path, {"x-api-key": "unknown", "x-client-id": "acme"})
    expect(unknown.status == 401, f"an unknown key got {unknown}")
    labelled = kubectl(SYSTEM, "get", "pods", "-l", "tollgate-role=gateway", "-o=name")
    expect(labelled, "no Envoy pod has the label that Tollgate's NetworkPolicy admits")

    print("  a rolling restart fails no request, and keeps the counters", flush=True)
    create = "tollgate keys create --client load --limit plan=10000000/h -o name"
    key = kubectl(TOLLGATE, "exec", "tollgate-0", "--", *create.split())
    clients = {"load": {"x-api-key": key}, "acme": {"x-api-key": os.environ["KEY"]}}
    wait_until(
        "the key", WAIT_SECONDS, lambda: recipes.request(path, clients["load"]).status == 200
    )
    statuses: Counter[str] = Counter()
    with ThreadPoolExecutor(1) as pool, recipes.connect() as connection:
        restarting = pool.submit(restart, TOLLGATE, "statefulset/tollgate")
        while not restarting.done():
            for client, headers in clients.items():
                statuses[f"{client} {request(connection, path, headers).status}"] += 1
        restarting.result()
    print(f"  statuses: {dict(statuses)}", flush=True)
    expect(set(statuses) == {"load 200", "acme 429"}, "expected 200 for load, and 429 for acme")


def replicated_service(recipes: Recipes) -> None:
    recipes.install(recipes.install_service)
    recipes.install(recipes.install_authorizer)
    # Undoes the changes of the first step.
    kubectl(EXAMPLE, "apply", "-f", str(README.with_name("ratelimit.yaml")))
    recipes.wait_for_limit(3)
    avoid_midnight()
    recipes.expect_statuses("cy", [200, 200, 200, 429])
    recipes.install(recipes.install_replicated)
    # Only the cluster has no counter for this user.
    wait_until("the patch", WAIT_SECONDS, lambda: recipes.request_as("cy") == Response(200, 3, 2))
    recipes.expect_statuses("cy", [200, 200, 429])

    print("  a rolling restart fails no call, and keeps the counters", flush=True)
    statuses: Counter[str] = Counter()
    with ThreadPoolExecutor(1) as pool, recipes.connect() as connection:
        restarting = pool.submit(restart, TOLLGATE, "statefulset/tollgate")
        while not restarting.done():
            for kind, user in (("new", uuid.uuid4().hex), ("cy", "cy")):
                response = request(connection, "/limited", {"x-user": user})
                # After a failed call, Envoy allows the request without rate-limit headers.
                statuses[f"{kind} {response.status}, {response.remaining} left"] += 1
        restarting.result()
    print(f"  statuses: {dict(statuses)}", flush=True)
    expect(set(statuses) == {"new 200, 2 left", "cy 429, 0 left"}, "a call failed or miscounted")


def external_processor(recipes: Recipes) -> None:
    recipes.install(recipes.install_processor)
    path = "/v1/chat/completions"
    create = "tollgate keys create --client large --limit tokens=1000000/365d -o name"
    key = kubectl(TOLLGATE, "exec", "tollgate-0", "--", *create.split())
    headers = {"x-api-key": key, "content-type": "application/json"}

    def ask(prompt: str) -> Response:
        with recipes.connect() as connection:
            body = json.dumps({"model": "small", "prompt": prompt})
            return request(connection, path, headers, body)

    wait_until("the policy", WAIT_SECONDS, lambda: ask("").limit == 1_000_000)
    recipes.run(recipes.try_processor)

    print("  a prompt of 3 MB is charged its usage", flush=True)
    before, large, after = ask(""), ask("word" * 750_000), ask("")
    expect(large.status == 200, f"the large prompt got {large}")
    expect(after.remaining == (before.remaining or 0) - 60, f"{before}, and then {after}")


def refuse_unsafe_cluster() -> None:
    expect(os.environ.get("KUBECONFIG"), "KUBECONFIG is not set: set it to a disposable cluster")
    objects = [f"namespace/{name}" for name in (SYSTEM, EXAMPLE, TOLLGATE)]
    existing = run(["kubectl", "get", "--ignore-not-found", "-o=name", *objects]).split()
    expect(not existing, f"the cluster already has {', '.join(existing)}: use another cluster")


def clean_up(recipes: Recipes) -> list[str]:
    """Runs every command even if one fails, as after a partial setup, and returns the errors."""
    errors = []
    for command in recipes.clean_up:
        try:
            recipes.run([command])
        except Failure as failure:
            errors.append(str(failure))
    return errors


def main() -> None:
    parser = support.parser("envoy-gateway", __doc__)
    parser.add_argument(
        "--registry",
        default="docker.io/library",
        help="registry of the image (default: %(default)s, as for one loaded into kind)",
    )
    parser.add_argument(
        "--gateway-chart", type=os.path.abspath, metavar="PATH", help="local Envoy Gateway chart"
    )
    parser.add_argument(
        "--gateway-values",
        type=os.path.abspath,
        action="append",
        default=[],
        metavar="FILE",
        help="more values for Envoy Gateway's chart, such as local images",
    )
    options = parser.parse_args()
    recipes = Recipes(options.gateway_chart, options.gateway_values)
    steps = {
        "rate-limit-service": lambda: rate_limit_service(recipes),
        "external-authorizer": lambda: external_authorizer(recipes),
        "replicated-service": lambda: replicated_service(recipes),
        "external-processor": lambda: external_processor(recipes),
    }
    for name in options.only or []:
        expect(name in steps, f"unknown step `{name}`: expected {', '.join(steps)}")
    refuse_unsafe_cluster()
    # The README's commands run in the repository's root, where a relative path names another file.
    files = os.environ["KUBECONFIG"].split(os.pathsep)
    os.environ["KUBECONFIG"] = os.pathsep.join(os.path.abspath(file) for file in files if file)
    os.environ["REGISTRY"] = options.registry
    try:
        recipes.run(recipes.set_up[:-1])
        with recipes.port_forward(recipes.set_up[-1]):
            support.run_steps(steps, options.only)
    finally:
        errors = "\n".join(clean_up(recipes))
        if errors:
            print(errors, flush=True)
    expect(not errors, "the cleanup failed")


if __name__ == "__main__":
    support.exit_with(main)
