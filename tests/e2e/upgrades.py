"""Changes a release's routes, limits, backends and size while traffic.py calls its edges."""

from __future__ import annotations

import csv
import json
import tempfile
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from typing import Any, NamedTuple
from urllib.parse import urlencode

from disruptions import ENVOY_OPTIONS, HERE, PYTHON_IMAGE, envoy_image
from release import WAIT_SECONDS, Release, image_values, restricted_pod
from revisions import CHANGES, FIRST, PATHS, PROTOCOLS, Change, Revision, Side
from support import Failure, expect, run, wait_until
from traffic import CONTROL_PORT, UPSTREAM_PORTS

SELECTORS = {
    "members": "app.kubernetes.io/name=tollgate",
    "edges": "app.kubernetes.io/name=tollgate-edge",
}
# About five seconds of calls, for which only one side has the new file.
SKEW_CALLS = 250
# About two seconds, in which each path is called through every edge.
STEADY_CALLS = 100
# The calls of each protocol that a backend's new pods must get.
NEW_POD_CALLS = 20
WRONG_ANSWERS_SHOWN = 8


class Call(NamedTuple):
    path: str
    has_key: bool
    answer: str


class Upgrades:
    """A release that starts without edges."""

    def __init__(self, release: Release, image: str) -> None:
        self.release, self.image = release, image
        self.revision = self.previous = Revision(())
        self.calls: Counter[Call] = Counter()
        self.served: Counter[str] = Counter()
        self.unauthenticated = 0
        self.problems: list[str] = []
        release.create_secret("own")
        self.upgrade(self.revision, "--install")
        release.wait_members(3)
        container = {
            "image": PYTHON_IMAGE,
            "command": ["python3", "/files/traffic.py"],
            "env": [{"name": "KEY", "value": release.create_key()}],
            "resources": {"requests": {"cpu": "200m"}},
        }
        self.deploy("traffic.py", container, [CONTROL_PORT, *UPSTREAM_PORTS.values()], replicas=1)
        command = ["envoy", "-c", "/files/backend.yaml", *ENVOY_OPTIONS]
        container = {"image": envoy_image(), "command": command}
        self.deploy("backend.yaml", container, [8080], replicas=3)

    def deploy(self, file: str, container: dict[str, Any], ports: list[int], replicas: int) -> None:
        """Starts a Deployment behind a ClusterIP. Both are named after the file that it mounts."""
        name = file.partition(".")[0]
        labels = {"app": name}
        self.release.apply("ConfigMap", name, data={file: (HERE / file).read_text()})
        named = [{"name": f"port-{port}", "port": port} for port in ports]
        self.release.apply("Service", name, spec={"selector": labels, "ports": named})
        container = {
            **container,
            "name": name,
            "volumeMounts": [{"name": "files", "mountPath": "/files"}],
            "startupProbe": {
                "tcpSocket": {"port": ports[0]},
                "periodSeconds": 1,
                "failureThreshold": WAIT_SECONDS,
            },
        }
        pod = restricted_pod([container], volumes=[{"name": "files", "configMap": {"name": name}}])
        template = {"metadata": {"labels": labels}, "spec": pod}
        spec = {"replicas": replicas, "selector": {"matchLabels": labels}, "template": template}
        self.release.apply("Deployment", name, api="apps/v1", spec=spec)
        self.release.wait_rollout(f"deployment/{name}")

    def upgrade(self, revision: Revision, *args: str) -> None:
        self.previous, self.revision = self.revision, revision
        with tempfile.NamedTemporaryFile("w") as file:
            json.dump(revision.values(), file)
            file.flush()
            self.release.helm("upgrade", f"-f{file.name}", *image_values(self.image), *args)

    def roll_back(self) -> None:
        self.previous, self.revision = self.revision, self.previous
        self.release.helm("rollback")

    def pods(self, selector: str) -> list[Any]:
        pods = self.release.get("pods", "-l", selector)["items"]
        return [pod for pod in pods if "deletionTimestamp" not in pod["metadata"]]

    def refresh(self, *sides: Side) -> None:
        """Makes the kubelets update the pods' files now, and then not for a minute."""
        selectors = [SELECTORS[side] for side in sides]
        annotate = ["annotate", "pods", "--overwrite", f"e2e/refreshed={time.time()}", "-l"]
        # The command fails if a pod ends meanwhile.
        wait_until(
            "annotated pods",
            WAIT_SECONDS,
            lambda: [self.release.kubectl(*annotate, selector) for selector in selectors],
        )

    def control(self, path: str) -> Any:
        service = f"/api/v1/namespaces/{self.release.namespace}/services/traffic:{CONTROL_PORT}"
        return json.loads(run(["kubectl", "get", "--raw", f"{service}/proxy/{path}"]))

    def collect(self) -> Counter[Call]:
        """Adds the calls since the previous report to the totals, and returns them."""
        report = self.control("report")
        calls = Counter({Call(*call): count for call, count in report["answers"]})
        self.calls += calls
        self.served.update(report["served"])
        self.unauthenticated += report["keyless"].get("protected", 0)
        return calls

    def next_calls(self, count: int) -> Counter[Call]:
        self.collect()
        calls: Counter[Call] = Counter()

        def has_enough() -> bool:
            calls.update(self.collect())
            return sum(calls.values()) >= count

        wait_until(f"{count} calls", WAIT_SECONDS, has_enough, poll_seconds=1)
        return calls

    def check(self, condition: object, problem: str) -> None:
        """Fails the step at its end, so that one run has the counts of all changes."""
        if not condition:
            self.problems.append(problem)

    @contextmanager
    def calling(self, paths: Sequence[str], also_with_key: bool = True) -> Iterator[None]:
        if not self.revision.routes:
            self.upgrade(FIRST)
            self.refresh("members")
            self.release.wait_rollout("deployment/tollgate-edge")
            self.release.helm("test")
        self.calls, self.unauthenticated, self.problems = Counter(), 0, []
        query = {"keyless": paths, "keyed": paths if also_with_key else []}
        self.control(f"call?{urlencode(query, doseq=True)}")
        try:
            yield
        except Failure as failure:
            self.problems.append(str(failure))
        self.stop_calls()
        expect(not self.problems, "\n".join(self.problems))

    def stop_calls(self) -> None:
        self.control("call")
        self.collect()

    def check_answers(self, event: str, *revisions: Revision) -> None:
        """Checks that one of the revisions answered each call since the previous check."""
        self.collect()
        wrong = wrong_answers(self.calls, revisions)
        counts = f"{event}: {sum(wrong.values())} of {sum(self.calls.values())} answers wrong, "
        counts += f"{self.unauthenticated} calls without a key at the protected upstream"
        print(f"e2e: {time.strftime('%T')} {counts}")
        for call, count in wrong.most_common(WRONG_ANSWERS_SHOWN):
            print(f"       {count} of {call}")
        self.check(not wrong and not self.unauthenticated, counts)
        self.calls, self.unauthenticated = Counter(), 0

    def check_active(self, event: str) -> None:
        """Checks that `helm test` passes, and that only the release's routes answer afterwards."""
        test = self.release.attempt_helm("test")
        if test.returncode:
            self.problems.append(f"{event}: `helm test` failed:\n{test.stderr}")
            return

        def is_active() -> bool:
            return not wrong_answers(self.next_calls(STEADY_CALLS), [self.revision])

        if not is_active():
            self.problems.append(f"{event}: `helm test` passed before the routes were active")
            wait_until("the release's routes", WAIT_SECONDS, is_active)

    def enable_edges(self) -> None:
        """Runs first. The new edges have the routes a minute before the members."""
        self.refresh("members")
        self.upgrade(FIRST, "--wait")
        with self.calling(PATHS):
            self.check_active("edges turned on")
            self.check_answers("edges turned on", self.revision)

    def apply(self, change: Change) -> None:
        if change.revision:
            self.upgrade(change.revision)
        else:
            self.roll_back()
        if change.first:
            self.refresh(change.first)
            if change.first == "members":
                # Members that restart must still know the edges' old routes.
                self.release.wait_rollout()
            self.next_calls(SKEW_CALLS)
            self.refresh("members", "edges")
        self.release.wait_rollout()
        self.release.wait_rollout("deployment/tollgate-edge")

    def metered(self, limit: str) -> int:
        export = self.release.tollgate("usage", "--period=all", f"--limit={limit}", "-ocsv")
        return sum(int(row["used"]) for row in csv.DictReader(export.splitlines()))

    def change_routes(self) -> None:
        with self.calling(PATHS):
            for number, change in enumerate(CHANGES, 1):
                event = f"{number}. {change.name} ({change.first or 'any pod'} first)"
                self.apply(change)
                self.check_active(event)
                self.check_answers(event, self.previous, self.revision)
            self.stop_calls()
            for limit, served in self.served.items():
                metered = self.metered(limit)
                counts = f"the limit `{limit}`: {metered} metered, {served} served"
                print(f"e2e: {counts}")
                self.check(metered == served, counts)

    def reject_file(self) -> None:
        """The members refuse to strand credits, so the edges must keep their routes too."""
        with self.calling(PATHS):
            self.release.tollgate("credits", "add", "credits", "5", "--client=acme", "--id=e2e")
            routes = tuple(replace(route, id=f"new-{route.id}") for route in self.revision.routes)
            values = "config.limits.credits.by={user},test.waitSeconds=5"
            self.upgrade(replace(self.revision, routes=routes), "--set", values)
            self.refresh("members", "edges")
            self.next_calls(SKEW_CALLS)
            test = self.release.attempt_helm("test")
            print(test.stderr)
            self.check(test.returncode, "`helm test` passed")
            members = [f"tollgate-{ordinal} rejected" for ordinal in range(3)]
            edges = [pod["status"]["podIP"] for pod in self.pods(SELECTORS["edges"])]
            for text in members + edges:
                self.check(text in test.stderr, f"`helm test` did not print `{text}`")
            self.roll_back()
            self.refresh("members", "edges")
            self.check_active("rollback of a rejected file")
            self.check_answers("a rejected file", self.revision)

    def scale_backend(self) -> None:
        old = {pod["metadata"]["name"] for pod in self.pods("app=backend")}

        def reaches_new_pods() -> str:
            self.collect()
            answers = [call.answer.split() for call in self.calls.elements()]
            new = Counter(it[1] for it in answers if it[0] == "200" and it[2] not in old)
            counts = f"of {len(answers)} calls, {new['HTTP/1.1']} reached new pods by HTTP/1.1, "
            counts += f"and {new['HTTP/2']} by HTTP/2"
            expect(min(new["HTTP/1.1"], new["HTTP/2"]) >= NEW_POD_CALLS, counts)
            return counts

        # A second caller of a path would open further HTTP/1.1 connections, whatever their age.
        with self.calling([f"/{protocol}" for protocol in PROTOCOLS], also_with_key=False):
            self.next_calls(STEADY_CALLS)
            self.release.kubectl("scale", "deployment/backend", "--replicas=9")
            self.release.wait_rollout("deployment/backend")
            counts = wait_until("calls to new pods", WAIT_SECONDS, reaches_new_pods, poll_seconds=2)
            print(f"e2e: {counts}")
            failed = {call: n for call, n in self.calls.items() if call.answer[:3] != "200"}
            expect(not failed, f"calls failed: {failed}")

    def grow(self) -> None:
        """Runs last. The sixth member finds no room until the first three have the new file."""
        with self.calling(PATHS):
            self.refresh("members")
            self.next_calls(STEADY_CALLS)
            self.upgrade(self.revision, "--wait", "--set", "replicas=6,config.cluster.replicas=3")
            self.check_active("3 → 6 members")
            self.release.wait_members(6)
            self.check_answers("3 → 6 members", self.revision)
            for pod in self.pods(SELECTORS["members"]):
                restarts = pod["status"]["containerStatuses"][0]["restartCount"]
                self.check(not restarts, f"{pod['metadata']['name']} exited {restarts} times")


def wrong_answers(calls: Counter[Call], revisions: Sequence[Revision]) -> Counter[Call]:
    def is_wrong(call: Call) -> bool:
        return all(call.answer != it.answer(call.path, call.has_key) for it in revisions)

    return Counter(filter(is_wrong, calls.elements()))
