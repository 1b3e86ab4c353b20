#!/usr/bin/env python3
"""Does a cluster's recorded data open whole with this binary while one member is dead?

  dead_member.py BINARY TARBALL LEVEL

The other members must become ready by themselves, at a feature level of at least LEVEL. The last one
must catch up when it starts. Uses the recording's ports, 24200 to 24239 of 127.0.0.1.
"""

import ast
import json
import os
import subprocess
import sys
import tempfile
import time
import urllib.request
from pathlib import Path

# In every recording, this member stores each group.
DEAD = "c"

FIRST_ADMIN_PORT = 24230

# Far longer than a start or an election takes on a busy machine.
TIMEOUT_SECONDS = 60


class Recording:
    """A cluster's folder, and the comparison that its `verify-data` makes."""

    def __init__(self, binary, unpacked):
        self.binary = binary
        self.folder = next(unpacked.glob("data-*"))
        self.has_setups = (self.folder / "cluster").exists()
        if self.has_setups:
            self.folder /= "cluster"
        self.members = sorted(path.name for path in (self.folder / "data").iterdir())
        self.expected = json.loads((self.folder / "expected.json").read_text())
        self.verifier = load_functions(unpacked / "verify.py", binary)

    def differences(self, member):
        state = self.verifier["state"]
        differences = self.verifier["differences"]
        if self.has_setups:
            found = state("cluster", member, self.expected["keys"])
            return differences(self.expected["state"], found, member)
        plain = self.verifier["plain"]
        found = state(self.binary, self.folder, member, self.expected["secrets"])
        return list(differences(plain(self.expected["state"]), plain(found), member))

    def start(self, member):
        command = [self.binary, "serve", "--config", "tollgate.yaml", "--node", member]
        with open(f"{member}.log", "w") as log:
            environment = {"TOLLGATE_ADMIN_SOCKET": self.folder / f"{member}.sock"}
            return subprocess.Popen(command, env=environment, stdout=log, stderr=log)

    def is_ready(self, member):
        port = FIRST_ADMIN_PORT + self.members.index(member)
        try:
            urllib.request.urlopen(f"http://127.0.0.1:{port}/readyz", timeout=TIMEOUT_SECONDS).close()
        except OSError:
            return False
        return True

    def status(self, member):
        command = [self.binary, "cluster", "status", "-o", "json", "--socket", f"{member}.sock"]
        return json.loads(subprocess.run(command, stdout=subprocess.PIPE, check=False).stdout)


def load_functions(script, binary):
    """Importing a recorded verifier would run it, so this takes only its functions and constants."""
    tree = ast.parse(script.read_text())
    tree.body = [it for it in tree.body if isinstance(it, ast.Import | ast.FunctionDef | ast.Assign)]
    names = {}
    exec(compile(tree, script, "exec"), names)  # noqa: S102
    names["binary"] = binary
    return names


def wait_until(what, condition):
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            sys.exit(f"BROKEN: waited {TIMEOUT_SECONDS} s for {what}")
        time.sleep(0.05)


def check_member(recording, member, level):
    """Returns what is wrong with a member once it is ready."""
    wait_until(f"{member} to be ready", lambda: recording.is_ready(member))
    problems = []
    found = recording.status(member)["feature_level"]
    if found < level:
        problems.append(f"{member} is ready at feature level {found}, expected at least {level}")
    return problems + recording.differences(member)


def check(recording, level):
    processes = []
    try:
        majority = [member for member in recording.members if member != DEAD]
        for member in majority:
            processes.append(recording.start(member))
        problems = []
        for member in majority:
            problems += check_member(recording, member, level)
        processes.append(recording.start(DEAD))
        wait_until(f"{DEAD} to be ready", lambda: recording.is_ready(DEAD))
        wait_until("a whole cluster", lambda: recording.status(DEAD)["is_whole"])
        return problems + check_member(recording, DEAD, level)
    except BaseException:
        for log in sorted(recording.folder.glob("*.log")):
            print(f"{log.name}:\n{log.read_text()[-1500:]}")
        raise
    finally:
        for process in processes:
            process.kill()
            process.wait()


def main():
    if len(sys.argv) != 4:
        sys.exit(__doc__)
    binary = Path(sys.argv[1]).resolve()
    with tempfile.TemporaryDirectory() as unpacked:
        subprocess.run([Path(__file__).resolve().parent / "unpack", sys.argv[2], unpacked], check=True)
        recording = Recording(binary, Path(unpacked))
        # One verifier finds the admin sockets there.
        os.chdir(recording.folder)
        problems = check(recording, int(sys.argv[3]))
    if problems:
        sys.exit("\n".join(["BROKEN:", *problems[:30]]))
    print("HOLDS")


if __name__ == "__main__":
    main()
