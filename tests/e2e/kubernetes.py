"""Tests the Helm chart and the kustomize files on the cluster that KUBECONFIG names.

The cluster needs three schedulable machines, a default StorageClass and both images. The tests
create and delete the namespaces `tollgate` and `tollgate-e2e-*`, and cordon one machine briefly.
Keep the machines otherwise idle: a node that lacks CPU for a second fails its calls in flight.
"""

from __future__ import annotations

import json
import os
import re
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack, suppress
from functools import cache
from pathlib import Path

from disruptions import HERE, PYTHON_IMAGE, Disruptions
from release import WAIT_SECONDS, Release, image_values, namespace, restricted_pod
from support import (
    ROOT,
    VERSION,
    attempt,
    console_blocks,
    exit_with,
    expect,
    parser,
    run,
    run_steps,
    wait_until,
)
from upgrades import Upgrades

DEFAULT_IMAGE = f"tollgate:{VERSION}"

# Prints the status of one request. The arguments are a URL, a CA's file, a credential and a body.
REQUEST = """
import ssl, sys, urllib.error, urllib.request as request
url, ca, key, body = sys.argv[1:]
context = ssl.create_default_context(cafile=ca) if ca else None
try:
    headers = {"authorization": f"Bearer {key}"} if key.startswith("eyJ") else {"x-api-key": key}
    call = request.Request(url, body.encode() or None, headers)
    print(request.urlopen(call, context=context, timeout=5).status)
except urllib.error.HTTPError as error:
    print(error.code)
"""


def run_script(commands: list[str]) -> str:
    """Runs commands in one shell, and ends what they left in the background."""
    with tempfile.TemporaryFile("w+") as output:
        shell = subprocess.Popen(
            ["bash", "-ec", "\n".join(commands)],
            cwd=ROOT,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            start_new_session=True,
        )
        with suppress(subprocess.TimeoutExpired):
            shell.wait(WAIT_SECONDS)
        with suppress(ProcessLookupError):
            os.killpg(shell.pid, signal.SIGKILL)
        output.seek(0)
        printed = output.read()
    expect(shell.wait() == 0, f"{commands} failed:\n{printed}")
    return printed


def commands_in(notes: str) -> list[str]:
    return re.findall(r"^  (\S.*)", notes.partition("NOTES:")[2], re.MULTILINE)


def start_client(release: Release, ca_secret: str | None = None) -> None:
    """Starts the Deployment `client`, for `request`."""
    container = {
        "name": "client",
        "image": PYTHON_IMAGE,
        "command": ["python3", "-m", "http.server"],
    }
    spec = restricted_pod([container])
    if ca_secret:
        spec["containers"][0]["volumeMounts"] = [{"name": "ca", "mountPath": "/ca"}]
        spec["volumes"] = [{"name": "ca", "secret": {"secretName": ca_secret}}]
    labels = {"app": "client", "tollgate-role": "caller"}
    template = {"metadata": {"labels": labels}, "spec": spec}
    deployment = {"selector": {"matchLabels": labels}, "template": template}
    release.apply("Deployment", "client", api="apps/v1", spec=deployment)
    release.wait_rollout("deployment/client")


def request(release: Release, url: str, key: str = "", body: str = "") -> int:
    ca = "/ca/ca.crt" if url.startswith("https") else ""
    python = ["python3", "-c", REQUEST, url, ca, key, body]
    return int(release.kubectl("exec", "deployment/client", "-c", "client", "--", *python))


def check(release: Release, origin: str) -> int:
    subject = {"limit": {"name": "small", "values": {"user": "ann"}}}
    return request(release, f"{origin}/v1/check", body=json.dumps({"subject": subject, "hits": 2}))


def follow_notes(image: str) -> None:
    with namespace("tollgate-e2e-notes") as release:
        started = time.monotonic()
        notes = release.helm("install", *([] if image == DEFAULT_IMAGE else image_values(image)))
        printed = run_script(commands_in(notes))
        statuses = re.findall(r" (\d{3})$", printed, re.MULTILINE)
        expect(statuses == ["200", "200", "429"] and "#link=" in printed, printed)
        print(f"e2e: the first 429 came {time.monotonic() - started:.0f} s after `helm install`")
        release.helm("test")


