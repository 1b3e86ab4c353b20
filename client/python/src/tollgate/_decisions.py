"""The operations of the decision API, as steps that either driver can run."""

from __future__ import annotations

import functools
import os
import secrets
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, TypedDict, TypeVar

import httpx

from . import _wire
from ._endpoints import Call, Endpoints, Steps, parse_object
from ._errors import Reporter, TollgateError, UnavailableError
from ._results import CheckResult, Decision, End, Reservation
from ._session import Session, is_final

C = TypeVar("C", bound=CheckResult)

# Tollgate forgets an idempotency key after this time, so a later retry would count again.
IDEMPOTENCY_SECONDS = 10.0
# Independent of the user's timeout, which may be too short to succeed or too long to renew in time.
BACKGROUND_SECONDS = 2.0


@dataclass(frozen=True)
class Limit:
    """A named limit, with a value for each key of its `by`.

    `hits` replaces the call's. In a reservation it is a fixed cost, whatever `cost` is.
    """

    name: str
    values: Mapping[str, str | int] = field(default_factory=dict, repr=False)
    tier: str | None = None
    hits: int | None = None


class RequestParts(TypedDict, total=False):
    """A request. Without a route, `method`, `host` and `path` are required, and select one."""

    headers: _wire.Headers | Iterable[tuple[str | bytes, str | bytes]]
    method: str | None
    scheme: str | None
    host: str | None
    path: str | None
    """The path and the query as the client sent them, not decoded."""
    ip: str | None
    certificate: str | None
    """The client's certificate as PEM, which you have verified."""
    values: Mapping[str, str | int] | None
    """Values that only you know, as `body:/POINTER` or `context:NAME`."""
    include_claims: bool


def check_body(
    limit: str | Limit | Sequence[Limit], values: Mapping[str, str | int] | None, hits: int
) -> dict[str, Any]:
    if isinstance(limit, str):
        limit = Limit(limit, values or {})
    elif values is not None:
        raise TypeError("`values` goes with a limit's name; put them into each Limit instead")
    rows = [
        {k: v for k, v in vars(each).items() if v is not None} | {"values": strings(each.values)}
        for each in ([limit] if isinstance(limit, Limit) else limit)
    ]
    if len(rows) == 1 and "hits" not in rows[0]:
        return {"hits": hits, "subject": {"limit": rows[0]}}
    return {"hits": hits, "subject": {"limits": rows}}


def strings(values: Mapping[str, object]) -> dict[str, str]:
    # As text, None would give everyone who lacks the value one shared counter.
    return {name: _wire.text(value) for name, value in values.items() if value is not None}


