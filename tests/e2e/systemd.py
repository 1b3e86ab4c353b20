"""Installs Tollgate on a disposable machine with systemd, tests the units, and removes it.

The machine needs bash, curl, openssl and iproute2. The three members of the cluster run on it in
network namespaces. `cargo xtask dist` packages the binary.
"""

from __future__ import annotations

import base64
import json
import shlex
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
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

README = ROOT / "deploy/systemd/README.md"
CONFIG = "/etc/tollgate/tollgate.yaml"
CLUSTER_CONFIG = "/etc/tollgate/cluster.yaml"
MEMBERS = "abc"
# The limit `login` of both configurations.
LIMIT = 5
LOGIN = {"subject": {"limit": {"name": "login", "values": {"ip": "192.0.2.1", "account": "ann"}}}}
CURL = "curl --disable --silent --show-error --noproxy '*' --max-time 10"
CHECK = (
    f"{CURL} -o /dev/null -w '%{{http_code}} ' -H 'content-type: application/json' "
    f"-d {shlex.quote(json.dumps(LOGIN))} http://127.0.0.1:8080/v1/check"
)

# Everything that the steps create. None of it may exist beforehand, since the cleanup deletes it.
PATHS = """\
/usr/bin/tollgate /usr/share/doc/tollgate /usr/share/man/man1/tollgate* /etc/tollgate
/usr/share/bash-completion/completions/tollgate /usr/share/zsh/site-functions/_tollgate
/usr/share/fish/vendor_completions.d/tollgate.fish /usr/lib/sysusers.d/tollgate.conf
/etc/systemd/system/tollgate* /etc/systemd/system/*.wants/tollgate* /run/systemd/system/tollgate*
/var/lib/tollgate /var/lib/tollgate-marks /var/lib/tollgate-e2e-*
""".replace("\n", " ")

FIND_TOLLGATE = f"""
ls -d {PATHS} /run/netns/tollgate-e2e* /var/lib/dpkg/info/tollgate.* 2>/dev/null || true
command -v tollgate || true
getent passwd tollgate || true
getent group tollgate || true
systemctl list-unit-files --no-legend 'tollgate*' || true
systemctl list-units --no-legend 'tollgate*'
grep -lsx tollgate /proc/[0-9]*/comm || true
"""

UNINSTALL = f"""
systemctl stop 'tollgate*'
if [ -e /var/lib/dpkg/info/tollgate.list ]; then dpkg --purge tollgate; fi
for name in /run/netns/tollgate-e2e*; do [ ! -e "$name" ] || ip netns delete "${{name##*/}}"; done
rm -rf {PATHS} cluster.secret
if getent passwd tollgate; then userdel tollgate; fi
if getent group tollgate; then groupdel tollgate; fi
systemctl daemon-reload
systemctl reset-failed 'tollgate*'
"""

# Gives each member what a machine of its own would: a network, host names and a data directory.
SEPARATE_MEMBERS = f"""
ip netns add tollgate-e2e
ip -n tollgate-e2e link add switch up type bridge
install -d /run/systemd/system/tollgate@.service.d /var/lib/tollgate
cd /run/systemd/system/tollgate@.service.d
host=0
for member in {" ".join(MEMBERS)}; do
    name=tollgate-e2e-$member host=$((host + 1))
    ip netns add $name
    ip -n tollgate-e2e link add to-$member up master switch type veth peer name eth0 netns $name
    ip -n $name address add 10.0.0.$host/24 dev eth0
    ip -n $name link set eth0 up
    ip -n $name link set lo up
    echo "10.0.0.$host tollgate-$member.internal" >>hosts
done
cat >e2e.conf <<END
[Service]
NetworkNamespacePath=/run/netns/tollgate-e2e-%i
BindReadOnlyPaths=$PWD/hosts:/etc/hosts
StateDirectory=
StateDirectory=tollgate-e2e-%i tollgate-marks
BindPaths=/var/lib/tollgate-e2e-%i:/var/lib/tollgate
END
systemctl daemon-reload
"""

