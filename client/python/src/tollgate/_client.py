"""The blocking and async clients. Their rules are in `_decisions`."""

from __future__ import annotations

import asyncio
import os
import ssl
import time
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager, contextmanager
from typing import TYPE_CHECKING

import anyio
import httpx

from ._decisions import Decisions, Limit, RequestParts, check_body
from ._drivers import AsyncDriver, Driver, tls_context
from ._endpoints import Endpoints, Steps
from ._errors import Reporter, TollgateError
from ._results import CheckResult, Decision, End, Reservation
from ._session import FLUSH_SECONDS

if TYPE_CHECKING:
    from typing_extensions import Self, Unpack


class Client:
    """Calls Tollgate's decision API. Create one, and share it between threads.

    Args:
        endpoints: The nodes' HTTP listeners. Default: `TOLLGATE_URL`, or http://127.0.0.1:8080.
        token: This service's token. Default: `TOLLGATE_TOKEN`.
        timeout: The seconds that one call may take, with all its retries.
        on_error: Receives errors that are not raised, on any thread. Default: a throttled log line.
        ssl_context: For a private CA or a client certificate.
        transport: Replaces the client's own connections. You close it.
    """

    def __init__(
        self,
        endpoints: str | Sequence[str] | None = None,
        *,
        token: str | None = None,
        timeout: float = 2.0,
        on_error: Callable[[TollgateError], object] | None = None,
        ssl_context: ssl.SSLContext | None = None,
        transport: httpx.BaseTransport | None = None,
    ) -> None:
        nodes = configure(endpoints, token, timeout)
        self._driver = Driver(tls_context(nodes, ssl_context), transport)
        self._decisions = Decisions(nodes, Reporter(on_error), self._driver.run)

    def authorize(self, route: str | None = None, **request: Unpack[RequestParts]) -> Decision:
        """Verifies a request's credentials, applies its route's policies and charges its limits.

        Concurrency limits, queues and costs from the response need `protect` instead.
        """
        return self._driver.run(self._decisions.authorize(route, request, can_hold=False))

    @contextmanager
    def protect(
        self, route: str | None = None, **request: Unpack[RequestParts]
    ) -> Iterator[Decision]:
        """Authorizes a request, waits for its turn, and holds its slots until the block ends.

        The block runs for every outcome, so test the decision first.
        """
        decision = self._driver.run(self._decisions.authorize(route, request, can_hold=True))
        end: End = "not_started"
        try:
            if decision._delay_seconds > 0:
                time.sleep(decision._delay_seconds)
            end = "cancelled"
            yield decision
            end = "complete"
        except Exception as error:
            end = "cancelled" if has_client_left(decision, error) else "failed"
            raise
        finally:
            self._driver.run(self._decisions.settle(decision, end))

    def check(
        self,
        limit: str | Limit | Sequence[Limit],
        values: Mapping[str, str | int] | None = None,
        *,
        hits: int = 1,
        fail_open: bool = False,
    ) -> CheckResult:
        """Spends hits of all the limits, or of none. With `fail_open`, an outage is true."""
        body = check_body(limit, values, hits)
        return self._driver.run(self._decisions.check(body, fail_open=fail_open))

    def peek(
        self,
        limit: str | Limit | Sequence[Limit],
        values: Mapping[str, str | int] | None = None,
        *,
        hits: int = 1,
    ) -> CheckResult:
        """Returns the result of a check without spending."""
        return self._driver.run(self._decisions.peek(check_body(limit, values, hits)))

    @contextmanager
    def reserve(
        self,
        limit: str | Limit | Sequence[Limit],
        values: Mapping[str, str | int] | None = None,
        *,
        hits: int = 1,
        fail_open: bool = False,
    ) -> Iterator[Reservation]:
        """Holds hits or slots until the block ends, then charges the reservation's `cost`.

        Without a cost it charges `hits`, or nothing after an exception. The block runs for every
        outcome, so test the reservation first.
        """
        body = check_body(limit, values, hits)
        reservation = self._driver.run(self._decisions.reserve(body, fail_open=fail_open))
        default_cost = None
        try:
            yield reservation
            default_cost = body["hits"]
        finally:
            self._driver.run(self._decisions.release(reservation, default_cost))

    def close(self, timeout: float = FLUSH_SECONDS) -> None:
        """Waits at most `timeout` seconds for queued reports, and closes idle connections."""
        self._decisions.session.flush(timeout)
        self._driver.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()