class Decisions:
    """What `Client` and `AsyncClient` share. `run` performs steps in the background thread."""

    def __init__(
        self, endpoints: Endpoints, report: Reporter, run: Callable[[Steps[Any]], Any]
    ) -> None:
        self.report = report
        self._endpoints = endpoints
        self._send = lambda call: run(endpoints.call(call, parse_object, BACKGROUND_SECONDS))
        self._keyed_timeout = min(endpoints.timeout, IDEMPOTENCY_SECONDS)
        self._sessions: dict[int, Session] = {}

    @property
    def session(self) -> Session:
        # By process ID, because servers such as uWSGI fork without running Python's hooks.
        pid = os.getpid()
        if pid not in self._sessions:
            self._sessions.setdefault(pid, Session(self._send, self.report))
        return self._sessions[pid]

    def authorize(
        self, route: str | None, parts: RequestParts, *, can_hold: bool
    ) -> Steps[Decision]:
        body = authorize_body(route, parts, can_hold=can_hold)
        session = self.session
        body["attempt"] = attempt = session.begin()
        query = str(body.get("path")).partition("?")[2]
        private = (attempt["session"], query, *body.get("headers", {}).values())
        call = Call("/v1/authorize", body, secrets=private)
        decision = None

        def parse(response: httpx.Response, data: Any) -> Decision:
            nonlocal decision
            decision = _wire.parse_decision(response, data)
            call.in_doubt += bool(data.get("in_doubt"))
            if decision.outcome == "unavailable":
                message = "Tollgate cannot decide on the request; check `tollgate status`"
                decision.cause = UnavailableError(decision.reason or "unavailable", message)
                if data.get("retryable"):
                    # This attempt fails, but it had a verdict.
                    call.in_doubt -= 1
                    raise decision.cause
            return decision

        try:
            decision = yield from self._endpoints.call(call, parse, self._endpoints.timeout)
        except UnavailableError as error:
            if decision is None:
                decision = unavailable(error)
        finally:
            session.end(attempt["sequence"], abandon=call.in_doubt > 0 and not decision)
        if decision.cause:
            self.report(decision.cause)
        if decision._hold:
            session.keep(session.holds, decision._hold.id)
        return decision

    def settle(self, decision: Decision, end: End) -> Steps[None]:
        hold = decision._hold
        if hold:
            decision._hold = None
            self.session.holds.discard(hold.id)
            body = _wire.settlement(decision, hold, end)
            yield from self._deliver(Call("/v1/authorize/settle", body, secrets=[hold.ticket]))

    def check(self, body: dict[str, Any], *, fail_open: bool) -> Steps[CheckResult]:
        return self._decide(keyed("/v1/check", body), CheckResult, parse_check, fail_open)

    def peek(self, body: dict[str, Any]) -> Steps[CheckResult]:
        return self._decide(Call("/v1/peek", body), CheckResult, parse_check, fail_open=False)

    def reserve(self, body: dict[str, Any], *, fail_open: bool) -> Steps[Reservation]:
        call = keyed("/v1/reserve", body)
        reservation = yield from self._decide(call, Reservation, _wire.parse_reservation, fail_open)
        if reservation._id:
            self.session.keep(self.session.reservations, reservation._id)
        return reservation

    def release(self, reservation: Reservation, default_cost: int | None) -> Steps[None]:
        """Commits the user's cost, or else the default. Cancels if there is neither."""
        if reservation._id:
            self.session.reservations.discard(reservation._id)
            cost = _wire.count(reservation.cost)
            cost = default_cost if cost is None else cost
            body = {"reservation": reservation._id}
            if cost is None:
                yield from self._deliver(keyed("/v1/cancel", body))
            else:
                yield from self._deliver(keyed("/v1/commit", {**body, "hits": cost}))

    def _decide(
        self, call: Call, kind: type[C], parse: Callable[[httpx.Response, Any], C], fail_open: bool
    ) -> Steps[C]:
        try:
            return (yield from self._endpoints.call(call, parse, self._keyed_timeout))
        except UnavailableError as error:
            self.report(error)
            result = kind("unavailable", cause=error, failed_open=fail_open)
            if not fail_open:
                result.response = _wire.unavailable_response()
            return result

    def _deliver(self, call: Call) -> Steps[None]:
        """Reports the end of some work. After an outage or a cancellation, the thread does."""
        is_done = False
        try:
            yield from self._endpoints.call(call, parse_object, self._keyed_timeout)
            is_done = True
        except TollgateError as error:
            is_done = is_final(error)
            self.report(error)
        finally:
            if not is_done:
                self.session.repeat(call)


parse_check = functools.partial(_wire.parse_check, CheckResult)


def authorize_body(route: str | None, parts: RequestParts, *, can_hold: bool) -> dict[str, Any]:
    if unknown := parts.keys() - RequestParts.__optional_keys__:
        raise TypeError(f"unexpected keyword argument {min(unknown)!r}")
    body = {
        **parts,
        "route": route,
        "headers": _wire.join_headers(parts.get("headers", ())),
        "ip": _wire.parse_ip(parts.get("ip")),
        "values": strings(parts.get("values") or {}),
        "can_hold": can_hold,
        "can_wait": can_hold,
    }
    return {name: value for name, value in body.items() if value}


def keyed(path: str, body: dict[str, Any]) -> Call:
    return Call(path, {**body, "idempotency_key": secrets.token_hex(16)})


def unavailable(cause: TollgateError) -> Decision:
    response = _wire.unavailable_response()
    return Decision("unavailable", response=response, cause=cause, reason=cause.code)
