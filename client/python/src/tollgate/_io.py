"""All that differs between the blocking and async forms.

Each operation is written once, as a coroutine. With `BlockingIo` it never suspends, so `run`
completes it without an event loop. Requests go straight to httpx's transports, so redirects,
cookies and proxy variables have no effect.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import os
import ssl
import time
from collections.abc import Callable, Coroutine, Iterator
from concurrent.futures import Future, wait
from contextvars import ContextVar
from typing import Any, Concatenate, cast

import anyio
import httpx

IO_ERRORS = (httpx.HTTPError, OSError, anyio.BrokenResourceError, anyio.ClosedResourceError)
# Above the 200 parallel callers of a busy process.
IDLE_MAX = 256

Reply = tuple[httpx.Response, bytearray]
deadline: ContextVar[float] = ContextVar("tollgate_deadline")


def run[T](coroutine: Coroutine[Any, Any, T]) -> T:
    try:
        coroutine.send(None)
    except StopIteration as stop:
        return cast("T", stop.value)
    raise AssertionError("a blocking operation suspended")


def blocking[**P, T](
    method: Callable[Concatenate[Any, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[Any, P], T]:
    """Returns an async method's form for a class that has `BlockingIo`."""
    return functools.wraps(method)(lambda *args, **kwargs: run(method(*args, **kwargs)))


def blocking_scope[**P, T](
    method: Callable[Concatenate[Any, P], contextlib.AbstractAsyncContextManager[T]],
) -> Callable[Concatenate[Any, P], contextlib.AbstractContextManager[T]]:
    """As `blocking`, for a context manager."""

    @functools.wraps(method)
    def enter(*args: Any, **kwargs: Any) -> Iterator[T]:
        scope = method(*args, **kwargs)
        value = run(scope.__aenter__())
        with contextlib.ExitStack() as stack:
            stack.push(lambda *error: run(scope.__aexit__(*error)))
            yield value

    return contextlib.contextmanager(enter)


class Pool:
    """Idle transports, each of which serves one call at a time.

    httpx's own pool compares all its connections with each other for every request. With a
    hundred callers, that costs many times the request.
    """

    transport: type

    def __init__(self, tls: ssl.SSLContext) -> None:
        self._tls = tls
        self._idle: dict[tuple[int, asyncio.AbstractEventLoop | None], list[Any]] = {}
        # The first transport imports modules, which must not use up a call's deadline.
        self.take([])

    def idle(self, loop: asyncio.AbstractEventLoop | None = None) -> list[Any]:
        """A connection works only in the process and the event loop that opened it."""
        owner = (os.getpid(), loop)
        if owner not in self._idle:
            for pid, other in list(self._idle):
                if other and other.is_closed():
                    self._idle.pop((pid, other), None)
        return self._idle.setdefault(owner, [])

    def take(self, idle: list[Any]) -> Any:
        try:
            return idle.pop()
        except IndexError:
            return self.transport(verify=self._tls)


class BlockingIo(Pool):
    transport = httpx.HTTPTransport
    shield = contextlib.nullcontext

    async def sleep(self, seconds: float) -> None:
        time.sleep(seconds)  # noqa: ASYNC251 - there is no event loop

    async def wait(self, seconds: float, stop: Future[None]) -> bool:
        return not wait([stop], seconds).done

    async def send(self, request: httpx.Request, seconds: float, bytes_max: int) -> Reply:
        request.extensions = {"timeout": {"connect": seconds}, "trace": bound_stream}
        deadline.set(time.monotonic() + seconds)
        transport = self.take(self.idle())
        body = bytearray()
        with contextlib.closing(transport.handle_request(request)) as response:
            for chunk in response.stream:
                body += chunk
                if len(body) > bytes_max:
                    return response, bytearray()
        self.idle().append(transport)
        self.close(keep=IDLE_MAX)
        return response, body

    def close(self, keep: int = 0) -> None:
        while len(idle := self.idle()) > keep:
            self.take(idle).close()


class AsyncIo(Pool):
    transport = httpx.AsyncHTTPTransport

    def shield(self) -> anyio.CancelScope:
        return anyio.CancelScope(shield=True)

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    async def wait(self, seconds: float, stop: Future[None]) -> bool:
        await asyncio.wait([asyncio.wrap_future(stop)], timeout=seconds)
        return not stop.done()

    async def send(self, request: httpx.Request, seconds: float, bytes_max: int) -> Reply:
        idle = self.idle(asyncio.get_running_loop())
        transport = self.take(idle)
        body = bytearray()
        try:
            with anyio.fail_after(seconds):
                response = await transport.handle_async_request(request)
                async with contextlib.aclosing(response):
                    async for chunk in response.stream:
                        body += chunk
                        if len(body) > bytes_max:
                            return response, bytearray()
        except BaseException:
            await transport.aclose()
            raise
        idle.append(transport)
        await self.aclose(keep=IDLE_MAX)
        return response, body

    async def aclose(self, keep: int = 0) -> None:
        while len(idle := self.idle(asyncio.get_running_loop())) > keep:
            await idle.pop().aclose()


def bound_stream(event: str, info: dict[str, Any]) -> None:
    """Applies the deadline to a new connection, because httpx's timeouts restart at every byte."""
    if event.endswith(("connect_tcp.complete", "start_tls.complete")):
        stream = info["return_value"]
        for name in ("read", "write", "start_tls"):
            setattr(stream, name, functools.partial(bounded, getattr(stream, name)))


def bounded[T](operation: Callable[..., T], *args: Any, **kwargs: Any) -> T:
    kwargs["timeout"] = deadline.get() - time.monotonic()
    if kwargs["timeout"] <= 0:
        raise TimeoutError
    return operation(*args, **kwargs)