EDGE = f"""
cd /etc/tollgate
openssl req -x509 -newkey rsa:2048 -nodes -keyout edge.key -out edge.crt -subj /CN=localhost \\
    -addext subjectAltName=DNS:localhost
chgrp tollgate edge.key && chmod 0640 edge.key
cat >{CONFIG} <<END
listeners:
  edge:
    address: "127.0.0.1:443"
    tls: {{cert: edge.crt, key: edge.key}}
    additional_addresses: [{{address: "127.0.0.1:80", redirect_to_https: true}}]
routes:
  - {{id: hello, match: {{path: /*}}, auth: none, direct_response: {{body: hello}}}}
END
"""


class Machine:
    """A root shell. Scripts go to standard input, because `ssh` would split arguments again."""

    def __init__(self, prefix: list[str]) -> None:
        self.prefix, self.directory = prefix, "/"

    def attempt(self, script: str) -> subprocess.CompletedProcess[str]:
        whole = f"umask 022\ncd {self.directory}\n{{\n{script}\n}} </dev/null\n"
        return attempt([*self.prefix, "bash", "-es"], stdin=whole)

    def run(self, script: str) -> str:
        result = self.attempt(script)
        printed = result.stdout + result.stderr
        expect(result.returncode == 0, f"`{script}` exited with {result.returncode}:\n{printed}")
        return result.stdout.strip()

    def expect_failure(self, script: str, why: str) -> None:
        expect(self.run(f"{script} || echo failed") == "failed", f"`{script}` succeeded {why}")

    def upload(self, file: Path) -> None:
        encoded = base64.b64encode(file.read_bytes()).decode()
        run([*self.prefix, "dd", f"of={self.directory}/upload", "bs=1M"], stdin=encoded)
        self.run(f"base64 -d upload >{shlex.quote(file.name)} && rm upload")

    def show(self, unit: str, name: str) -> str:
        return self.run(f"systemctl show --value --property {name} {unit}")


