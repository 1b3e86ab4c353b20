"""Follows one ASGI request to its end, to add rate-limit headers and settle its holds.

It reads only ASGI's messages, so it does not matter when a framework ends its dependencies.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Mapping
from contextlib import AsyncExitStack

from starlette.types import ASGIApp, Message, Receive, Scope, Send

from ._client import AsyncClient
from ._errors import RequestError
from ._results import CLIENT_LEFT, UNAVAILABLE, Decision, End, Response
from ._wire import RequestParts, join_headers

SCOPE_KEY = "tollgate.exchange"
# ASGI reports a disconnect only after the body, so an allowed request reads this far ahead.
READ_AHEAD_BYTES_MAX = 1 << 20
STARTS = ("http.response.start", "websocket.http.response.start", "websocket.accept")
BODIES = ("http.response.body", "websocket.http.response.body", "http.response.pathsend")


async def observe(
    app: ASGIApp, client: AsyncClient, scope: Scope, receive: Receive, send: Send
) -> None:
    """Runs an application with an `Exchange` in its scope, and closes the client at shutdown."""

    async def close_first(message: Message) -> None:
        if message["type"].startswith("lifespan.shutdown."):
            await client.aclose()
        await send(message)

    # A mounted application shares its parent's exchange.
    if scope["type"] == "lifespan" or SCOPE_KEY in scope:
        return await app(scope, receive, close_first)
    scope[SCOPE_KEY] = exchange = Exchange(scope, receive, send)
    end: End = "cancelled"
    try:
        await app(scope, exchange.receive, exchange.send)
        # A complete HTTP response has already set its end.
        end = "complete" if scope["type"] == "websocket" else "failed"
    except Exception:
        end = "failed"
        raise
    finally:
        await exchange.close(end)


class Exchange:
    """One request or WebSocket, and the decisions that allowed it."""

    def __init__(self, scope: Scope, receive: Receive, send: Send) -> None:
        self._end: End | None = None
        self._watcher: asyncio.Task[None] | None = None
        self.is_handling = self.is_streaming = self.has_failed = False
        self._is_head = scope.get("method") == "HEAD"
        self._receive = receive
        self._send = send
        self._allowed: list[tuple[AsyncClient, Decision]] = []
        self._unread: deque[Message] = deque()
        self._unsent: list[Message] = []
        self._bytes_left: int | None = None
        self._has_left = self._has_output = self._has_trailers = self._is_waiting = False
        # Done once the client has left, or has a response, such as that of a timeout middleware.
        self._too_late: asyncio.Future[None] = asyncio.Future()

    async def admit(self, client: AsyncClient, route: str | None, parts: RequestParts) -> Decision:
        """Authorizes the request, and waits for its turn."""
        may_start = False
        try:
            decision = await client._authorize(route, parts, can_hold=True, is_wanted=self._wait)
            if decision:
                self._allowed.append((client, decision))
                # A request has one usage, whichever of its decisions the handler reports it to.
                first = self._allowed[0][1]
                decision._usage, decision._values = first._usage, first._values
                if decision._delay_seconds > 0 and not await self._wait(decision._delay_seconds):
                    return Decision("denied", CLIENT_LEFT)
                may_start = True
            return decision
        except RequestError as error:
            client._report(error)
            return Decision("unavailable", UNAVAILABLE, cause=error)
        finally:
            if not may_start:
                await self._settle("not_started")
                self._allowed.clear()

    async def close(self, end: End) -> None:
        self._too_late.cancel()
        if self._watcher:
            self._watcher.cancel()
        await self._settle(self._end or end)

    async def _settle(self, end: End) -> None:
        reported = "cancelled" if end == "failed" and self._has_left else end
        # With a status, Tollgate would charge a failure for output that was never sent.
        is_failure = self.has_failed or reported == "failed"
        # The stack reaches every hold, even if the task is cancelled during one of them.
        async with AsyncExitStack() as stack:
            for client, decision in self._allowed:
                if is_failure and not self._has_output:
                    decision._status = None
                stack.push_async_callback(client._settle, decision, reported)

    async def receive(self) -> Message:
        if self._watcher and not self._unread:
            await asyncio.shield(self._watcher)
        return self._unread.popleft() if self._unread else await self._read()

    async def send(self, message: Message) -> None:
        self._too_late.cancel()
        if message["type"] in STARTS and self._allowed:
            message = self._add_headers(message)
        if any(decision._hold for _, decision in self._allowed):
            # The client can send its next request as soon as it has the last byte, so the slot
            # must be free by then. With a known length, that byte may precede the last message.
            if self._track(message):
                is_cut = self.has_failed or (self.is_streaming and self._has_left)
                self._end = "failed" if is_cut else "complete"
                # If middleware has responded in its place, the handler keeps the slot.
                if not self.is_handling:
                    await self._settle(self._end)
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
            self._has_left = True
            raise

    async def _read(self) -> Message:
        message = await self._receive()
        if message["type"].endswith(".disconnect"):
            self._has_left = True
            self._too_late.cancel()
        return message

    async def _wait(self, seconds: float = 0) -> bool:
        """Returns whether the client still waits for the handler after this time."""
        if not self._watcher or self._watcher.done():
            self._watcher = asyncio.create_task(self._watch())
        self._is_waiting = True
        await asyncio.wait([self._too_late], timeout=seconds)
        self._is_waiting = False
        return not self._too_late.done()

    async def _watch(self) -> None:
        """Reads ahead. Its last read outlives the wait, because a cancelled one can lose data."""
        size = 0
        while self._is_waiting and not self._has_left and size < READ_AHEAD_BYTES_MAX:
            self._unread.append(message := await self._read())
            size += len(message.get("body", b"")) or 1

    def _add_headers(self, message: Message) -> Message:
        headers = list(message.get("headers") or ())
        for _, decision in reversed(self._allowed):
            taken = {name.lower() for name, _ in headers} - {b"set-cookie", b"vary"}
            lines = encode_headers(decision.response.headers)
            headers += [line for line in lines if line[0] not in taken]
        return {**message, "headers": headers}

    def _track(self, message: Message) -> bool:
        """Notes what costs read, and returns whether the message ends the response."""
        kind = message["type"]
        if kind in STARTS:
            status = message.get("status", 101)
            headers = join_headers(message["headers"])
            for _, decision in self._allowed:
                decision.report_response(status, headers)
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