def create_certificate(release: Release) -> None:
    """Creates the Secret `tls`, whose certificate serves members, callers and the edge."""
    hosts = [f"tollgate-{ordinal}" for ordinal in range(5)]
    hosts += ["tollgate-edge", f"tollgate-api.{release.namespace}.svc"]
    new = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"]
    new += ["-nodes", "-days", "1"]
    authority = ["-subj", "/CN=ca", "-keyout", "ca.key", "-out", "ca.crt"]
    authority += ["-addext", "keyUsage=keyCertSign"]
    leaf = ["-subj", "/CN=tollgate", "-keyout", "tls.key", "-out", "tls.crt"]
    leaf += ["-CA", "ca.crt", "-CAkey", "ca.key", "-addext", "basicConstraints=CA:FALSE"]
    leaf += ["-addext", "subjectAltName=" + ",".join(f"DNS:{host}" for host in hosts)]
    with tempfile.TemporaryDirectory() as folder:
        run(new + authority, cwd=Path(folder))
        run(new + leaf, cwd=Path(folder))
        files = [f"--from-file={folder}/{name}" for name in ["ca.crt", "tls.crt", "tls.key"]]
        release.kubectl("create", "secret", "generic", "tls", *files)


def use_tls(image: str) -> None:
    with namespace("tollgate-e2e-tls") as release:
        create_certificate(release)
        release.create_secret("own")
        values = "secret.existingSecret=own,tls.secretName=tls,tls.peerSecretName=tls"
        values += ",edge.tlsSecretName=tls,edge.autoscaling.enabled=true,replicas=4"
        release.helm("install", f"-f{HERE}/load-values.yaml", "--set", values, *image_values(image))
        release.wait_members(4)
        release.wait_rollout("deployment/tollgate-edge")
        start_client(release, "tls")
        origin = f"https://tollgate-api.{release.namespace}.svc:8080"
        statuses = [check(release, origin) for _ in range(3)]
        keys = ["", release.create_key()]
        statuses += [request(release, "https://tollgate-edge/", key) for key in keys]
        expect(statuses == [200, 200, 429, 401, 200], f"the statuses are {statuses}")
        wait_until(
            "an edge's control stream",
            WAIT_SECONDS,
            lambda: any(
                "tollgate-edge-" in release.tollgate("status", ordinal=n) for n in range(4)
            ),
        )
        release.helm("test")


def use_single_node_and_agent(image: str) -> None:
    with namespace("tollgate-e2e-single") as release:
        values = f"mode=single,tls.plaintext=true,agent.namespaces={{{release.namespace}}}"
        values += ",config.agent.http.address=127.0.0.1:8082"
        file = f"-f{HERE}/load-values.yaml"
        notes = release.helm("install", file, "--set", values, *image_values(image))
        start_client(release)
        run_script([command.replace(" NAME ", " client ") for command in commands_in(notes)])
        release.wait_rollout("deployment/client")
        release.wait_rollout("deployment/tollgate-edge")
        key, agent = release.create_key(), "http://127.0.0.1:8082"
        statuses = [wait_until("the agent", WAIT_SECONDS, lambda: check(release, agent))]
        statuses.append(check(release, "http://tollgate-api:8080"))
        expect(statuses == [200, 200], f"the statuses are {statuses}")
        release.kubectl("delete", "pod", "tollgate-0")
        wait_until("the stored counter", WAIT_SECONDS, lambda: check(release, agent) == 429)
        edge = "http://tollgate-edge/"
        wait_until("the stored key", WAIT_SECONDS, lambda: request(release, edge, key) == 200)
        release.wait_rollout()
        release.helm("test")


def authenticate_pods(image: str) -> None:
    page = (ROOT / "docs/operations/kubernetes.md").read_text().partition("## Authenticate pods")[2]
    values, commands, volume, *_ = re.findall(r"^```\w+\n(.*?)^```", page, re.DOTALL | re.MULTILINE)
    with namespace("tollgate-e2e-pods") as release, ExitStack() as stack:
        stack.callback(attempt, ["kubectl", "delete", "clusterrolebinding", "public-jwks"])
        printed = run_script(commands.replace("$ ", "").splitlines())
        issuer = json.JSONDecoder().raw_decode(printed)[0]["issuer"]
        file = stack.enter_context(tempfile.NamedTemporaryFile("w"))
        file.write(re.sub(r"issuer: .*", f"issuer: {issuer}", values).replace("1000", "2"))
        file.flush()
        release.helm("install", f"-f{file.name}", *image_values(image))
        release.wait_rollout("deployment/tollgate-edge")
        start_client(release)
        mount = "[{name: client, volumeMounts: [{name: tollgate-token, mountPath: /token}]}]"
        pod = f"{{containers: {mount}, volumes: [{{{', '.join(volume.splitlines())}}}]}}"
        release.kubectl("patch", "deployment/client", "-p", f"spec: {{template: {{spec: {pod}}}}}")
        release.wait_rollout("deployment/client")
        read = ["python3", "-c", "print(open('/token/token').read())"]
        own = release.kubectl("exec", "deployment/client", "--", *read)
        release.kubectl("create", "serviceaccount", "other")
        other = release.kubectl("create", "token", "other", "--audience", "tollgate")
        default = release.kubectl("create", "token", "other")
        tokens = [own, own, own, other, default]
        statuses = [request(release, "http://tollgate-edge/", it.strip()) for it in tokens]
        expect(statuses == [200, 200, 429, 200, 401], f"the statuses are {statuses}")


