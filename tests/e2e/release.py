"""A namespace of the tests' own, with a release of the chart in it."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

from support import ROOT, attempt, expect, run, wait_until

CHART = ROOT / "deploy/helm/tollgate"
WAIT_SECONDS = 300
RESTRICTED = "pod-security.kubernetes.io/enforce=restricted"


def image_values(image: str) -> list[str]:
    repository, _, tag = image.rpartition(":")
    return ["--set-string", f"image.repository={repository},image.tag={tag}"]


def restricted_pod(containers: list[dict[str, Any]], **fields: Any) -> dict[str, Any]:
    """A pod's spec that passes the Pod Security level `restricted`."""
    context = {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}}
    profile = {"type": "RuntimeDefault"}
    return {
        "terminationGracePeriodSeconds": 1,
        "securityContext": {"runAsNonRoot": True, "runAsUser": 65532, "seccompProfile": profile},
        "containers": [{"securityContext": context, **container} for container in containers],
        **fields,
    }


@dataclass
class Release:
    namespace: str

    def kubectl(self, *args: str, stdin: str | None = None) -> str:
        return run(["kubectl", "-n", self.namespace, *args], stdin=stdin, timeout=WAIT_SECONDS + 10)

    def get(self, *args: str) -> Any:
        return json.loads(self.kubectl("get", *args, "-o", "json"))

    def apply(self, kind: str, name: str, api: str = "v1", **fields: Any) -> None:
        metadata = {"name": name, **fields.pop("metadata", {})}
        manifest = {"apiVersion": api, "kind": kind, "metadata": metadata, **fields}
        self.kubectl("apply", "-f", "-", stdin=json.dumps(manifest))

    def tollgate(self, *args: str, ordinal: int = 0) -> str:
        return self.kubectl("exec", f"tollgate-{ordinal}", "--", "tollgate", *args)

    def create_key(self) -> str:
        return self.tollgate("keys", "create", "--client", "acme", "-o", "name").strip()

    def create_secret(self, name: str) -> None:
        """Creates a Secret for `secret.existingSecret`."""
        literals = [f"--from-literal={key}={'0123' * 8}" for key in ["cluster.secret", "pepper"]]
        self.kubectl("create", "secret", "generic", name, *literals)

    def attempt_helm(self, verb: str, *args: str) -> subprocess.CompletedProcess[str]:
        chart = [str(CHART)] if verb in ("install", "upgrade") else []
        return attempt(["helm", verb, "tollgate", *chart, "-n", self.namespace, *args], timeout=600)

    def helm(self, verb: str, *args: str) -> str:
        result = self.attempt_helm(verb, *args)
        expect(result.returncode == 0, f"helm {verb} failed:\n{result.stdout}{result.stderr}")
        return result.stdout

    def upgrade(self, *args: str) -> str:
        return self.helm("upgrade", "--reuse-values", *args)

    def wait_rollout(self, workload: str = "statefulset/tollgate") -> None:
        self.kubectl("rollout", "status", workload, f"--timeout={WAIT_SECONDS}s")

    def wait_members(self, count: int) -> None:
        """Waits until the cluster has `count` members, all up, and as many pods."""

        def is_healthy() -> bool:
            status = json.loads(self.tollgate("cluster", "status", "--fail-on-degraded", "-ojson"))
            pods = self.get("pods", "-l", "app.kubernetes.io/name=tollgate")["items"]
            return len(status["members"]) == len(pods) == count

        self.wait_rollout()
        wait_until(f"{count} healthy members", WAIT_SECONDS, is_healthy)

    def describe(self) -> None:
        """Prints what explains a failure."""
        commands: Sequence[Sequence[str]] = [
            ["get", "pods", "-o", "wide"],
            ["get", "events", "--field-selector", "type=Warning,reason!=Unhealthy"],
            ["logs", "-l", "app.kubernetes.io/instance=tollgate", "--prefix", "--tail=10"],
        ]
        for command in commands:
            print(attempt(["kubectl", "-n", self.namespace, *command]).stdout, flush=True)


@contextmanager
def namespace(name: str) -> Iterator[Release]:
    """Creates a namespace, and deletes it afterwards. It fails if the namespace exists."""
    run(["kubectl", "create", "namespace", name])
    release = Release(name)
    try:
        run(["kubectl", "label", "namespace", name, RESTRICTED])
        yield release
    except BaseException:
        release.describe()
        raise
    finally:
        run(["kubectl", "delete", "namespace", name])
