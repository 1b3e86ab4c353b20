"""Protects the routes of a Starlette or FastAPI application."""

from __future__ import annotations

import asyncio
import functools
import inspect
import ipaddress
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from typing import Any

from starlette.applications import Starlette
from starlette.middleware import Middleware
from starlette.middleware.errors import ServerErrorMiddleware
from starlette.requests import HTTPConnection
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from ._client import AsyncClient
from ._errors import log
from ._exchange import SCOPE_KEY, Admission, Exchange, observe, refuse
from ._results import Decision
from ._wire import RequestParts, join_headers, parse_ip, text

__all__ = ["NotAllowedError", "Protect", "TollgateMiddleware", "decision_of", "install"]

Values = Mapping[str, "str | int"]


def install(app: Starlette, client: AsyncClient | None = None) -> AsyncClient:
    """Gives an application its client, which it returns, and closes at shutdown.

    This protects nothing by itself: add `Protect` or `TollgateMiddleware` to the routes.
    """
    if app.middleware_stack is not None:
        raise RuntimeError("the application has started; call install(app) where you create it")
    app.state.tollgate = client = client or AsyncClient()
    # Innermost, so that denials pass through the user's middleware, such as that for CORS.
    app.user_middleware.append(Middleware(_HandlerMiddleware))
    build = app.build_middleware_stack

    def build_observed() -> ASGIApp:
        # `add_middleware` would not see the page for an unhandled exception. OpenTelemetry
        # instruments a stack only if it starts with `ServerErrorMiddleware`.
        return ServerErrorMiddleware(functools.partial(_serve, build(), client))

    app.build_middleware_stack = build_observed  # type: ignore[method-assign]
    return client


async def _serve(
    app: ASGIApp, client: AsyncClient, scope: Scope, receive: Receive, send: Send
) -> None:
    async def close_first(message: Message) -> None:
        if message["type"].startswith("lifespan.shutdown."):
            await client.aclose()
        await send(message)

    await observe(app, scope, receive, close_first if scope["type"] == "lifespan" else send)


def decision_of(request: HTTPConnection) -> Decision:
    """Returns the decision on a protected request or WebSocket."""
    if isinstance(decision := getattr(request.state, "tollgate", None), Decision):
        return decision
    raise RuntimeError("the request has no decision; protect its route")


class NotAllowedError(Exception):
    """Stops a request in a dependency. Tollgate's response is sent, unless you handle this."""

    def __init__(self, decision: Decision) -> None:
        super().__init__(decision)
        self.decision = decision


