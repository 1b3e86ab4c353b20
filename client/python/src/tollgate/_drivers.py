"""Performs the steps of an operation with httpx, in a thread or in an asyncio task.

Calls go straight to a transport, so redirects, cookies and proxy variables have no effect.
"""

from __future__ import annotations

import asyncio
import os
import ssl
import time
from collections.abc import Callable
from contextlib import closing
from contextvars import ContextVar
from typing import Any, Generic, TypeVar, cast

import anyio
import httpx

from ._endpoints import Endpoints, Failure, Reply, Send, Steps

T = TypeVar("T")

# Above the 200 parallel callers of a busy process. Further connections close after their call.
IDLE_MAX = 256
# The background thread must not wait forever for an event loop that has stopped.
LOOP_SECONDS = 10.0
TOO_LARGE = Failure("bad_response", "sent too large a response; check the URL and any proxy")
IO_ERRORS = (httpx.HTTPError, OSError, anyio.BrokenResourceError, anyio.ClosedResourceError)

deadline: ContextVar[float | None] = ContextVar("tollgate_deadline", default=None)


def tls_context(endpoints: Endpoints, context: ssl.SSLContext | None) -> ssl.SSLContext:
    if context:
        return context
    # Loading the trusted roots is slow, and plain HTTP needs none.
    if endpoints.has_tls:
        return httpx.create_ssl_context()
    return ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)


class Pool(Generic[T]):
    """Idle transports, each of which serves one call at a time.

    httpx's own pool compares all its connections with each other for every request. With a
    hundred callers, that costs many times the request.
    """

    def __init__(self, create: Callable[[], T]) -> None:
        self._create = create
        self._idle: dict[tuple[int, asyncio.AbstractEventLoop | None], list[T]] = {}
        # The first transport imports modules, which must not use up a call's deadline.
        create()

    def idle(self, loop: asyncio.AbstractEventLoop | None = None) -> list[T]:
        """A connection works only in the process and the event loop that opened it."""
        owner = (os.getpid(), loop)
        if owner not in self._idle:
            for pid, other in list(self._idle):
                if pid != owner[0] or (other and other.is_closed()):
                    self._idle.pop((pid, other), None)
        return self._idle.setdefault(owner, [])

    def take(self, idle: list[T]) -> T:
        try:
            return idle.pop()
        except IndexError:
            return self._create()


class Driver:
    """Runs operations in the calling thread."""

    def __init__(self, tls: ssl.SSLContext, transport: httpx.BaseTransport | None = None) -> None:
        self._transport = transport
        self._pool = Pool[httpx.BaseTransport](lambda: httpx.HTTPTransport(verify=tls))

    def run(self, steps: Steps[T]) -> T:
        reply = None
        with closing(steps):
            while True:
                try:
                    step = steps.send(reply)
                except StopIteration as stop:
                    return cast("T", stop.value)
                if isinstance(step, Send):
                    reply = self._send(step)
                else:
                    time.sleep(step)

    def close(self) -> None:
        idle = self._pool.idle()
        while idle:
            self._pool.take(idle).close()

    def _send(self, step: Send) -> Reply | Failure:
        idle = self._pool.idle()
        transport = self._transport or self._pool.take(idle)
        timeouts = dict.fromkeys(("connect", "read", "write", "pool"), step.seconds)
        step.request.extensions = {"timeout": timeouts, "trace": bound_stream}
        previous = deadline.set(time.monotonic() + step.seconds)
        try:
            with closing(transport.handle_request(step.request)) as response:
                body = bytearray()
                for chunk in cast("httpx.SyncByteStream", response.stream):
                    body += chunk
                    if len(body) > step.bytes_max:
                        return TOO_LARGE
                return Reply(response, body)
        except IO_ERRORS as error:
            return failure(error, step)
        finally:
            deadline.reset(previous)
            if transport is not self._transport:
                if len(idle) < IDLE_MAX:
                    idle.append(transport)
                else:
                    transport.close()


class AsyncDriver:
    """Runs operations in the calling task."""

    def __init__(self, tls: ssl.SSLContext, transport: httpx.AsyncBaseTransport | None) -> None:
        self._transport = transport
        self._pool = Pool[httpx.AsyncBaseTransport](lambda: httpx.AsyncHTTPTransport(verify=tls))
        self._blocking = Driver(tls)
        self._loop: asyncio.AbstractEventLoop | None = None

    async def run(self, steps: Steps[T]) -> T:
        reply = None
        with closing(steps):
            while True:
                try:
                    step = steps.send(reply)
                except StopIteration as stop:
                    return cast("T", stop.value)
                if isinstance(step, Send):
                    reply = await self._send(step)
                else:
                    await asyncio.sleep(step)

    def run_from_thread(self, steps: Steps[T]) -> T:
        """Avoids the event loop, which may be blocked, unless the user's transport needs it."""
        if self._transport is None:
            return self._blocking.run(steps)
        if self._loop is None or self._loop.is_closed():
            return asyncio.run(self.run(steps))
        return asyncio.run_coroutine_threadsafe(self.run(steps), self._loop).result(LOOP_SECONDS)

    async def close(self) -> None:
        self._blocking.close()
        idle = self._pool.idle(asyncio.get_running_loop())
        while idle:
            await idle.pop().aclose()

    async def _send(self, step: Send) -> Reply | Failure:
        self._loop = loop = asyncio.get_running_loop()
        idle = self._pool.idle(loop)
        transport = self._transport or self._pool.take(idle)
        is_reusable = False
        try:
            with anyio.fail_after(step.seconds):
                response = await transport.handle_async_request(step.request)
                try:
                    body = bytearray()
                    async for chunk in cast("httpx.AsyncByteStream", response.stream):
                        body += chunk
                        if len(body) > step.bytes_max:
                            return TOO_LARGE
                finally:
                    await response.aclose()
            is_reusable = len(idle) < IDLE_MAX
            return Reply(response, body)
        except IO_ERRORS as error:
            return failure(error, step)
        finally:
            if transport is not self._transport:
                if is_reusable:
                    idle.append(transport)
                else:
                    await transport.aclose()


def bound_stream(event: str, info: dict[str, Any]) -> None:
    """Applies the deadline to a new connection, because httpx's timeouts restart at every byte."""
    if event.endswith(("connect_tcp.complete", "unix_socket.complete", "start_tls.complete")):
        stream = info["return_value"]
        stream.read = bounded(stream.read)
        stream.write = bounded(stream.write)
        stream.start_tls = bounded(stream.start_tls)


def bounded(operation: Callable[..., T]) -> Callable[..., T]:
    def run(*args: Any, **kwargs: Any) -> T:
        end = deadline.get()
        if end is not None and "timeout" in kwargs:
            kwargs["timeout"] = end - time.monotonic()
            if kwargs["timeout"] <= 0:
                raise TimeoutError
        return operation(*args, **kwargs)

    return run


def failure(error: Exception, step: Send) -> Failure:
    if isinstance(error, (TimeoutError, httpx.TimeoutException)):
        was_sent = not isinstance(error, (httpx.ConnectTimeout, httpx.PoolTimeout))
        return Failure("timeout", f"did not respond within {step.seconds:.3g} s", was_sent)
    if isinstance(error, httpx.ConnectError):
        message = f"is unreachable ({error}); check the URL, and that Tollgate runs"
        return Failure("unreachable", message, was_sent=False)
    # The text of a protocol error quotes the bytes on the wire.
    return Failure("connection_lost", f"broke the connection ({type(error).__name__})")