class AsyncClient:
    """`Client` for asyncio, with the same arguments. You can create it before the event loop."""

    def __init__(
        self,
        endpoints: str | Sequence[str] | None = None,
        *,
        token: str | None = None,
        timeout: float = 2.0,
        on_error: Callable[[TollgateError], object] | None = None,
        ssl_context: ssl.SSLContext | None = None,
        transport: httpx.AsyncBaseTransport | None = None,
    ) -> None:
        nodes = configure(endpoints, token, timeout)
        self._driver = AsyncDriver(tls_context(nodes, ssl_context), transport)
        self._decisions = Decisions(nodes, Reporter(on_error), self._driver.run_from_thread)

    async def authorize(
        self, route: str | None = None, **request: Unpack[RequestParts]
    ) -> Decision:
        """Verifies a request's credentials, applies its route's policies and charges its limits.

        Concurrency limits, queues and costs from the response need `protect` instead.
        """
        return await self._driver.run(self._decisions.authorize(route, request, can_hold=False))

    @asynccontextmanager
    async def protect(
        self, route: str | None = None, **request: Unpack[RequestParts]
    ) -> AsyncIterator[Decision]:
        """Authorizes a request, waits for its turn, and holds its slots until the block ends.

        The block runs for every outcome, so test the decision first.
        """
        decision = await self._driver.run(self._decisions.authorize(route, request, can_hold=True))
        end: End = "not_started"
        try:
            if decision._delay_seconds > 0:
                await asyncio.sleep(decision._delay_seconds)
            end = "cancelled"
            yield decision
            end = "complete"
        except Exception as error:
            end = "cancelled" if has_client_left(decision, error) else "failed"
            raise
        finally:
            await self._run_shielded(self._decisions.settle(decision, end))

    async def check(
        self,
        limit: str | Limit | Sequence[Limit],
        values: Mapping[str, str | int] | None = None,
        *,
        hits: int = 1,
        fail_open: bool = False,
    ) -> CheckResult:
        """Spends hits of all the limits, or of none. With `fail_open`, an outage is true."""
        body = check_body(limit, values, hits)
        return await self._driver.run(self._decisions.check(body, fail_open=fail_open))

    async def peek(
        self,
        limit: str | Limit | Sequence[Limit],
        values: Mapping[str, str | int] | None = None,
        *,
        hits: int = 1,
    ) -> CheckResult:
        """Returns the result of a check without spending."""
        return await self._driver.run(self._decisions.peek(check_body(limit, values, hits)))

    @asynccontextmanager
    async def reserve(
        self,
        limit: str | Limit | Sequence[Limit],
        values: Mapping[str, str | int] | None = None,
        *,
        hits: int = 1,
        fail_open: bool = False,
    ) -> AsyncIterator[Reservation]:
        """Holds hits or slots until the block ends, then charges the reservation's `cost`.

        Without a cost it charges `hits`, or nothing after an exception. The block runs for every
        outcome, so test the reservation first.
        """
        body = check_body(limit, values, hits)
        reservation = await self._driver.run(self._decisions.reserve(body, fail_open=fail_open))
        default_cost = None
        try:
            yield reservation
            default_cost = body["hits"]
        finally:
            await self._run_shielded(self._decisions.release(reservation, default_cost))

    async def aclose(self, timeout: float = FLUSH_SECONDS) -> None:
        """Waits at most `timeout` seconds for queued reports, and closes idle connections."""
        await asyncio.to_thread(self._decisions.session.flush, timeout)
        await self._driver.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exception: object) -> None:
        await self.aclose()

    async def _run_shielded(self, steps: Steps[None]) -> None:
        # Starlette's cancellation repeats at every `await`. `Task.cancel` passes this shield, and
        # leaves the report to the background thread.
        with anyio.CancelScope(shield=True):
            await self._driver.run(steps)


def configure(urls: str | Sequence[str] | None, token: str | None, timeout: float) -> Endpoints:
    if urls is None:
        urls = os.environ.get("TOLLGATE_URL") or "http://127.0.0.1:8080"
    return Endpoints(urls, os.environ.get("TOLLGATE_TOKEN") if token is None else token, timeout)


def has_client_left(decision: Decision, error: Exception) -> bool:
    """Before the response begins, a broken connection is one of the handler's own."""
    return decision._status is not None and isinstance(error, ConnectionError)
