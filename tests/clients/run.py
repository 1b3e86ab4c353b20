"""Installs Tollgate's clients outside the checkout, and tests them against real nodes."""

from __future__ import annotations

import argparse
import json
import signal
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import closing
from functools import partial
from pathlib import Path

import scenarios
from apps import client_env
from nodes import Nodes
from packages import LANGUAGES, Installer, Package
from processes import Sandbox
from waiting import Failure, in_parallel

# The most CPU time that a client may take, relative to a bare request.
RATIO_MAX = 1.3


def main() -> int:
    args = parse_args()
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)
    temporary = tempfile.TemporaryDirectory(prefix="tollgate-clients-")
    with temporary as folder, closing(Sandbox(Path(folder))) as sandbox:
        installer = Installer(sandbox, args.node_modules, args.rust_examples)
        packages = in_parallel(installer.install, args.language or LANGUAGES)
        if args.bench:
            bench(sandbox, args.binary, packages)
            return 0
        return 0 if test(sandbox, args.binary, packages, args.only) else 1


def parse_args() -> argparse.Namespace:
    def path(text: str) -> Path:
        if not Path(text).exists():
            raise argparse.ArgumentTypeError(f"{text} does not exist")
        return Path(text).resolve()

    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", type=path, required=True, help="the tollgate to test with")
    parser.add_argument("--rust-examples", type=path, help="the client crate's built examples")
    parser.add_argument("--node-modules", type=path, help="a folder with Express and TypeScript")
    parser.add_argument("--language", action="append", choices=LANGUAGES, help="default: all")
    parser.add_argument("--only", default="", help="runs only scenarios with this in their name")
    parser.add_argument("--bench", action="store_true", help="runs the benchmarks instead")
    return parser.parse_args()


def test(sandbox: Sandbox, binary: Path, packages: list[Package], only: str) -> bool:
    selected = scenarios.load(only)

    def run_unit_tests(package: Package) -> bool:
        run = partial(sandbox.run, package.tests, package.env, package.tests_folder)
        return report(f"the unit tests of {package.language}", run)

    results = in_parallel(run_unit_tests, [it for it in packages if it.tests and not only])
    nodes = Nodes(sandbox, binary, ["a", "b", "c"])
    suite = scenarios.Suite(sandbox, nodes, packages)
    results += [report(scenario.name, partial(suite.run, scenario)) for scenario in selected]
    results.append(report("every app exits on SIGTERM", suite.stop_apps))
    results.append(report("no total has changed since", suite.ensure_totals))
    results.append(report("no app printed a key or token", suite.ensure_no_leak))
    if not all(results):
        for name, process in nodes.processes.items():
            print(f"the last output of node {name}:\n{process.tail()}")
    print(f"clients: {results.count(True)} passed, {results.count(False)} failed")
    return all(results)


def report(name: str, check: Callable[[], object]) -> bool:
    start = time.monotonic()
    try:
        check()
    except Failure as error:
        # xtask repeats sections of this form at the end of its output.
        print(f"---- clients: {name} ----\nError: {error}\ntest result: FAILED", flush=True)
        return False
    print(f"clients: {name} ... ok ({time.monotonic() - start:.1f} s)", flush=True)
    return True


def bench(sandbox: Sandbox, binary: Path, packages: list[Package]) -> None:
    nodes = Nodes(sandbox, binary, ["a"])
    key = nodes.create_key("bench", "pro")["key"]
    print(f"{'CPU time for each call':<32}{'client, us':>12}{'bare, us':>12}{'ratio':>8}")
    for package in packages:
        printed = sandbox.run(package.bench, {**client_env(nodes, package), "API_KEY": key})
        for row in map(json.loads, printed.splitlines()):
            ratio = row["client_us"] / row["bare_us"]
            figures = f"{row['client_us']:>12.1f}{row['bare_us']:>12.1f}{ratio:>8.2f}"
            note = f"  above {RATIO_MAX}" if ratio > RATIO_MAX else ""
            print(f"{row['name']:<32}{figures}{note}", flush=True)


if __name__ == "__main__":
    try:
        sys.exit(main())
    except Failure as failure:
        sys.exit(f"clients: {failure}")
    except KeyboardInterrupt:
        sys.exit("clients: interrupted")