@dataclass(frozen=True)
class Protect:
    """`Depends(Protect("api"))` runs a handler only if it is allowed, and gives it the `Decision`.

    A limit counts a request once, however many of its routes have that limit.

    Args:
        route: The route's ID. Without it, the method, host and path select the route.
        values: Returns the values `body`, `body:/POINTER` and `context:NAME`. It can be async.
        ip: Returns a request's client address. Default: `request.client.host`.
        include_claims: Whether the identity has the token's claims.
    """

    route: str | None = None
    values: Callable[[Any], Values | Awaitable[Values]] | None = None
    ip: Callable[[Any], str | None] | None = None
    include_claims: bool = False

    async def __call__(self, request: HTTPConnection) -> Decision:
        if SCOPE_KEY not in request.scope or not hasattr(request.app.state, "tollgate"):
            raise RuntimeError("Tollgate needs install(app), also on a mounted application")
        exchange = request.scope[SCOPE_KEY].for_dependency(request.scope)
        exchange.is_refused = True
        decision = await self._decide(request, exchange, exchange.target.sent_path)
        path = exchange.target.handled_path(request.scope)
        if decision and path != exchange.target.sent_path:
            second = await self._decide(request, exchange, path)
            # An open route does not erase the identity.
            if second.identity.provider if second else second.reason != "no_route":
                decision = second
        request.state.tollgate = decision
        if not decision:
            raise NotAllowedError(decision)
        exchange.is_refused = False
        return decision

    # Older versions of FastAPI cannot resolve the postponed annotations of a callable object.
    __call__.__annotations__.update({"request": HTTPConnection, "return": Decision})

    async def _decide(self, request: HTTPConnection, exchange: Exchange, path: str) -> Decision:
        scope = request.scope
        client = request.app.state.tollgate
        scope["headers"] = list(scope["headers"])
        headers = join_headers(scope["headers"])
        if scope.get("query_string"):
            path += "?" + text(scope["query_string"])
        parts: RequestParts = {
            "method": scope.get("method", "GET"),
            "scheme": "https" if scope.get("scheme") in ("https", "wss") else "http",
            "host": headers.get("host"),
            "path": path,
            "headers": headers,
        }
        options = {name: value for name, value in vars(self).items() if value and name != "route"}
        inherited: RequestParts = {}
        for outer in exchange.allowed_by(client):
            is_same_route = self.route in (outer.route, outer.decision.route or outer.route)
            has_options = options.items() <= outer.options.items()
            if is_same_route and has_options and parts.items() <= outer.parts.items():
                return outer.decision
            # Without a name, this may select the same route.
            if is_same_route or not self.route:
                inherited = outer.parts
        parts = inherited | parts
        if self.ip or not inherited:
            parts["ip"] = self.ip(request) if self.ip else _client_ip(request, headers)
        if self.values:
            values = self.values(request)
            parts["values"] = await values if inspect.isawaitable(values) else values
        if self.include_claims:
            parts["include_claims"] = True
        return await exchange.admit(Admission(client, self.route, options, parts))


@dataclass(eq=False)
class TollgateMiddleware:
    """Passes on only the requests and WebSockets that `protect` allows. See `decision_of`."""

    app: ASGIApp
    protect: Protect

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        await observe(self._run, scope, receive, send)

    async def _run(self, scope: Scope, receive: Receive, send: Send) -> None:
        try:
            if scope["type"] != "lifespan":
                await self.protect(HTTPConnection(scope))
        except NotAllowedError as error:
            await refuse(scope, send, error.decision.response)
        else:
            await self.app(scope, receive, send)


@dataclass(eq=False)
class _HandlerMiddleware:
    """Tells the exchange what the handler does, which the user's middleware can hide."""

    app: ASGIApp

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        await observe(self._run, scope, receive, send)

    async def _run(self, scope: Scope, receive: Receive, send: Send) -> None:
        async def respond(message: Message) -> None:
            # `BaseHTTPMiddleware` can end an aborted or broken stream as if it were complete.
            exchange.is_streaming = message.get("more_body", message["type"].endswith(".start"))
            await send(message)

        if scope["type"] == "lifespan":
            return await self.app(scope, receive, send)
        exchange = scope[SCOPE_KEY]
        exchange.target.router_scope = scope
        # A timeout middleware can return while the handler runs on.
        handled: asyncio.Future[None] = asyncio.Future()
        exchange.work.futures.append(handled)
        try:
            await self.app(scope, receive, respond)
        except NotAllowedError as error:
            await refuse(scope, respond, error.decision.response)
        except Exception:
            exchange.has_failed = True
            raise
        finally:
            handled.set_result(None)


def _client_ip(request: HTTPConnection, headers: Mapping[str, str]) -> str | None:
    ip = parse_ip(peer.host) if (peer := request.client) else None
    forwarded = headers.get("x-forwarded-for", "") + headers.get("forwarded", "")
    # A server that trusts the proxy takes the address from these headers.
    if forwarded and (not ip or (ip not in forwarded and not ipaddress.ip_address(ip).is_global)):
        _warn_of_proxy()
    return ip


@functools.cache
def _warn_of_proxy() -> None:
    log.warning(
        "A request has X-Forwarded-For or Forwarded, but its address is the proxy's, so all "
        "clients share Tollgate's limits by `ip`. Make the server trust the proxy, as with "
        "uvicorn's --forwarded-allow-ips, or pass a function as `ip`."
    )
