"""The revisions that upgrades.py takes a release through, and the answers that each must give."""

from __future__ import annotations

from dataclasses import dataclass, replace
from fnmatch import fnmatchcase
from typing import Any, Literal

from traffic import UPSTREAM_PORTS

PATHS = ["/shop/items", "/shop/orders", "/reports", "/api"]
PROTOCOLS = ["http1", "http2"]

Side = Literal["members", "edges"]


@dataclass(frozen=True)
class Route:
    id: str
    path: str
    # The upstream `protected` needs a key. Without an upstream, the edge responds itself.
    upstream: str | None = None
    limits: tuple[str, ...] = ()

    @property
    def label(self) -> str:
        """Tells the upstream which version of the route forwarded a request."""
        return " ".join([self.id, *self.limits])

    def config(self) -> dict[str, Any]:
        auth = "keys" if self.upstream == "protected" else "none"
        route = {"id": self.id, "match": {"path": self.path}, "auth": auth, "limits": self.limits}
        if not self.upstream:
            return {**route, "direct_response": {"body": f"edge {self.label}"}}
        headers = {"set": {"x-route": self.label}}
        return {**route, "upstream": self.upstream, "request_headers": headers}

    def answer(self, has_key: bool) -> str:
        if self.upstream == "protected" and not has_key:
            return "401"
        return f"200 {self.upstream or 'edge'} {self.label}"


@dataclass(frozen=True)
class Revision:
    routes: tuple[Route, ...]
    # A change of these numbers replaces the pods.
    member_restarts: int = 0
    edge_restarts: int = 0

    def answer(self, path: str, has_key: bool) -> str:
        matches = (route for route in self.routes if fnmatchcase(path, route.path))
        return next((route.answer(has_key) for route in matches), "404")

    def values(self) -> dict[str, Any]:
        metered = {"by": ["client"], "limit": 100_000_000, "window": "month", "metered": True}
        limits = {name: metered for route in self.routes for name in route.limits}
        limits["credits"] = {"by": ["client"], "limit": 100, "window": "never"}
        upstreams: dict[str, Any] = {
            name: {"endpoints": [f"http://traffic:{port}"]} for name, port in UPSTREAM_PORTS.items()
        }
        for name in PROTOCOLS:
            upstreams[name] = {"endpoints": ["http://backend:8080"], "protocol": name}
        routes = [*self.routes, *(Route(name, f"/{name}", name) for name in PROTOCOLS)]
        return {
            # Other steps test the Jobs, which would add ten seconds to each upgrade.
            "checkJob": False,
            "secret": {"existingSecret": "own"},
            "podAnnotations": {"e2e/restarts": str(self.member_restarts)},
            "edge": {
                "enabled": bool(self.routes),
                "podAnnotations": {"e2e/restarts": str(self.edge_restarts)},
            },
            "config": {
                "providers": {"keys": {"api_key": {}}},
                "limits": limits,
                "upstreams": upstreams,
                "routes": [route.config() for route in routes],
            },
        }


@dataclass(frozen=True)
class Change:
    name: str
    # The pods that get the file first. `None` leaves the order to the kubelets.
    first: Side | None
    # `None` rolls the previous change back.
    revision: Revision | None = None


SHOP = Route("shop", "/shop/*", "public")
CLOSED_SHOP = Route("shop", "/shop/*", "protected", ("total", "visits"))
ORDERS = Route("orders", "/shop/orders", "public")
REPORTS = Route("reports", "/reports")
CLOSED_REPORTS = Route("reports", "/reports", "protected", ("total",))
API = Route("api", "/api", "protected", ("total",))
RENAMED_API = replace(API, id="api-2")
BILLED_API = replace(API, id="api-3", limits=("total", "billed"))

FIRST = Revision((SHOP, REPORTS, API))
CHANGES = [
    Change("add a route, protect one", "edges", Revision((ORDERS, SHOP, CLOSED_REPORTS, API))),
    Change("roll back", "members"),
    Change("add, protect, rename", None, Revision((ORDERS, SHOP, CLOSED_REPORTS, RENAMED_API))),
    Change("remove two, restart edges", "members", Revision((SHOP, RENAMED_API), edge_restarts=1)),
    Change("roll back, restart edges", "edges"),
    Change("meter, rename, remove", "members", Revision((SHOP, CLOSED_REPORTS, BILLED_API))),
    Change("roll back", "edges"),
    Change(
        "open, rename, restart members",
        "members",
        Revision((ORDERS, SHOP, REPORTS, API), member_restarts=1),
    ),
    Change(
        "protect, meter, remove",
        "edges",
        Revision((CLOSED_SHOP, REPORTS, BILLED_API), member_restarts=1),
    ),
    Change(
        "remove metered limits, protect, restart all",
        "edges",
        Revision((SHOP, CLOSED_REPORTS, API), member_restarts=2, edge_restarts=2),
    ),
]
