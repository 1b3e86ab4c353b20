#!/usr/bin/env python3
"""Does this binary finish the work that 9c358e3 left: requests, receipts and backlogs?

  in_flight.py BINARY           opens the recorded data, and exits with 1 after a difference
  in_flight.py record BINARY    writes the tarball, with the binary of 9c358e3

A hold lasts for 25 seconds and a receipt for a week, so the tests' fault injector sets each process's
clock to the end of the recording. That needs Linux with glibc, and `cc`. Uses the ports 24240 to 24279
of 127.0.0.1.
"""

import csv
import http.client
import http.server
import json
import os
import shutil
import signal
import socket
import struct
import subprocess
import sys
import tarfile
import tempfile
import threading
import time
from dataclasses import dataclass
from pathlib import Path

HERE = Path(__file__).resolve().parent
TARBALL = HERE / "in-flight-9c358e3.tar.gz"

# Far longer than a start or an election takes on a busy machine.
TIMEOUT_SECONDS = 60

# The first member's ports; the others count up from them.
PEER, GRPC, HTTP, ADMIN = 24240, 24250, 24260, 24270
EDGE, AGENT_GRPC, AGENT_HTTP, UPSTREAM = 24245, 24255, 24265, 24249
ADMIN_PORTS = {"a": ADMIN, "b": ADMIN + 1, "c": ADMIN + 2, "edge": ADMIN + 5, "agent": ADMIN + 6}

HOLD_AT_21 = "  feature_level_max: 21\n"

# Each start opens a segment of the log, and a group writes a snapshot once it has more than 16.
STARTS_PER_SNAPSHOT = 18

RULES = f"""\
limits:
  credits: {{by: [client], limit: 100, window: never, metered: true}}
  tokens: {{by: [client], limit: 1000, window: month, metered: true}}
  slots: {{by: [client], concurrent: 2}}
providers: {{keys: {{api_key: {{}}}}}}
routes:
  - id: fixed
    match: {{path: /fixed}}
    auth: keys
    limits: [{{name: credits, cost: 3}}]
    request_body: {{remove: [/a]}}
    upstream: model
  - id: model
    match: {{path: /model}}
    auth: keys
    limits: [slots, {{name: tokens, usage: "header:x-tokens", reserve: 40}}]
    upstream: model
upstreams:
  model: {{endpoints: ["127.0.0.1:{UPSTREAM}"]}}
"""


@dataclass(frozen=True)
class Setup:
    """The nodes of one recording, and how they ended."""

    name: str
    nodes: str
    # These got SIGTERM, and the others were killed.
    stopped: str = ""
    is_held: bool = False

    @property
    def is_cluster(self):
        return len(self.nodes) > 1

    @property
    def keeps_reservations(self):
        """A single node saves its slots and the decision API's reservations only when it stops."""
        return self.is_cluster or bool(self.stopped)

    @property
    def senders(self):
        """The processes that saved a backlog. A single node has none, as its ledger is local."""
        if self.is_cluster and self.stopped:
            return ["edge", "agent", "a"]
        return ["edge", "agent"]


SETUPS = [
    Setup("killed-node", "a"),
    Setup("stopped-node", "a", stopped="a"),
    Setup("cluster", "abc", stopped="a"),
    Setup("level-21", "abc", is_held=True),
]


class Broken(Exception):
    """The binary does not do what the recording expects."""


def expect(what, found, expected):
    if found != expected:
        raise Broken(f"{what} is {found!r}, expected {expected!r}")


def wait_for(what, read, expected):
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while True:
        try:
            return expect(what, read(), expected)
        except (Broken, OSError):
            if time.monotonic() > deadline:
                raise
        time.sleep(0.05)


def send(port, method, path, body=None, headers=None):
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=TIMEOUT_SECONDS)
    try:
        connection.request(method, path, body, headers or {})
        response = connection.getresponse()
        return response.status, response.read()
    finally:
        connection.close()


def post(call, port=HTTP, timeout_ms=10_000, **body):
    headers = {"tollgate-timeout-ms": str(timeout_ms)}
    status, reply = send(port, "POST", f"/v1/{call}", json.dumps(body), headers)
    if status != 200:
        raise Broken(f"{call} got {status}: {reply.decode()}")
    return json.loads(reply)


def subject(limit, client):
    return {"limit": {"name": limit, "values": {"client": client}}}


