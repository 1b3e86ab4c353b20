"""Describes an ASGI request to Tollgate."""

from __future__ import annotations

import functools
import inspect
import ipaddress
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from typing import Generic, TypeVar
from urllib.parse import quote

from ._decisions import RequestParts
from ._errors import log
from ._exchange import Scope
from ._wire import join_headers, parse_ip, text

R = TypeVar("R")
Values = Mapping[str, "str | int"]


@dataclass(frozen=True)
class Options(Generic[R]):
    """What to send beside the request. The functions receive the framework's form of it."""

    values: Callable[[R], Values | Awaitable[Values]] | None
    ip: Callable[[R], str | None] | None
    include_claims: bool

    async def describe(self, scope: Scope, request: R) -> RequestParts:
        headers = join_headers(scope["headers"])
        # Some servers leave the query in `raw_path`.
        path = text(scope.get("raw_path") or quote(scope["path"])).partition("?")[0]
        if scope.get("query_string"):
            path += "?" + text(scope["query_string"])
        values = self.values(request) if self.values else None
        return {
            "method": scope.get("method", "GET"),
            "scheme": "https" if scope.get("scheme") in ("https", "wss") else "http",
            "host": headers.get("host"),
            "path": path,
            "headers": headers,
            "ip": self.ip(request) if self.ip else client_ip(scope, headers),
            "values": await values if inspect.isawaitable(values) else values,
            "include_claims": self.include_claims,
        }


def client_ip(scope: Scope, headers: Mapping[str, str]) -> str | None:
    ip = parse_ip(scope["client"][0]) if scope.get("client") else None
    forwarded = headers.get("x-forwarded-for", "") + headers.get("forwarded", "")
    # A server that trusts the proxy takes the address from these headers.
    if forwarded and (not ip or (ip not in forwarded and not ipaddress.ip_address(ip).is_global)):
        warn_of_proxy()
    return ip


@functools.cache
def warn_of_proxy() -> None:
    log.warning(
        "A request has X-Forwarded-For or Forwarded, but its address is the proxy's, so all "
        "clients share Tollgate's limits by `ip`. Make the server trust the proxy, as with "
        "uvicorn's --forwarded-allow-ips, or pass a function as `ip`."
    )