class Suite:
    def __init__(self, machine: Machine, rounds: int) -> None:
        self.machine, self.rounds = machine, rounds
        blocks = ["\n".join(block) for block in console_blocks(README)]
        expect(len(blocks) == 5, f"expected 5 blocks of commands in {README}, found {len(blocks)}")
        self.install, self.start_node, self.create_secret, self.start_member, self.wait = blocks

    @contextmanager
    def installed(self, command: str | None = None) -> Iterator[None]:
        try:
            self.machine.run(command or self.install)
            yield
        except Failure:
            print(self.machine.attempt("journalctl --no-pager -n 30 -u 'tollgate*'").stdout)
            raise
        finally:
            self.machine.run(UNINSTALL)

    def each_unit(self) -> list[tuple[str, str]]:
        """Starts and stops both units in turn, and returns them with their files."""
        self.machine.run(f"{self.start_node}\nsystemctl stop tollgate\n{SEPARATE_MEMBERS}")
        self.machine.run(f"{self.create_secret}\n{self.start_member}\nsystemctl stop tollgate@a")
        return [("tollgate", CONFIG), ("tollgate@a", CLUSTER_CONFIG)]

    def start_other_members(self) -> None:
        for member in MEMBERS[1:]:
            self.machine.run(self.start_member.replace("tollgate@a", f"tollgate@{member}"))
        self.machine.run(self.wait)

    def exceed_limit(self, commands: list[str], start: str = "true") -> None:
        """One script, so that nothing delays the first request after `start`."""
        statuses = self.machine.run("\n".join([f"{{ {start}\n}} >/dev/null", *commands])).split()
        expect(statuses == ["200"] * LIMIT + ["429"], f"the requests got {statuses}")

    def readme_node(self) -> None:
        for _ in range(self.rounds):
            with self.installed():
                self.exceed_limit([CHECK] * (LIMIT + 1), self.start_node)
                status = self.machine.run(f"systemctl restart tollgate\n{CHECK}").strip()
                expect(status == "429", f"after a restart, the spent limit returned {status}")

    def readme_cluster(self) -> None:
        for _ in range(self.rounds):
            with self.installed():
                self.machine.run(SEPARATE_MEMBERS)
                self.machine.run(f"{self.create_secret}\n{self.start_member}")
                self.start_other_members()
                for member in MEMBERS:
                    socket = f"/run/tollgate-{member}/admin.sock"
                    self.machine.run(f"tollgate status --wait --socket {socket}")
                members = (MEMBERS * LIMIT)[: LIMIT + 1]
                self.exceed_limit([f"ip netns exec tollgate-e2e-{it} {CHECK}" for it in members])

    def broken_file(self) -> None:
        with self.installed():
            for unit, config in self.each_unit():
                self.machine.run(f"echo 'limits: [' >>{config}")
                self.machine.expect_failure(f"systemctl start {unit}", "with an invalid file")
                self.machine.run(f"systemctl stop {unit}")

    def taken_port(self) -> None:
        with self.installed():
            self.each_unit()
            for unit, port in [("tollgate", 8081), ("tollgate@a", 8081), ("tollgate@a", 7600)]:
                listen = f"--socket-property=ListenStream={port}"
                if unit == "tollgate@a":
                    listen += " --socket-property=NetworkNamespacePath=/run/netns/tollgate-e2e-a"
                self.machine.run(f"systemd-run --unit=tollgate-e2e-port {listen} true")
                self.machine.expect_failure(f"systemctl start {unit}", f"with port {port} in use")
                self.machine.run(f"systemctl stop {unit} tollgate-e2e-port.socket")
                self.machine.run(f"systemctl start {unit} && systemctl stop {unit}")

    def reload(self) -> None:
        with self.installed():
            units = self.each_unit()
            self.machine.run("systemctl start tollgate tollgate@a")
            # A member that still waits for the others must survive a reload too.
            self.reload_unit("tollgate@a", CLUSTER_CONFIG)
            self.start_other_members()
            for unit, config in units:
                self.reload_unit(unit, config)
            self.machine.run(f"sed -i 's/limit: {LIMIT},/limit: 1,/' {CONFIG}")
            self.machine.run("systemctl reload tollgate")
            # Each attempt uses another account, so that only the new limit rejects a second call.
            twice = f"account=$RANDOM$RANDOM\n{CHECK}\n{CHECK}".replace("ann", "'$account'")
            wait_until("the new limit", 10, lambda: self.machine.run(twice) == "200 429")

    def reload_unit(self, unit: str, config: str) -> None:
        process = self.machine.show(unit, "MainPID")
        for _ in range(self.rounds):
            self.machine.run(f"echo 'limits: [' >>{config}")
            self.machine.expect_failure(f"systemctl reload {unit}", "with an invalid file")
            self.machine.run(f"sed -i '$d' {config} && systemctl reload {unit}")
        wait_until(f"{unit} to run", 10, lambda: self.machine.show(unit, "SubState") == "running")
        expect(self.machine.show(unit, "MainPID") == process, f"a reload restarted {unit}")

    def watchdog(self) -> None:
        """A member waits for the others for as long as the watchdog takes to restart a node."""
        with self.installed():
            self.each_unit()
            self.machine.run("systemctl start tollgate@a && systemctl start tollgate")
            member = self.machine.show("tollgate@a", "MainPID")
            self.expect_restart_after_sigstop("tollgate")
            self.exceed_limit([CHECK] * (LIMIT + 1))
            is_same = self.machine.show("tollgate@a", "MainPID") == member
            expect(is_same, "systemd restarted a member that waited for the others")
            self.start_other_members()
            self.expect_restart_after_sigstop("tollgate@a")
            self.machine.run(self.wait)

    def expect_restart_after_sigstop(self, unit: str) -> None:
        stopped = self.machine.show(unit, "MainPID")
        self.machine.run(f"systemctl kill --signal=STOP {unit}")
        wait_until(
            f"the watchdog to restart {unit}",
            120,
            lambda: (
                self.machine.show(unit, "MainPID") not in (stopped, "0")
                and self.machine.show(unit, "SubState") == "running"
            ),
        )

    def low_ports(self) -> None:
        with self.installed():
            self.machine.run(EDGE)
            follow = f"{CURL} --location --cacert /etc/tollgate/edge.crt -w ' %{{url_effective}}'"
            printed = self.machine.run(f"systemctl start tollgate\n{follow} http://localhost/")
            expect(printed == "hello https://localhost/", f"the edge returned `{printed}`")

    def deb(self) -> None:
        if self.machine.attempt("command -v dpkg && ls tollgate_*.deb").returncode != 0:
            print("  skipped: this needs dpkg-dev here, and dpkg on the machine")
            return
        with self.installed("dpkg --install tollgate_*.deb"):
            self.exceed_limit([CHECK] * (LIMIT + 1), self.start_node)
            process = self.machine.show("tollgate", "MainPID")
            self.machine.run("dpkg --install tollgate_*.deb")
            expect(self.machine.show("tollgate", "MainPID") == process, "an upgrade restarted it")
            self.machine.run("dpkg --remove tollgate")
            self.machine.expect_failure(f"test -e /proc/{process}", "after the package's removal")


