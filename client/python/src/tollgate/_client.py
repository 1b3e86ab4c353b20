"""The clients of the decision API."""

from __future__ import annotations

import asyncio
import os
import ssl
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from concurrent.futures import Future
from contextlib import asynccontextmanager
from typing import Any, Unpack

import httpx

from . import _wire
from ._endpoints import Call, Endpoints
from ._errors import Reporter, TollgateError, UnavailableError
from ._io import blocking, blocking_scope
from ._results import CLIENT_LEFT, UNAVAILABLE, CheckResult, Decision, End, Reservation
from ._session import FLUSH_SECONDS, Session, is_final
from ._wire import Limit, RequestParts

# Tollgate forgets an idempotency key after this time, so a later retry would count again.
IDEMPOTENCY_SECONDS = 10.0


class BaseClient:
    def __init__(
        self,
        endpoints: str | Sequence[str] | None = None,
        *,
        token: str | None = None,
        timeout: float = 2.0,
        on_error: Callable[[TollgateError], object] | None = None,
        ssl_context: ssl.SSLContext | None = None,
    ) -> None:
        """Creates a client, which connects at its first call.

        Args:
            endpoints: The nodes' HTTP listeners. Default: `TOLLGATE_URL`, or http://127.0.0.1:8080.
            token: This service's token. Default: `TOLLGATE_TOKEN`.
            timeout: The seconds that one call may take, with all its retries.
            on_error: Receives errors that are not raised, on any thread. Default: a throttled log.
            ssl_context: For a private CA or a client certificate.
        """
        if endpoints is None:
            endpoints = os.environ.get("TOLLGATE_URL") or "http://127.0.0.1:8080"
        token = os.environ.get("TOLLGATE_TOKEN", "") if token is None else token
        self._nodes = Endpoints(endpoints, token, timeout, ssl_context)
        self._io = self._nodes.blocking_io if isinstance(self, Client) else self._nodes.async_io
        self._keyed_timeout = min(timeout, IDEMPOTENCY_SECONDS)
        self._report = Reporter(on_error)
        self._sessions: dict[int, Session] = {}

    @property
    def _session(self) -> Session:
        # By process ID, because servers such as uWSGI fork without running Python's hooks.
        if (pid := os.getpid()) not in self._sessions:
            self._sessions.setdefault(pid, Session(self._nodes, self._report))
        return self._sessions[pid]

    async def _authorize(
        self,
        route: str | None,
        parts: RequestParts,
        can_hold: bool,
        is_wanted: Callable[[], Awaitable[bool]] | None = None,
        counted: str = "",
    ) -> Decision:
        decision = Decision("unavailable", UNAVAILABLE)

        def parse(response: httpx.Response, data: Any) -> Decision:
            nonlocal decision
            decision = _wire.parse_decision(response, data)
            call.in_doubt += bool(data.get("in_doubt"))
            if decision.cause and data.get("retryable"):
                # This attempt fails, but it had a verdict.
                call.in_doubt -= 1
                raise decision.cause
            return decision

        body = _wire.authorize_body(route, parts, can_hold)
        if counted:
            body["counted"] = counted
        body["attempt"] = attempt = self._session.begin()
        query = str(body.get("path")).partition("?")[2]
        private = (attempt["session"], query, *body.get("headers", {}).values())
        call = Call("/v1/authorize", body, parse, private)
        try:
            await self._nodes.call(self._io, call, self._nodes.timeout)
            if decision and is_wanted:
                # Unless the request is still wanted, the call is abandoned, which refunds it.
                allowed, decision = decision, Decision("denied", CLIENT_LEFT)
                call.in_doubt += 1
                if await is_wanted():
                    decision = allowed
        except UnavailableError as error:
            decision.cause = decision.cause or error
        finally:
            self._session.end(attempt["sequence"], abandon=call.in_doubt > 0 and not decision)
        if decision.cause:
            self._report(decision.cause)
        if decision._hold and decision._hold.id:
            self._session.keep(self._session.holds, decision._hold.id)
        return decision

    async def _queue(
        self, decision: Decision, wait: Callable[[float, Future[None]], Awaitable[bool]]
    ) -> Decision:
        """Returns the decision at the request's turn, or else refunds it and returns a refusal."""
        if decision._delay_seconds <= 0:
            return decision
        stop: Future[None] = Future()
        stop.add_done_callback(lambda _: self._settle_later(decision, "not_started"))
        self._session.waiting[id(stop)] = stop
        is_due = False
        try:
            is_due = await wait(decision._delay_seconds, stop)
        finally:
            is_open = self._session.waiting.pop(id(stop), None)
            if is_open and not is_due:
                await self._settle(decision, "not_started")
        if is_open:
            return decision if is_due else Decision("denied", CLIENT_LEFT)
        cause = UnavailableError("closed", "the client was closed while a request was queued")
        self._report(cause)
        return Decision("unavailable", UNAVAILABLE, cause=cause)

    async def _settle(self, decision: Decision, end: End) -> None:
        if call := self._release(decision, end):
            await self._deliver(call)

    def _settle_later(self, decision: Decision, end: End) -> None:
        if call := self._release(decision, end):
            self._session.enqueue(call)

    def _release(self, decision: Decision, end: End) -> Call | None:
        """Returns the settlement, if one is due now. Kept work postpones it."""
        hold = decision._hold
        if not hold or not (hold.id or end == "not_started"):
            return None
        if running := decision._work.running():
            running.add_done_callback(lambda _: self._settle_later(decision, end))
            return None
        decision._hold = None
        decision._work.on_late = self._report
        self._session.holds.discard(hold.id)
        body = _wire.settlement(decision, hold, end)
        return Call("/v1/authorize/settle", body, secrets=[hold.ticket])

    async def _decide[C: CheckResult](self, call: Call, kind: type[C], fail_open: bool) -> C:
        try:
            result: C = await self._nodes.call(self._io, call, self._keyed_timeout)
            return result
        except UnavailableError as error:
            self._report(error)
            if fail_open:
                return kind("unavailable", cause=error, failed_open=True)
            return kind("unavailable", UNAVAILABLE, cause=error)

    def _cancel(self, response: httpx.Response, data: Any) -> None:
        if id := _wire.parse_reservation(response, data)._id:
            self._session.enqueue(Call("/v1/cancel", _wire.keyed(reservation=id)))

    async def _deliver(self, call: Call) -> None:
        """Reports the end of some work. After an outage or `Task.cancel`, the thread does."""
        is_done = False
        try:
            # Starlette's cancellation repeats at every `await`.
            with self._io.shield():
                await self._nodes.call(self._io, call, self._keyed_timeout)
            is_done = True
        except TollgateError as error:
            is_done = is_final(error)
            self._report(error)
        finally:
            if not is_done:
                self._session.enqueue(call)


