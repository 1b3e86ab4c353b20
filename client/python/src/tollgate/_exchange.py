"""Follows one ASGI request to its end, to add rate-limit headers and settle its holds.

It reads only ASGI's messages, so it does not matter when a framework ends its dependencies.
"""

from __future__ import annotations

import sys
from collections import deque
from collections.abc import Awaitable, Callable, Mapping, MutableMapping
from contextlib import AsyncExitStack
from typing import Any

import anyio

from ._client import AsyncClient
from ._decisions import RequestParts, unavailable
from ._errors import RequestError
from ._results import Decision, End, Response
from ._wire import join_headers

Scope = MutableMapping[str, Any]
Message = MutableMapping[str, Any]
Receive = Callable[[], Awaitable[Message]]
Send = Callable[[Message], Awaitable[None]]
App = Callable[[Scope, Receive, Send], Awaitable[None]]

SCOPE_KEY = "tollgate.exchange"
# ASGI reports a disconnect only after the body, so a queued request reads this far ahead.
READ_AHEAD_BYTES_MAX = 1 << 16
STARTS = ("http.response.start", "websocket.http.response.start", "websocket.accept")
BODIES = ("http.response.body", "websocket.http.response.body", "http.response.pathsend")


async def observe(
    app: App, client: AsyncClient, scope: Scope, receive: Receive, send: Send
) -> None:
    """Runs an application with an `Exchange` in its scope, and closes the client at shutdown."""
    if scope["type"] == "lifespan":

        async def close_first(message: Message) -> None:
            if message["type"].startswith("lifespan.shutdown."):
                await client.aclose()
            await send(message)

        await app(scope, receive, close_first)
        return
    scope[SCOPE_KEY] = exchange = Exchange(client, scope, receive, send)
    end: End = "cancelled"
    try:
        await app(scope, exchange.receive, exchange.send)
        # A complete HTTP response has been settled before its last byte.
        end = "complete" if scope["type"] == "websocket" else "failed"
    except Exception:
        end = "failed"
        raise
    finally:
        await exchange.settle("cancelled" if exchange.has_left and end == "failed" else end)


