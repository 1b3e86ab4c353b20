"""Follows one ASGI request to its end, to add rate-limit headers and settle its holds.

It reads only ASGI's messages, so it does not matter when a framework ends its dependencies.
"""

from __future__ import annotations

import asyncio
import math
from collections import deque
from collections.abc import Generator, Mapping
from concurrent.futures import Future
from contextlib import AsyncExitStack, suppress
from dataclasses import dataclass, field

import anyio
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from ._client import AsyncClient
from ._errors import RequestError
from ._results import UNAVAILABLE, Decision, End, Response, Work
from ._target import Target
from ._wire import RequestParts, join_headers

SCOPE_KEY = "tollgate.exchange"
# ASGI reports a disconnect only after the body, so a waiting request reads this far ahead.
READ_AHEAD_BYTES_MAX = 1 << 20
# A decision that takes longer counts as a wait.
SLOW_SECONDS = 0.1
# How long a response's last byte waits for the application to return.
RETURN_MILLISECONDS = 20
# Servers buffer this much without waiting for the client.
BUFFER_BYTES = 1 << 16
STARTS = ("http.response.start", "websocket.http.response.start", "websocket.accept")
FILES = ("http.response.pathsend", "http.response.zerocopysend")
BODIES = ("http.response.body", "websocket.http.response.body", *FILES)
REPEATABLE = {b"ratelimit", b"ratelimit-policy", b"link", b"set-cookie", b"vary"}


async def observe(app: ASGIApp, scope: Scope, receive: Receive, send: Send) -> None:
    """Runs an application with its request's `Exchange` in the scope."""
    outer = scope.get(SCOPE_KEY)
    if scope["type"] == "lifespan" or (outer and outer.covers(scope)):
        return await app(scope, receive, send)
    scope = dict(scope) if outer else scope
    exchange = Exchange(scope, receive, send)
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


@dataclass(repr=False)
class Admission:
    """A call of `Protect`, and the decision that allowed it."""

    client: AsyncClient
    route: str | None
    options: Mapping[str, object]
    parts: RequestParts
    decision: Decision = field(init=False)


