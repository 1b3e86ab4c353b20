"""Connects a Starlette or FastAPI application to Tollgate."""

from __future__ import annotations

from functools import partial

from starlette.applications import Starlette
from starlette.middleware import Middleware
from starlette.middleware.errors import ServerErrorMiddleware
from starlette.requests import HTTPConnection

from ._client import AsyncClient
from ._exchange import SCOPE_KEY, App, Receive, Scope, Send, observe, refuse
from ._results import Decision
from .asgi import TollgateMiddleware

__all__ = ["NotAllowedError", "TollgateMiddleware", "decision_of", "install"]


class NotAllowedError(Exception):
    """Stops a request in a dependency. Tollgate's response is sent, unless you handle this."""

    def __init__(self, decision: Decision) -> None:
        super().__init__(decision)
        self.decision = decision


def install(app: Starlette, client: AsyncClient | None = None) -> AsyncClient:
    """Gives an application its client, which it returns, and closes at shutdown.

    This protects nothing by itself: add `Protect` or `TollgateMiddleware` to the routes.
    """
    if app.middleware_stack is not None:
        raise RuntimeError("the application has started; call install(app) where you create it")
    app.state.tollgate = client = client or AsyncClient()
    # Innermost, so that denials pass through the user's middleware, such as that for CORS.
    app.user_middleware.append(Middleware(_HandlerErrorMiddleware))
    build = app.build_middleware_stack

    def build_observed() -> App:
        # `add_middleware` would not see the page for an unhandled exception. OpenTelemetry
        # instruments a stack only if it starts with `ServerErrorMiddleware`.
        return ServerErrorMiddleware(partial(observe, build(), client))

    app.build_middleware_stack = build_observed  # type: ignore[method-assign]
    return client


def decision_of(request: HTTPConnection) -> Decision:
    """Returns the decision on a protected request or WebSocket."""
    decision = getattr(request.state, "tollgate", None)
    if isinstance(decision, Decision):
        return decision
    raise RuntimeError(
        "the request has no decision; add TollgateMiddleware or Protect to its route"
    )


class _HandlerErrorMiddleware:
    def __init__(self, app: App) -> None:
        self.app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        try:
            await self.app(scope, receive, send)
        except NotAllowedError as error:
            await refuse(scope, send, error.decision.response)
        except Exception:
            # `BaseHTTPMiddleware` can end a broken stream as if it were complete.
            scope[SCOPE_KEY].has_failed = True
            raise