def remaining(limit, client, port=HTTP):
    return post("peek", port, subject=subject(limit, client), hits=0)["statuses"][0]["remaining"]


def settle(ticket, tokens, port=HTTP):
    post("authorize/settle", port, ticket=ticket, values={"header:x-tokens": str(tokens)})


def refund(ticket, port=HTTP):
    post("authorize/settle", port, ticket=ticket, end="not_started")


class Site:
    """The processes of one setup, in one folder. They end with the `with` block."""

    def __init__(self, binary, injector, setup, folder):
        self.binary = binary
        self.injector = injector
        self.setup = setup
        self.folder = folder
        self.processes = {}
        self.set_clock(time.time())
        # A node trusts the end of its journal only on the boot that wrote it, as in an upgrade.
        (folder / "faults.boot").write_text("00000000-0000-4000-8000-000000000001\n")

    def __enter__(self):
        return self

    def __exit__(self, _kind, error, _traceback):
        self.end(list(self.processes), signal.SIGKILL)
        if error:
            error.add_note(f"in the setup {self.setup.name}")
            for log in sorted(self.folder.glob("*.log")):
                error.add_note(f"{log.name}:\n{log.read_text()[-1500:]}")

    def set_clock(self, now):
        """Sets the wall clock of processes that start later, in the format of fault_injector.c."""
        (self.folder / "faults").write_bytes(struct.pack("qiii", round(now - time.time()), 0, 0, 0))

    def start(self, names):
        for name in names:
            if name in ("edge", "agent"):
                arguments = [name, "--config", f"{name}.yaml"]
            else:
                arguments = ["serve", "--config", "tollgate.yaml"]
                if self.setup.is_cluster:
                    arguments += ["--node", name]
            environment = {
                "TOLLGATE_ADMIN_SOCKET": self.folder / f"{name}.sock",
                "LD_PRELOAD": self.injector,
                "NODE_FAULTS": self.folder / "faults",
            }
            with open(self.folder / f"{name}.log", "a") as log:
                self.processes[name] = subprocess.Popen(
                    [self.binary, *arguments], cwd=self.folder, env=environment, stdout=log, stderr=log
                )
        for name in names:
            wait_for(f"/readyz of {name}", lambda name=name: self.readiness(name), 200)

    def readiness(self, name):
        if self.processes[name].poll() is not None:
            raise RuntimeError(f"{name} has ended with {self.processes[name].returncode}")
        return send(ADMIN_PORTS[name], "GET", "/readyz")[0]

    def end(self, names, how):
        for name in names:
            self.processes[name].send_signal(how)
        for name in names:
            self.processes.pop(name).wait(TIMEOUT_SECONDS)

    def run(self, *arguments, node="a"):
        command = [self.binary, *arguments, "--socket", f"{node}.sock"]
        result = subprocess.run(command, cwd=self.folder, capture_output=True, text=True, check=False)
        if result.returncode:
            raise Broken(f"`{' '.join(arguments)}` failed: {result.stderr}")
        return result.stdout.strip()

    def status(self, node="a"):
        return json.loads(self.run("cluster", "status", "-o", "json", node=node))

    def wait_whole(self):
        if self.setup.is_cluster:
            for node in self.setup.nodes:
                wait_for(f"`is_whole` of {node}", lambda node=node: self.status(node)["is_whole"], True)

    def backlog(self, sender):
        if sender in self.setup.nodes:
            return self.folder / "data" / sender / "costs"
        return self.folder / f"{sender}.sock.costs"