def restore_snapshot(image: str) -> None:
    with namespace("tollgate") as release, tempfile.TemporaryDirectory() as folder:
        *_, backup, restore = (
            [command.replace(" ./", f" {folder}/") for command in block]
            for block in console_blocks(ROOT / "docs/operations/backup.md")
        )
        release.helm("install", f"-f{HERE}/load-values.yaml", *image_values(image))
        release.wait_members(3)
        start_client(release)
        key, origin = release.create_key(), "http://tollgate-api:8080"
        statuses = [check(release, origin)]
        run_script(backup)
        statuses += [check(release, origin) for _ in range(2)]
        run_script(restore)
        release.wait_members(3)
        statuses += [check(release, origin) for _ in range(2)]
        expect(statuses == [200, 200, 429, 200, 429], f"the statuses are {statuses}")
        edge = "http://tollgate-edge/"
        wait_until("the restored key", WAIT_SECONDS, lambda: request(release, edge, key) == 200)


def use_kustomize(image: str) -> None:
    if image != DEFAULT_IMAGE:
        print(f"e2e: skipped: the kustomize files name the image {DEFAULT_IMAGE}")
        return
    with namespace("tollgate") as release, namespace("tollgate-e2e-agent") as service:
        run_script(console_blocks(ROOT / "deploy/kubernetes/README.md")[0])
        release.kubectl("scale", "statefulset/tollgate", "--replicas=5")
        release.wait_members(5)
        commands = console_blocks(ROOT / "deploy/agent/README.md")[1]
        in_namespace = f'kubectl() {{ command kubectl -n {service.namespace} "$@"; }}'
        run_script([in_namespace, *commands])
        service.wait_rollout("deployment/api")


def main() -> None:
    options = parser("kubernetes", __doc__)
    options.add_argument("--image", default=DEFAULT_IMAGE, help="Tollgate's image, with a tag")
    options.add_argument("--next-image", help="the image to upgrade to; default: IMAGE-next")
    options.add_argument("--restarts", type=int, default=10, help="the number of rolling restarts")
    options.add_argument("--keep-going", action="store_true", help="continue after a failed step")
    args = options.parse_args()
    expect(os.environ.get("KUBECONFIG"), "set KUBECONFIG to the file of a disposable cluster")
    print(f"e2e: testing on {attempt(['kubectl', 'config', 'current-context']).stdout.strip()}")
    with ExitStack() as stack:

        @cache
        def upgraded() -> Upgrades:
            return Upgrades(stack.enter_context(namespace("tollgate-e2e-upgrades")), args.image)

        @cache
        def loaded() -> Disruptions:
            # Small machines have no room for both releases.
            stack.close()
            disruptions = Disruptions(
                stack.enter_context(namespace("tollgate-e2e-load")), args.image
            )
            stack.callback(disruptions.print_table)
            return disruptions

        steps: dict[str, Callable[[], None]] = {
            "notes": lambda: follow_notes(args.image),
            "tls": lambda: use_tls(args.image),
            "single": lambda: use_single_node_and_agent(args.image),
            "pods": lambda: authenticate_pods(args.image),
            "restore": lambda: restore_snapshot(args.image),
            "kustomize": lambda: use_kustomize(args.image),
            "edge-later": lambda: upgraded().enable_edges(),
            "routes": lambda: upgraded().change_routes(),
            "rejected": lambda: upgraded().reject_file(),
            "backends": lambda: upgraded().scale_backend(),
            "grow": lambda: upgraded().grow(),
            "restarts": lambda: loaded().restart(args.restarts),
            "upgrade": lambda: loaded().upgrade(args.next_image or f"{args.image}-next"),
            "drain": lambda: loaded().drain(),
            "scale": lambda: loaded().scale_by_helm(),
            "invalid": lambda: loaded().reject_invalid(),
            "kubectl-scale": lambda: loaded().scale_by_kubectl(),
            "evict": lambda: loaded().evict_while_scaling(),
            "delete": lambda: loaded().delete_all(),
            "reinstall": lambda: loaded().reinstall(args.image),
            "spread": lambda: loaded().spread(),
        }
        run_steps(steps, args.only, args.keep_going)


if __name__ == "__main__":
    exit_with(main)
