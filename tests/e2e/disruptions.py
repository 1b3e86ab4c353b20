"""Restarts, upgrades, drains, scales and deletes a release while load.py calls it."""

from __future__ import annotations

import json
import re
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from release import WAIT_SECONDS, Release, image_values, restricted_pod
from support import ROOT, attempt, expect, run, wait_until

HERE = Path(__file__).parent
COMPOSE = ROOT / "deploy/compose"
PYTHON_IMAGE = "docker.io/library/python:3.15.1-alpine"
CALLERS = ["envoy", "service", "keep-alive", "limited", "edge"]
# Three seconds of each caller's requests.
STEADY_CALLS = 60
ENVOY_OPTIONS = ["--concurrency", "1", "--disable-hot-restart"]


def envoy_image() -> str:
    return str(re.findall(r"image: (\S*envoy:\S+)", (COMPOSE / "compose.yaml").read_text())[0])


def envoy_config() -> str:
    """Compose's configuration, with the Services of the first three members as the nodes."""
    config = (COMPOSE / "envoy.yaml").read_text().replace("address: api,", "address: 127.0.0.1,")
    for ordinal, name in enumerate("abc"):
        config = config.replace(f"address: tollgate-{name},", f"address: tollgate-{ordinal},")
    return config


class Disruptions:
    def __init__(self, release: Release, image: str) -> None:
        self.release = release
        self.rows = [["event", *CALLERS, "over the limit", "slowest call", "seconds"]]
        self.calls: Counter[str] = Counter()
        self.failed: Counter[str] = Counter()
        self.errors: list[str] = []
        self.slowest_seconds = 0.0
        release.helm("install", "-f", str(HERE / "load-values.yaml"), *image_values(image))
        release.wait_members(3)
        release.wait_rollout("deployment/tollgate-edge")
        self.start_load(release.create_key())

    def start_load(self, key: str) -> None:
        files = {"load.py": (HERE / "load.py").read_text(), "envoy.yaml": envoy_config()}
        self.release.apply("ConfigMap", "load", data=files)
        envoy = envoy_image()
        mounts = [{"name": "files", "mountPath": "/load"}]
        containers: list[dict[str, Any]] = [
            {"name": "load", "image": PYTHON_IMAGE, "command": ["python3", "/load/load.py"]},
            {"name": "envoy", "image": envoy, "command": ["envoy", "-c", "/load/envoy.yaml"]},
        ]
        # Without a request, the callers would get no CPU on a busy machine, and send less.
        shared = {"volumeMounts": mounts, "resources": {"requests": {"cpu": "200m"}}}
        containers[0].update(shared, env=[{"name": "KEY", "value": key}])
        containers[1].update(shared, args=ENVOY_OPTIONS)
        spec = restricted_pod(
            containers, volumes=[{"name": "files", "configMap": {"name": "load"}}]
        )
        labels = {"tollgate-role": "gateway"}
        self.release.apply("Pod", "load", metadata={"labels": labels}, spec=spec)
        self.wait_steady()

    def report(self) -> Any:
        path = f"/api/v1/namespaces/{self.release.namespace}/pods/load:8080/proxy/report"
        report = json.loads(run(["kubectl", "get", "--raw", path]))
        for name, tally in report["callers"].items():
            self.calls[name] += tally["calls"]
            self.failed[name] += tally["failed"]
            self.slowest_seconds = max(self.slowest_seconds, tally["slowest_seconds"])
            self.errors += [f"{name}: {error}" for error in tally["errors"]]
        return report

    def wait_steady(self) -> Any:
        """Waits until every caller has had a run of successes, and returns the last report."""
        successes: Counter[str] = Counter()

        def steady() -> Any:
            report = self.report()
            for name, tally in report["callers"].items():
                successes[name] = 0 if tally["failed"] else successes[name] + tally["calls"]
            is_steady = all(successes[name] >= STEADY_CALLS for name in CALLERS)
            expect(is_steady, "\n".join(self.errors[-5:]))
            return report

        return wait_until("successful calls", WAIT_SECONDS, steady)

    def used(self, name: str) -> int:
        """The hits that the cluster has counted for one of load.py's callers."""
        owner = ["--client", "acme"] if name == "edge" else ["--user", name]
        usage = json.loads(self.release.tollgate("usage", *owner, "-o", "json"))
        return max(int(limit["hits"]) for limit in usage["limits"])

    @contextmanager
    def event(self, name: str, may_fail: bool = False) -> Iterator[None]:
        """Adds the table's row for what happens in the block, and checks it."""
        self.report()
        self.calls, self.failed, self.errors = Counter(), Counter(), []
        self.slowest_seconds = 0
        started = time.monotonic()
        yield
        report = self.wait_steady()
        seconds = time.monotonic() - started
        took = f"{seconds:.0f}"
        if may_fail:
            took = f"calls work {seconds - report['seconds_since_failure']:.1f} s after the command"
        cells = [f"{self.failed[caller]} of {self.calls[caller]}" for caller in CALLERS]
        slowest = f"{self.slowest_seconds * 1000:.0f} ms"
        self.rows.append([name, *cells, str(report["over_limit"]), slowest, took])
        expect(report["over_limit"] == 0, f"{report['over_limit']} hits beyond a limit passed")
        for caller, acknowledged in report["acknowledged"].items():
            used = self.used(caller)
            expect(
                used >= acknowledged, f"{caller}: {acknowledged} hits passed, {used} are counted"
            )
        expect(may_fail or not self.errors, "calls failed:\n" + "\n".join(self.errors))

    def print_table(self) -> None:
        print("\nFailed calls, by caller:\n")
        for row in [self.rows[0], ["---"] * len(self.rows[0]), *self.rows[1:]]:
            print(f"| {' | '.join(row)} |", flush=True)

    def restart(self, rounds: int) -> None:
        with self.event(f"{rounds} rolling restarts"):
            for _ in range(rounds):
                self.release.kubectl("rollout", "restart", "statefulset/tollgate")
                self.release.wait_members(3)

    def upgrade(self, image: str) -> None:
        with self.event("`helm upgrade` to another image"):
            self.release.upgrade(*image_values(image))
            self.release.wait_members(3)
            self.release.wait_rollout("deployment/tollgate-edge")
        running = self.release.get("pod", "tollgate-0")["spec"]["containers"][0]["image"]
        expect(running == image, f"tollgate-0 runs {running}")

    def evict(self, pod: str) -> bool:
        """Requests an eviction; false if the disruption budget refuses it."""
        path = f"/api/v1/namespaces/{self.release.namespace}/pods/{pod}/eviction"
        body = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}}
        result = attempt(["kubectl", "create", "--raw", path, "-f", "-"], stdin=json.dumps(body))
        expect(result.returncode == 0 or "disruption budget" in result.stderr, result.stderr)
        return result.returncode == 0

    def drain(self) -> None:
        machines = {
            pod["metadata"]["name"]: pod["spec"]["nodeName"]
            for pod in self.release.get("pods")["items"]
        }
        members = [f"tollgate-{ordinal}" for ordinal in range(3)]
        drained, other = [pod for pod in members if machines[pod] != machines["load"]][:2]
        own = ["--pod-selector", "app.kubernetes.io/instance=tollgate", "--delete-emptydir-data"]
        with self.event("node drain"):
            try:
                run(["kubectl", "drain", machines[drained], *own])
                # With a spare machine, the member may be back already.
                if self.release.get("statefulset", "tollgate")["status"]["readyReplicas"] < 3:
                    expect(not self.evict(other), "the budget allowed a second eviction")
                self.wait_steady()
            finally:
                run(["kubectl", "uncordon", machines[drained]])
            self.release.wait_members(3)

    def scale(self, how: str, set_replicas: Callable[[int], object]) -> None:
        with self.event(f"3 → 5 → 3 by `{how}`"):
            for replicas in [5, 3]:
                set_replicas(replicas)
                self.release.wait_members(replicas)
                self.wait_steady()

    def scale_by_helm(self) -> None:
        self.scale("helm upgrade", lambda count: self.release.upgrade("--set", f"replicas={count}"))

    def set_replicas(self, count: int) -> None:
        self.release.kubectl("scale", "statefulset/tollgate", f"--replicas={count}")

    def scale_by_kubectl(self) -> None:
        self.scale("kubectl scale", self.set_replicas)

    def evict_while_scaling(self) -> None:
        with self.event("5 → 3 and an eviction at once"):
            self.set_replicas(5)
            self.release.wait_members(5)
            before = self.release.get("pod", "tollgate-1")["metadata"]["uid"]
            self.set_replicas(3)
            wait_until("an eviction", WAIT_SECONDS, lambda: self.evict("tollgate-1"))
            wait_until(
                "a new pod",
                WAIT_SECONDS,
                lambda: self.release.get("pod", "tollgate-1")["metadata"]["uid"] != before,
            )
            self.release.wait_members(3)

    def spread(self) -> None:
        """Runs last on its release, because a cluster keeps `cluster.replicas`."""

        def wait_spread(count: int) -> None:
            def is_spread() -> bool:
                status = json.loads(self.release.tollgate("cluster", "status", "-ojson"))
                layout = status.get("layout") or {}
                holders = {name for group in status["groups"][1:] for name in group["replicas"]}
                is_balanced = layout.get("moving") == layout.get("moves_left") == 0
                return is_balanced and len(holders) == count and layout["survives_zone_loss"]

            self.release.wait_members(count)
            wait_until(f"replicas on {count} members", WAIT_SECONDS, is_spread)

        with self.event("3 → 6 with `cluster.replicas`"):
            self.release.upgrade("--set", "replicas=6,config.cluster.replicas=3")
            wait_spread(6)
        with self.event("a rolling restart of those six"):
            self.release.kubectl("rollout", "restart", "statefulset/tollgate")
            wait_spread(6)
        with self.event("6 → 3"):
            self.release.upgrade("--set", "replicas=3")
            wait_spread(3)

    def delete_all(self) -> None:
        with self.event("all members deleted", may_fail=True):
            self.release.kubectl("delete", "pods", "-l", "app.kubernetes.io/name=tollgate")
            self.release.wait_members(3)

    def reject_invalid(self) -> None:
        before = self.release.get("configmap", "tollgate")["data"]
        with self.event("`helm upgrade` with an invalid limit"):
            values = ["--reuse-values", "--set", "config.limits.small.window=fortnight"]
            result = self.release.attempt_helm("upgrade", *values)
        printed = result.stdout + result.stderr
        expect(result.returncode != 0 and "fortnight" in printed, f"helm printed:\n{printed}")
        expect(self.release.get("configmap", "tollgate")["data"] == before, "the file has changed")

    def reinstall(self, image: str) -> None:
        with self.event("`helm uninstall`, then `install`", may_fail=True):
            self.release.helm("uninstall", "--wait", "--cascade=foreground")
            self.release.helm("install", "-f", str(HERE / "load-values.yaml"), *image_values(image))
            self.release.wait_members(3)