def write_configuration(setup, folder):
    """Every port is explicit, so that no process listens on a default one."""
    permissions = "permissions: [agent, authorize]"
    if setup.is_cluster:
        node = f"node: {{shutdown_delay: 0s}}\nlisteners: {{grpc: {{{permissions}}}, http: {{{permissions}}}}}\n"
        node += "cluster:\n  secret: ${file:secret}\n  durability: disk\n  data_dir: data\n"
        if setup.is_held:
            node += HOLD_AT_21
        node += "  members:\n"
        for index, name in enumerate(setup.nodes):
            node += f"""\
    {name}:
      address: "127.0.0.1:{PEER + index}"
      listeners: {{grpc: "127.0.0.1:{GRPC + index}", http: "127.0.0.1:{HTTP + index}", admin: "127.0.0.1:{ADMIN + index}"}}
"""
        (folder / "secret").write_text("0123456789abcdef" * 2)
    else:
        node = f"""\
node: {{shutdown_delay: 0s, data_dir: data}}
listeners:
  grpc: {{address: "127.0.0.1:{GRPC}", {permissions}}}
  http: {{address: "127.0.0.1:{HTTP}", {permissions}}}
  admin: {{address: "127.0.0.1:{ADMIN}"}}
"""
    nodes = json.dumps([f"127.0.0.1:{GRPC + index}" for index in range(len(setup.nodes))])
    edge = f"""\
node: {{shutdown_delay: 0s}}
listeners:
  edge: {{address: "127.0.0.1:{EDGE}", decision_service: nodes}}
  admin: {{address: "127.0.0.1:{ADMIN_PORTS["edge"]}"}}
{RULES}  nodes: {{endpoints: {nodes}, protocol: http2}}
"""
    agent = f"""\
node: {{shutdown_delay: 0s}}
agent:
  nodes: {nodes}
  address: "127.0.0.1:{AGENT_GRPC}"
  http: {{address: "127.0.0.1:{AGENT_HTTP}", forward_auth: {{proxies: [127.0.0.1]}}}}
  admin: {{address: "127.0.0.1:{ADMIN_PORTS["agent"]}"}}
"""
    (folder / "tollgate.yaml").write_text(node + RULES)
    (folder / "edge.yaml").write_text(edge)
    (folder / "agent.yaml").write_text(agent + RULES)


class Model(http.server.BaseHTTPRequestHandler):
    """The edge's upstream, which responds only when its server's `may_respond` is set."""

    def do_GET(self):
        self.server.may_respond.wait(TIMEOUT_SECONDS)
        self.send_response(200)
        self.send_header("x-tokens", "17")
        self.send_header("content-length", "0")
        self.end_headers()

    def log_message(self, *_arguments):
        pass


class Recorder:
    """Gives each case a client of its own, so that a difference names its case."""

    def __init__(self, site, upstream):
        self.site = site
        self.upstream = upstream
        self.keys = {}

    def record(self):
        site = self.site
        site.start(site.setup.nodes)
        site.wait_whole()
        self.add_clients(["history", "running", "unredeemed", "redeemed"])
        if site.setup.is_cluster:
            self.write_snapshots()
        self.add_clients(site.setup.senders)
        self.make_history()
        site.start(["edge", "agent"])
        redeemed = self.authorize("fixed", "redeemed")["refund_ticket"]
        refund(redeemed)
        reservation = post("reserve", subject=subject("tokens", "history"), hits=50, hold_for_seconds=600)
        recorded = {
            "keys": self.keys,
            "redeemed": redeemed,
            "unredeemed": self.authorize("fixed", "unredeemed")["refund_ticket"],
            "running": [self.authorize("model", "running")["hold"] for _ in range(2)],
            "reservation": reservation["reservation"],
        }
        recorded["time"] = self.end_during_an_outage()
        (site.folder / "recorded.json").write_text(json.dumps(recorded, indent=1))

    def add_clients(self, clients):
        for client in clients:
            self.keys[client] = self.site.run("keys", "create", "--client", client, "-o", "name")
            # With these 10, a second refund would show instead of stopping at the full balance.
            post("check", subject=subject("credits", client), hits=10)

    def authorize(self, route, client, port=HTTP):
        headers = {"x-api-key": self.keys[client]}
        reply = post("authorize", port, route=route, headers=headers, can_hold=True)
        expect(f"the verdict on {client}", reply["verdict"], "allowed")
        return reply

    def write_snapshots(self):
        site = self.site
        for _ in range(STARTS_PER_SNAPSHOT):
            site.end(site.setup.nodes, signal.SIGTERM)
            site.start(site.setup.nodes)
            site.wait_whole()
        groups = [path for path in site.folder.glob("data/*/groups/*") if path.is_dir()]
        wait_for("the groups without a snapshot", lambda: [it for it in groups if not any(it.glob("*.snapshot"))], [])

    def make_history(self):
        """Refunds a charge after a reset, which returns bought credits only from level 22."""
        site = self.site
        site.run("credits", "add", "credits", "500", "--client", "history", "--id", "payment-1")
        post("check", subject=subject("credits", "history"), hits=120)
        ticket = self.authorize("fixed", "history")["refund_ticket"]
        site.run("counters", "reset", "credits", "client=history", "--yes")
        post("check", subject=subject("credits", "history"), hits=7)
        refund(ticket)
        settle(self.authorize("model", "history")["hold"]["ticket"], 61)

    def end_during_an_outage(self):
        """Ends one request and refunds another at each sender. Returns when the outage began."""
        site = self.site
        reports = []
        for sender in site.setup.senders[1:]:
            port = AGENT_HTTP if sender == "agent" else HTTP
            hold = self.authorize("model", sender, port)["hold"]["ticket"]
            receipt = self.authorize("fixed", sender, port)["refund_ticket"]
            reports.append((port, {"ticket": hold, "values": {"header:x-tokens": "17"}}))
            reports.append((port, {"ticket": receipt, "end": "not_started"}))
        headers = f"host: a\r\nx-api-key: {self.keys['edge']}\r\nconnection: close\r\n"
        running = socket.create_connection(("127.0.0.1", EDGE), TIMEOUT_SECONDS)
        running.sendall(f"GET /model HTTP/1.1\r\n{headers}\r\n".encode())
        upload = socket.create_connection(("127.0.0.1", EDGE), TIMEOUT_SECONDS)
        upload.sendall(f"PUT /fixed HTTP/1.1\r\n{headers}content-length: 1\r\n\r\n".encode())
        wait_for("the edge's estimate", lambda: remaining("tokens", "edge"), 960)
        wait_for("the edge's charge", lambda: remaining("credits", "edge"), 87)

        began = time.time()
        site.end([node for node in site.setup.nodes if node not in site.setup.stopped], signal.SIGKILL)
        if "a" in site.setup.senders:
            # A leader would keep the reports in its log too, and so hide a backlog that is lost.
            wait_for("the leaders", lambda: {group["leader"] for group in site.status()["groups"]}, {None})
        else:
            site.end(site.setup.stopped, signal.SIGTERM)
        self.upstream.may_respond.set()
        # The edge cannot edit this body, so the request reaches no upstream.
        upload.sendall(b"{")
        for connection, status in [(running, b"200"), (upload, b"400")]:
            with connection:
                expect("the edge's status", connection.makefile("rb").readline().split()[1], status)
        for port, report in reports:
            status, _ = send(port, "POST", "/v1/authorize/settle", json.dumps(report))
            expect("whether a report failed in the outage", status >= 500, True)
        site.end(list(site.processes), signal.SIGTERM)
        for sender in site.setup.senders:
            expect(f"whether {sender} saved a backlog", site.backlog(sender).exists(), True)
        return began