class Exchange:
    """One request or WebSocket, and the decisions that allowed it."""

    def __init__(self, client: AsyncClient, scope: Scope, receive: Receive, send: Send) -> None:
        self.client = client
        self.has_left = False
        self._is_head = scope.get("method") == "HEAD"
        self._receive = receive
        self._send = send
        self._allowed: list[tuple[AsyncClient, Decision]] = []
        self._unread: deque[Message] = deque()
        self._unsent: list[Message] = []
        self._bytes_left: int | None = None
        self._has_trailers = False
        self.has_failed = False
        self._has_output = False

    async def admit(self, client: AsyncClient, route: str | None, parts: RequestParts) -> Decision:
        """Authorizes the request, and waits for its turn."""
        steps = client._decisions.authorize(route, parts, can_hold=True)
        may_start = False
        try:
            decision = await client._driver.run(steps)
            if decision:
                self._allowed.append((client, decision))
                if decision._delay_seconds > 0 and not await self._wait(decision._delay_seconds):
                    # Nobody reads this response. 499 is nginx's status for the access log.
                    return Decision("denied", response=Response(499), reason="client_left")
                may_start = True
            return decision
        except RequestError as error:
            client._decisions.report(error)
            return unavailable(error)
        finally:
            if not may_start:
                await self.settle("not_started")
                self._allowed.clear()

    async def settle(self, end: End) -> None:
        # The stack reaches every hold, even if the task is cancelled during one of them.
        async with AsyncExitStack() as stack:
            for client, decision in self._allowed:
                if decision._hold:
                    # With a status, Tollgate would charge for output that was never sent.
                    if end == "failed" and not self._has_output:
                        decision._status = None
                    steps = client._decisions.settle(decision, end)
                    stack.push_async_callback(client._run_shielded, steps)

    async def receive(self) -> Message:
        return self._unread.popleft() if self._unread else await self._read()

    async def send(self, message: Message) -> None:
        if message["type"] in STARTS and self._allowed:
            message = self._add_headers(message)
        if any(decision._hold for _, decision in self._allowed):
            # The client can send its next request as soon as it has the last byte, so the slot
            # must be free by then. With a known length, that byte may precede the last message.
            if self._track(message):
                end: End = "failed" if self.has_failed else "complete"
                await self.settle("cancelled" if self.has_left else end)
            elif self._bytes_left == 0:
                if message["type"] not in BODIES or (message.get("body") and not self._is_head):
                    self._unsent.append(message)
                return
        try:
            while self._unsent:
                await self._send(self._unsent.pop(0))
            await self._send(message)
            if message.get("body") or message["type"] == "websocket.send":
                self._has_output = True
        except OSError:
            self.has_left = True
            raise

    async def _read(self) -> Message:
        message = await self._receive()
        if message["type"].endswith(".disconnect"):
            self.has_left = True
        return message

    async def _wait(self, seconds: float) -> bool:
        """Returns whether the client stayed."""
        size = 0
        with anyio.move_on_after(seconds):
            while not self.has_left:
                if size >= READ_AHEAD_BYTES_MAX:
                    await anyio.sleep_forever()
                self._unread.append(await self._read())
                size += len(self._unread[-1].get("body", b"")) or 1
        return not self.has_left

    def _add_headers(self, message: Message) -> Message:
        headers = list(message.get("headers") or ())
        for _, decision in reversed(self._allowed):
            taken = {name.lower() for name, _ in headers} - {b"set-cookie", b"vary"}
            headers += [line for line in encode_headers(decision.headers) if line[0] not in taken]
        return {**message, "headers": headers}

    def _track(self, message: Message) -> bool:
        """Notes what costs read, and returns whether the message ends the response."""
        kind = message["type"]
        if kind in STARTS:
            status = message.get("status", 101)
            headers = join_headers(message["headers"])
            for _, decision in self._allowed:
                decision.report_response(status, headers)
            # Frameworks send their error page from an `except` block, and raise only afterwards.
            self.has_failed |= status >= 500 and sys.exc_info()[0] is not None
            self._has_trailers = message.get("trailers", False)
            length = "0" if status in (204, 304) else headers.get("content-length", "")
            if length.isdecimal() and status != 101 and not self._has_trailers:
                self._bytes_left = 0 if self._is_head else int(length)
        elif kind in BODIES:
            if self._bytes_left is not None and not self._is_head:
                self._bytes_left -= len(message.get("body", b""))
            return not (message.get("more_body") or self._has_trailers)
        elif kind == "http.response.trailers":
            message["headers"] = list(message.get("headers", ()))
            trailers = join_headers(message["headers"])
            for _, decision in self._allowed:
                decision.report_values({f"trailer:{k}": v for k, v in trailers.items()})
            return not message.get("more_trailers")
        elif kind == "websocket.close":
            for _, decision in self._allowed:
                decision.report_response(decision._status or 403)
            return True
        return False


async def refuse(scope: Scope, send: Send, response: Response) -> None:
    """Sends Tollgate's response in place of the handler's."""
    kind = "http.response"
    if scope["type"] == "websocket":
        kind = "websocket.http.response"
        if kind not in (scope.get("extensions") or ()):
            # The server answers the handshake with 403.
            await send({"type": "websocket.close", "code": 1008})
            return
    body = response.body.encode()
    headers = encode_headers({**response.headers, "content-length": str(len(body))})
    await send({"type": f"{kind}.start", "status": response.status, "headers": headers})
    await send({"type": f"{kind}.body", "body": body})


def encode_headers(headers: Mapping[str, str]) -> list[tuple[bytes, bytes]]:
    return [(name.lower().encode(), value.encode()) for name, value in headers.items()]
