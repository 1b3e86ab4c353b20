"""Tells rewrites, mounts and subrequests apart, although each only changes an ASGI scope."""

from __future__ import annotations

import inspect
from urllib.parse import quote, unquote

from starlette.types import Scope

from ._wire import text


class Target:
    """A request's method, path and query. A change is a rewrite until a handler is chosen."""

    def __init__(self, scope: Scope, is_subrequest: bool) -> None:
        # A subrequest may have its parent's `raw_path` and `endpoint`.
        self.sent_path = routed_path(scope) if is_subrequest else raw_path(scope)
        self._parent_handler = scope.get("endpoint")
        self._optional_prefix = encode(getattr(scope.get("app"), "root_path", "").rstrip("/"))
        # Routers write their choice into this.
        self.router_scope = scope
        self._final: object = None

    def handled_path(self, scope: Scope) -> str:
        """`FastAPI(root_path=…)` serves each handler with that prefix and without it."""
        path = routed_path(scope)
        if not self._optional_prefix:
            return path
        plain = encode(unquote(path))
        has_prefix = plain.startswith(f"{self._optional_prefix}/")
        return plain.removeprefix(self._optional_prefix) if has_prefix else path

    def matches(self, scope: Scope) -> bool:
        for routed in (self.router_scope, scope):
            handler = routed.get("endpoint")
            # A mount's endpoint is an application object.
            is_chosen = inspect.isroutine(handler) or inspect.isclass(handler)
            if not self._final and is_chosen and handler is not self._parent_handler:
                self._final = describe(routed)
        return not self._final or self._final == describe(scope)


def describe(scope: Scope) -> object:
    return scope.get("method"), routed_path(scope), scope.get("query_string")


def raw_path(scope: Scope) -> str:
    # Some servers leave the query in `raw_path`.
    return text(scope.get("raw_path") or encode(scope["path"])).partition("?")[0]


def routed_path(scope: Scope) -> str:
    """Returns the path that the application routes by, with the prefixes of its mounts."""
    path, root, raw = scope["path"], scope.get("root_path", ""), raw_path(scope)
    # Older versions of Starlette strip a mount's prefix.
    mounted = root.removeprefix(scope.get("app_root_path", root)) + path
    if scope.get("raw_path") and unquote(raw) in (path, mounted, root + path):
        return raw
    return encode(path if f"{path}/".startswith(f"{root}/") else mounted)


def encode(path: str) -> str:
    return quote(path, safe="/:@!$&'()*+,;=")