def upload_packages(machine: Machine, binary: Path) -> None:
    formats = ["--only", "tar"] + (["--only", "deb"] if shutil.which("dpkg-shlibdeps") else [])
    with tempfile.TemporaryDirectory(prefix="tollgate-e2e-") as out:
        dist = ["cargo", "xtask", "dist", "--fast", "--binary", str(binary), "--out", out]
        run(dist + formats, cwd=ROOT, timeout=1800)
        for package in Path(out).glob("tollgate*"):
            machine.upload(package)


def main() -> None:
    options = parser("systemd", __doc__)
    options.add_argument(
        "--machine",
        required=True,
        metavar="PREFIX",
        help="runs a command as root on a disposable machine, such as 'ssh root@vm'",
    )
    options.add_argument("--binary", required=True, type=Path, help="the Tollgate binary to test")
    options.add_argument("--rounds", type=int, default=5, help="repetitions (default: 5)")
    arguments = options.parse_args()
    expect(arguments.rounds > 0, f"--rounds must be at least 1, found {arguments.rounds}")
    expect(arguments.binary.is_file(), f"the binary {arguments.binary} does not exist")
    machine = Machine(shlex.split(arguments.machine))
    expect(machine.prefix, "--machine is empty: name a disposable machine, such as 'ssh root@vm'")
    expect(machine.run("id -u") == "0", "--machine must give a root shell")
    expect(machine.attempt("test -d /run/systemd/system").returncode == 0, "systemd is not running")
    machine.run("type curl openssl ip userdel")
    found = machine.run(FIND_TOLLGATE)
    expect(not found, f"the machine already has Tollgate; use a disposable one:\n{found}")
    # Clean up after SIGTERM as after Ctrl-C.
    signal.signal(signal.SIGTERM, signal.default_int_handler)

    suite = Suite(machine, arguments.rounds)
    steps = {
        "readme-node": suite.readme_node,
        "readme-cluster": suite.readme_cluster,
        "broken-file": suite.broken_file,
        "taken-port": suite.taken_port,
        "reload": suite.reload,
        "watchdog": suite.watchdog,
        "low-ports": suite.low_ports,
        "deb": suite.deb,
    }
    machine.directory = machine.run("mktemp -d /tmp/tollgate-e2e-XXXXXX")
    try:
        upload_packages(machine, arguments.binary.resolve())
        run_steps(steps, arguments.only)
    finally:
        machine.run(f"rm -r {machine.directory}")


if __name__ == "__main__":
    exit_with(main)