def record(binary, injector, scratch):
    upstream = http.server.ThreadingHTTPServer(("127.0.0.1", UPSTREAM), Model)
    threading.Thread(target=upstream.serve_forever, daemon=True).start()
    for setup in SETUPS:
        folder = scratch / setup.name
        folder.mkdir()
        write_configuration(setup, folder)
        upstream.may_respond = threading.Event()
        with Site(binary, injector, setup, folder) as site:
            Recorder(site, upstream).record()
    with tarfile.open(TARBALL, "w:gz") as tarball:
        for setup in SETUPS:
            tarball.add(scratch / setup.name, setup.name, filter=without_traces_of_the_machine)
    TARBALL.chmod(0o644)


def without_traces_of_the_machine(entry):
    path = Path(entry.name)
    if len(path.parts) == 2 and (path.suffix in (".log", ".lock") or path.stem == "faults"):
        return None
    return entry.replace(uid=0, gid=0, uname="", gname="", deep=False)


def verify(site, level):
    recorded = json.loads((site.folder / "recorded.json").read_text())
    site.set_clock(recorded["time"])
    site.start(site.setup.nodes)
    holds = [hold["id"] for hold in recorded["running"]]
    wait_for("the lost holds", lambda: post("authorize/renew", holds=holds)["lost"], [])
    site.wait_whole()
    if site.setup.is_cluster:
        wait_for("the feature level", lambda: site.status()["feature_level"], level)
    verify_running_requests(site, recorded)
    verify_receipts(recorded)
    verify_backlogs(site)
    verify_history(site, recorded)
    verify_totals(site)


def verify_running_requests(site, recorded):
    def expect_slots_taken(count):
        taken = count if site.setup.keeps_reservations else 0
        expect(f"the free slots beside {count} requests", remaining("slots", "running"), 2 - taken)

    first, second = (hold["ticket"] for hold in recorded["running"])
    expect("the tokens beside two estimates", remaining("tokens", "running"), 920)
    expect_slots_taken(2)
    for _ in range(2):
        settle(first, 25)
        expect("the tokens beside one estimate", remaining("tokens", "running"), 935)
        expect_slots_taken(1)
    settle(second, 70)
    expect("the tokens after both requests", remaining("tokens", "running"), 905)
    expect_slots_taken(0)


