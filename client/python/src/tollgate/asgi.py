"""Middleware for any ASGI application. It imports no framework."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import cached_property

from ._client import AsyncClient
from ._exchange import SCOPE_KEY, App, Exchange, Receive, Scope, Send, observe, refuse
from ._request import Options, Values

__all__ = ["TollgateMiddleware"]


class TollgateMiddleware:
    """Passes on only allowed requests and WebSockets, with a `Decision` as `state.tollgate`.

    Args:
        route: The route's ID. Without it, the method, host and path select the route.
        client: Default: the client of `install`, or one that the environment configures.
        values: Returns a scope's `body:/POINTER` and `context:NAME` values. It can be async.
        ip: Returns a scope's client address. Default: the one that the server reports.
        include_claims: Whether the identity has the token's claims.
    """

    def __init__(
        self,
        app: App,
        route: str | None = None,
        *,
        client: AsyncClient | None = None,
        values: Callable[[Scope], Values | Awaitable[Values]] | None = None,
        ip: Callable[[Scope], str | None] | None = None,
        include_claims: bool = False,
    ) -> None:
        self.app = app
        self._route = route
        self._client = client
        self._options = Options(values, ip, include_claims)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if SCOPE_KEY in scope:
            await self._protect(scope, receive, send)
        else:
            app = self.app if scope["type"] == "lifespan" else self._protect
            await observe(app, self._client or self._default_client, scope, receive, send)

    @cached_property
    def _default_client(self) -> AsyncClient:
        return AsyncClient()

    async def _protect(self, scope: Scope, receive: Receive, send: Send) -> None:
        exchange: Exchange = scope[SCOPE_KEY]
        parts = await self._options.describe(scope, scope)
        decision = await exchange.admit(self._client or exchange.client, self._route, parts)
        scope.setdefault("state", {})["tollgate"] = decision
        if decision:
            await self.app(scope, receive, send)
        else:
            await refuse(scope, send, decision.response)