class AsyncClient(BaseClient):
    """Calls Tollgate from asyncio. Create one, even before the event loop, and share it."""

    async def authorize(self, route: str | None = None, **parts: Unpack[RequestParts]) -> Decision:
        """Verifies a request's credentials, applies its route's policies and charges its limits.

        Concurrency limits, queues and costs from the response need `protect` instead.
        """
        return await self._authorize(route, parts, can_hold=False)

    @asynccontextmanager
    async def protect(
        self, route: str | None = None, **parts: Unpack[RequestParts]
    ) -> AsyncIterator[Decision]:
        """Authorizes a request, waits for its turn, and holds its slots until the block ends.

        The block runs for every outcome, so test the decision first.
        """
        decision = await self._authorize(route, parts, can_hold=True)
        decision = await self._queue(decision, self._io.wait)
        decision._work.streams = None
        end: End = "cancelled"
        try:
            yield decision
            end = "complete"
        except Exception as error:
            # Before the response begins, a broken connection is one of the handler's own.
            if decision._status is None or not isinstance(error, ConnectionError):
                end = "failed"
            raise
        finally:
            await self._settle(decision, end)

    async def check(self, *limits: Limit, hits: int = 1, fail_open: bool = False) -> CheckResult:
        """Spends hits of all the limits, or of none. With `fail_open`, an outage is true."""
        body = _wire.check_body(limits, hits)
        attempt = self._session.begin()
        body["idempotency_key"] = "call:{session}:{sequence}:{oldest}".format_map(attempt)
        call = Call("/v1/check", body, _wire.parse_check, [attempt["session"]])
        result = None
        try:
            result = await self._decide(call, CheckResult, fail_open)
            return result
        finally:
            self._session.end(attempt["sequence"], abandon=call.in_doubt > 0 and not result)

    @asynccontextmanager
    async def reserve(
        self, *limits: Limit, hits: int = 1, fail_open: bool = False
    ) -> AsyncIterator[Reservation]:
        """Holds hits or slots until the block ends, then charges the reservation's `cost`.

        Without a cost it charges `hits`, or nothing after an exception. The block runs for every
        outcome, so test the reservation first.
        """
        call = Call("/v1/reserve", _wire.check_body(limits, hits), _wire.parse_reservation)
        expires = time.monotonic() + IDEMPOTENCY_SECONDS
        reservation = Reservation("unavailable")
        try:
            reservation = await self._decide(call, Reservation, fail_open)
        finally:
            if call.in_doubt and reservation.outcome == "unavailable":
                # Tollgate may hold the hits. A repetition returns the ID that cancels them.
                self._session.enqueue(Call(call.path, call.body, self._cancel, expires=expires))
        if not reservation._id:
            yield reservation
            return
        self._session.keep(self._session.reservations, reservation._id)
        body = _wire.keyed(reservation=reservation._id)
        try:
            yield reservation
            body["hits"] = hits
        finally:
            self._session.reservations.discard(reservation._id)
            if (cost := _wire.count(reservation.cost)) is not None:
                body["hits"] = cost
            await self._deliver(Call("/v1/commit" if "hits" in body else "/v1/cancel", body))

    async def aclose(self, timeout: float = FLUSH_SECONDS) -> None:
        """Refuses queued requests, waits up to `timeout` s for reports, and closes connections."""
        await asyncio.to_thread(self._session.close, timeout)
        await self._nodes.async_io.aclose()


class Client(BaseClient):
    """Calls Tollgate from blocking code. Create one, and share it between threads."""

    authorize = blocking(AsyncClient.authorize)
    protect = blocking_scope(AsyncClient.protect)
    check = blocking(AsyncClient.check)
    reserve = blocking_scope(AsyncClient.reserve)

    def close(self, timeout: float = FLUSH_SECONDS) -> None:
        """Refuses queued requests, waits up to `timeout` s for reports, and closes connections."""
        self._session.close(timeout)