class Exchange:
    """One request or WebSocket, and the decisions that allowed it."""

    def __init__(self, scope: Scope, receive: Receive, send: Send) -> None:
        self._is_subrequest = SCOPE_KEY in scope
        if self._is_subrequest:
            scope["state"] = dict(scope.get("state", ()))
        scope[SCOPE_KEY] = self
        self.target = Target(scope, self._is_subrequest)
        self.work = Work()
        self.is_refused = self.is_streaming = self.has_failed = False
        self._end: End | None = None
        self._watcher: asyncio.Task[None] | None = None
        self._flusher: asyncio.Task[None] | None = None
        self._is_head = scope.get("method") == "HEAD"
        self._version = scope.get("asgi", {}).get("spec_version")
        self._receive = receive
        self._send = send
        self._allowed: list[Admission] = []
        self._subrequests: list[Exchange] = []
        self._unread: deque[Message] = deque()
        self._unsent: list[Message] = []
        self._bytes = 0
        self._length = math.inf
        self._has_left = self._has_output = self._has_trailers = self._is_waiting = False
        self._is_closed = self._is_success = False
        # Done once the client has left, or has a response, such as that of a timeout middleware.
        self._too_late: asyncio.Future[None] = asyncio.Future()

    def covers(self, scope: Scope) -> bool:
        """Returns whether a scope is this request, and not a subrequest."""
        return bool(not self._is_closed or self.work.running()) and self.target.matches(scope)

    def for_dependency(self, scope: Scope) -> Exchange:
        """A subrequest that went straight to a router has no exchange, and ends with its parent."""
        if self.covers(scope):
            return self
        if self._is_closed:
            raise RuntimeError(
                "the request has ended; send its subrequest to the app, not a router"
            )
        self._subrequests.append(Exchange(scope, self._receive, self._send))
        return self._subrequests[-1]

    def allowed_by(self, client: AsyncClient) -> list[Admission]:
        return [it for it in self._allowed if it.client._nodes.key == client._nodes.key]

    async def admit(self, call: Admission) -> Decision:
        """Authorizes the request, and waits for its turn."""
        client = call.client
        earlier = [outer.decision for outer in self.allowed_by(client)]
        counted = "".join(decision._counted for decision in earlier)
        slow = asyncio.get_running_loop().call_later(SLOW_SECONDS, self._start_watching)
        try:
            decision = await client._authorize(call.route, call.parts, True, self._wait, counted)
            call.decision = decision = await client._queue(decision, self._wait)
        except RequestError as error:
            client._report(error)
            return Decision("unavailable", UNAVAILABLE, cause=error)
        finally:
            slow.cancel()
            self._is_waiting = False
        if decision:
            decision._work = self.work
            if earlier and not decision.statuses:
                decision.statuses = earlier[-1].statuses
            self._allowed.append(call)
        return decision

    async def close(self, end: End) -> None:
        self._is_closed = True
        self._too_late.cancel()
        if self._watcher:
            self._watcher.cancel()
        end = self._set_end(end)
        # An application can catch a refusal, and do the work all the same.
        is_unused = self.is_refused and not (self._is_success or self.work.usage)
        # The stack runs every step, from the last to the first, even if one is cancelled.
        async with AsyncExitStack() as stack:
            later = stack.push_async_callback
            if self._flusher and self._unsent:
                self._flusher.cancel()
                later(self._flush)
            elif self._flusher:
                later(asyncio.shield, self._flusher)
            for it in self._allowed:
                later(it.client._settle, it.decision, "not_started" if is_unused else end)
            for subrequest in self._subrequests:
                subrequest._is_success = self._is_success
                later(subrequest.close, end)
            for stream in self.work.streams or ():
                if isinstance(stream, Generator):
                    later(anyio.to_thread.run_sync, stream.close)
                else:
                    later(stream.aclose)

    def _set_end(self, end: End) -> End:
        """The first end holds, so a background task's failure does not change the charge."""
        if not self._end:
            self._end = "cancelled" if end == "failed" and self._has_left else end
            # With a status, Tollgate would charge a failure for output that was never sent.
            if (self.has_failed or self._end == "failed") and not self._has_output:
                for it in self._allowed:
                    it.decision._status = None
        return self._end

    async def receive(self) -> Message:
        if self._watcher and not self._unread:
            await asyncio.shield(self._watcher)
        return self._unread.popleft() if self._unread else await self._read()

    async def send(self, message: Message) -> None:
        self._too_late.cancel()
        kind = message["type"]
        has_headers = kind in STARTS and (kind, self._version) != ("websocket.accept", "2.0")
        if has_headers and self._allowed:
            message = self._add_headers(message)
        if self._track(message):
            is_cut = self.has_failed or (self.is_streaming and self._has_left)
            self._set_end("failed" if is_cut else "complete")
        self._has_output |= self._bytes > 0 or kind in ("websocket.send", *FILES)
        holds = [it.decision._hold for it in self._allowed]
        will_settle = any(hold and (hold.id or self.is_refused) for hold in holds)
        if self._unsent and kind not in FILES:
            # The server would discard further content.
            if not message.get("more_body"):
                self._unsent.append(message)
        elif self._flusher:
            await asyncio.shield(self._flusher)
            await self._write(message)
        # A file is sent at once, because a background task may delete it.
        elif will_settle and kind not in FILES and (self._end or self._bytes >= self._length):
            await self._withhold(message)
        else:
            await self._write(message)

    async def _withhold(self, message: Message) -> None:
        """Delays the last byte until the slot is free, because the next request can follow it."""
        if self._bytes > BUFFER_BYTES and message["type"] == "http.response.body":
            body = message.get("body", b"")
            # uvicorn waits for a slow reader only at the next message.
            for part in (body[:-1], b""):
                await self._write({**message, "body": part, "more_body": True})
            message = {**message, "body": body[-1:]}
        self._unsent.append(message)
        self._flusher = asyncio.create_task(self._flush(RETURN_MILLISECONDS))

    async def _flush(self, after_milliseconds: int = 0) -> None:
        # In steps, so that the application gets its turns on a busy event loop.
        for _ in range(after_milliseconds):
            await asyncio.sleep(0.001)
        messages, self._unsent = self._unsent, []
        with suppress(OSError):
            for message in messages:
                await self._write(message)

    async def _write(self, message: Message) -> None:
        try:
            await self._send(message)
        except OSError:
            self._has_left = True
            raise

    async def _read(self) -> Message:
        message = await self._receive()
        if message["type"].endswith(".disconnect"):
            self._has_left = True
            self._too_late.cancel()
        return message

    async def _wait(self, seconds: float = 0, stop: Future[None] | None = None) -> bool:
        """Returns whether the client still waits for the handler after this time, or at `stop`."""
        self._start_watching()
        ends = [self._too_late, asyncio.wrap_future(stop)] if stop else [self._too_late]
        await asyncio.wait(ends, timeout=seconds, return_when=asyncio.FIRST_COMPLETED)
        return not self._too_late.done()

    def _start_watching(self) -> None:
        # A subrequest has no connection to watch.
        self._is_waiting = not (self._is_subrequest or self._is_closed)
        if not self._watcher or self._watcher.done():
            self._watcher = asyncio.create_task(self._watch())

    async def _watch(self) -> None:
        """Reads ahead. Its last read outlives the wait, because a cancelled one can lose data."""
        size = sum(len(message.get("body", b"")) for message in self._unread)
        while self._is_waiting and not self._has_left and size <= READ_AHEAD_BYTES_MAX:
            self._unread.append(message := await self._read())
            size += len(message.get("body", b"")) or 1

    def _add_headers(self, message: Message) -> Message:
        headers = [tuple(line) for line in message.get("headers") or ()]
        decisions = [it.decision for it in reversed(self._allowed)]
        # A header that cannot repeat describes the tightest limit.
        decisions.sort(key=lambda it: math.inf if it.remaining is None else it.remaining)
        for decision in decisions:
            taken = {name.lower() for name, _ in headers} - REPEATABLE
            lines = encode_headers(decision.response.headers)
            headers += [line for line in lines if line[0] not in taken and line not in headers]
        return {**message, "headers": headers}

    def _track(self, message: Message) -> bool:
        """Notes what costs read, and returns whether the message ends the response."""
        kind = message["type"]
        if kind in STARTS and self._allowed:
            status = message.get("status", 101)
            headers = join_headers(message.get("headers") or ())
            for it in self._allowed:
                it.decision.report_response(status, headers)
            self._is_success = status < 400 and headers.get("grpc-status", "0") == "0"
            self._has_trailers = message.get("trailers", False)
            is_empty = self._is_head or status in (204, 304)
            length = "0" if is_empty else headers.get("content-length", "")
            if length.isdecimal() and status != 101 and not self._has_trailers:
                self._length = int(length)
        elif kind in BODIES:
            self._bytes += len(message.get("body", b""))
            return not (message.get("more_body") or self._has_trailers)
        elif kind == "http.response.trailers":
            message["headers"] = list(message.get("headers", ()))
            trailers = join_headers(message["headers"])
            self.work.values |= {f"trailer:{k}": v for k, v in trailers.items()}
            return not message.get("more_trailers")
        elif kind == "websocket.close":
            for it in self._allowed:
                it.decision.report_response(it.decision._status or 403)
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