def verify_receipts(recorded):
    expect("the credits before the refund", remaining("credits", "unredeemed"), 87)
    expect("the credits after an earlier refund", remaining("credits", "redeemed"), 90)
    for client in ["unredeemed", "unredeemed", "redeemed"]:
        refund(recorded[client])
        expect(f"the credits of {client}", remaining("credits", client), 90)


def verify_backlogs(site):
    for sender in ["edge", "agent"]:
        expect(f"the credits without the backlog of {sender}", remaining("credits", sender), 87)
    site.start(["edge", "agent"])
    for sender in site.setup.senders:
        wait_for(f"whether {sender} has a backlog", site.backlog(sender).exists, False)
        for limit, left in [("credits", 90), ("tokens", 983), ("slots", 2)]:
            expect(f"{limit} after the backlog of {sender}", remaining(limit, sender), left)


def verify_history(site, recorded):
    # A repeated ID adds nothing.
    site.run("credits", "add", "credits", "500", "--client", "history", "--id", "payment-1")
    if site.setup.keeps_reservations:
        expect("the tokens beside a reservation", remaining("tokens", "history"), 889)
        post("commit", reservation=recorded["reservation"], hits=9)
    else:
        post("check", subject=subject("tokens", "history"), hits=9)
    # Level 21 refunded none of the 3 credits, and a replay must not change that.
    credits = 560 if site.setup.is_held else 563
    for index, node in enumerate(site.setup.nodes):
        expect(f"the credits on {node}", remaining("credits", "history", HTTP + index), credits)
        expect(f"the tokens on {node}", remaining("tokens", "history", HTTP + index), 930)
        for client, key in recorded["keys"].items():
            arguments = ["--url", "http://a/model", "-H", f"x-api-key: {key}", "-o", "json"]
            explained = json.loads(site.run("explain", *arguments, node=node))
            expect(f"the client of a key on {node}", explained["identity"]["client"], client)


def verify_totals(site):
    """Invoices come from these totals. None has a part that is only estimated."""
    expected = {
        "history/credits": 137,
        "history/tokens": 70,
        "running/credits": 10,
        "running/tokens": 95,
        "unredeemed/credits": 10,
        "redeemed/credits": 10,
    }
    for sender in site.setup.senders:
        expected[f"{sender}/credits"] = 10
        expected[f"{sender}/tokens"] = 17
    for node in site.setup.nodes:
        totals = {}
        for row in csv.DictReader(site.run("usage", "--period", "all", "-o", "csv", node=node).splitlines()):
            name = f"{row['client']}/{row['limit']}"
            totals[name] = totals.get(name, 0) + int(row["used"])
            expect(f"the estimated part of {name} on {node}", row["estimated"], "0")
        expect(f"the usage on {node}", totals, expected)


def verify_all(binary, injector, scratch):
    version = subprocess.check_output([binary, "version"], text=True)
    newest_level = int(version.split("feature level ")[1].split()[0])
    subprocess.run([HERE.parent / "unpack", TARBALL, scratch], check=True)
    for setup in SETUPS:
        folder = scratch / setup.name
        if setup.is_held:
            held = shutil.copytree(folder, scratch / "held")
            with Site(binary, injector, setup, held) as site:
                verify(site, 21)
            file = folder / "tollgate.yaml"
            file.write_text(file.read_text().replace(HOLD_AT_21, ""))
        with Site(binary, injector, setup, folder) as site:
            verify(site, newest_level)
        print(f"HOLDS: {setup.name}")


def main():
    match sys.argv[1:]:
        case ["record", binary]:
            action = record
        case [binary]:
            action = verify_all
        case _:
            sys.exit(__doc__)
    os.umask(0o077)
    with tempfile.TemporaryDirectory() as scratch:
        injector = Path(scratch) / "fault_injector.so"
        source = HERE.parent.parent / "harness" / "fault_injector.c"
        subprocess.run(["cc", "-shared", "-fPIC", "-O1", "-o", injector, source, "-ldl"], check=True)
        action(Path(binary).resolve(), injector, Path(scratch))


if __name__ == "__main__":
    main()
