"""Takes each step of a scenario in all apps at once, so that a node fails once for all of them."""

from __future__ import annotations

import re
import threading
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

import yaml
from apps import App
from customer import Customer, Step
from nodes import ACTIONS, Nodes
from packages import Package
from processes import Sandbox
from waiting import Failure, NotYet, eventually, in_parallel

# Each app's rounds of traffic between two steps, so that a quick restart cannot miss them all.
TRAFFIC_ROUNDS = 3


@dataclass
class Scenario:
    name: str
    steps: list[Step]
    app: str = "direct"
    client: str = ""
    tier: str = "free"
    without: Sequence[str] = ()


def load(only: str) -> list[Scenario]:
    """The scenarios with `only` in their name, and those that share a client with them."""
    text = Path(__file__).with_name("scenarios.yaml").read_text()
    scenarios = [Scenario(**fields) for fields in yaml.safe_load(text)]
    clients = {it.client or it.name for it in scenarios if only in it.name}
    if not clients:
        raise Failure(f"no scenario has `{only}` in its name")
    return [it for it in scenarios if (it.client or it.name) in clients]


class Suite:
    """The apps and customers of one cluster."""

    def __init__(self, sandbox: Sandbox, nodes: Nodes, packages: Sequence[Package]) -> None:
        self._sandbox = sandbox
        self._nodes = nodes
        self._packages = packages
        self._apps: dict[str, list[App]] = {}
        self._customers: dict[str, Customer] = {}

    def run(self, scenario: Scenario) -> None:
        apps = [app for app in self._start(scenario.app) if app.language not in scenario.without]
        customers = in_parallel(lambda app: self._customer(scenario, app), apps)
        for step in scenario.steps:
            self._take(step, customers)
        failures = [it.failure for it in customers if it.failure]
        if failures:
            raise Failure("\n".join(failures))

    def stop_apps(self) -> None:
        in_parallel(App.stop, self._all_apps())

    def ensure_totals(self) -> None:
        """Finds the charges and refunds that arrived after their scenario's end."""
        for customer in self._customers.values():
            customer.ensure_totals()

    def ensure_no_leak(self) -> None:
        in_parallel(lambda app: app.ensure_no_leak(self._nodes.secrets), self._all_apps())

    def _all_apps(self) -> list[App]:
        return [app for apps in self._apps.values() for app in apps]

    def _start(self, setup: str) -> list[App]:
        if setup not in self._apps:
            self._apps[setup] = [
                App(self._sandbox, self._nodes, package, variant, setup)
                for package in self._packages
                for variant in (["example"] if setup == "example" else package.variants)
            ]
            in_parallel(App.wait_until_listening, self._apps[setup])
        return self._apps[setup]

    def _customer(self, scenario: Scenario, app: App) -> Customer:
        client = re.sub(r"\W+", "-", f"{app.name} {scenario.client or scenario.name}")
        if client not in self._customers:
            self._customers[client] = Customer(app, self._nodes, client, scenario.tier)
        return self._customers[client]

    def _take(self, step: Step, customers: list[Customer]) -> None:
        action = next(iter(step))
        if action in ACTIONS:
            self._nodes.apply(action, step[action])
        elif action == "traffic":
            self._take_under_traffic(step, customers)
        else:
            in_parallel(lambda customer: customer.take(step), customers)

    def _take_under_traffic(self, step: Step, customers: list[Customer]) -> None:
        done = threading.Event()
        with ThreadPoolExecutor(len(customers)) as pool:
            traffic = [pool.submit(it.repeat, step["traffic"], done) for it in customers]
            try:
                in_parallel(wait_for_traffic, customers)
                for inner in step["during"]:
                    self._take(inner, customers)
                    in_parallel(wait_for_traffic, customers)
            finally:
                done.set()
        for future in traffic:
            future.result()


def wait_for_traffic(customer: Customer) -> None:
    goal = customer.rounds + TRAFFIC_ROUNDS

    def probe() -> None:
        if customer.rounds < goal:
            raise NotYet(f"the traffic of {customer.app.name} has stalled")

    eventually(probe)
