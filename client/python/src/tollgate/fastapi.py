"""A FastAPI dependency that authenticates and limits requests."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import KW_ONLY, dataclass
from typing import Any

from starlette.requests import HTTPConnection

from ._exchange import SCOPE_KEY, Exchange
from ._request import Options, Values
from ._results import Decision, Identity
from .starlette import NotAllowedError, decision_of, install

__all__ = ["Decision", "Identity", "NotAllowedError", "Protect", "decision_of", "install"]


@dataclass(frozen=True)
class Protect:
    """`Depends(Protect("api"))` runs a handler only if it is allowed, and gives it the `Decision`.

    Equal instances count a request once, and are one key of `app.dependency_overrides`.

    Args:
        route: The route's ID. Without it, the method, host and path select the route.
        values: Returns the `body:/POINTER` and `context:NAME` values of a `Request` or
            `WebSocket`. It can be async.
        ip: Returns its client's address. Default: `request.client.host`.
        include_claims: Whether the identity has the token's claims.
    """

    route: str | None = None
    _: KW_ONLY
    values: Callable[[Any], Values | Awaitable[Values]] | None = None
    ip: Callable[[Any], str | None] | None = None
    include_claims: bool = False

    async def __call__(self, request: HTTPConnection) -> Decision:
        if not hasattr(request.app.state, "tollgate"):
            raise RuntimeError("Protect needs tollgate.fastapi.install(app), also on a mounted app")
        exchange: Exchange = request.scope[SCOPE_KEY]
        # FastAPI's own cache would charge again under `Security` with other scopes.
        decided: dict[Protect, Decision] = request.scope.setdefault("tollgate.decided", {})
        if self not in decided:
            options = Options(self.values, self.ip, self.include_claims)
            parts = await options.describe(request.scope, request)
            decided[self] = await exchange.admit(exchange.client, self.route, parts)
        request.state.tollgate = decision = decided[self]
        if not decision:
            raise NotAllowedError(decision)
        return decision

    # Older versions of FastAPI cannot resolve the postponed annotations of a callable object.
    __call__.__annotations__.update({"request": HTTPConnection, "return": Decision})
