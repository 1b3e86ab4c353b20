"""Converts between the decision API's JSON and results.

A parser raises one of `_endpoints.MALFORMED` for anything but a well-formed verdict.
"""

from __future__ import annotations

import functools
import ipaddress
import math
from collections.abc import Iterable
from typing import Any, Protocol, TypeVar

import httpx

from ._results import (
    CheckResult,
    Decision,
    End,
    Hold,
    Identity,
    LimitStatus,
    Reservation,
    Response,
)

T = TypeVar("T")
C = TypeVar("C", bound=CheckResult)

# Tollgate's own bounds.
HITS_MAX = 2**53
VALUE_BYTES_MAX = 1024

RATE_LIMIT_HEADERS = ("ratelimit", "x-ratelimit-", "retry-after", "x-should-retry")


class Headers(Protocol):
    """A dictionary, or any framework's headers."""

    def items(self) -> Iterable[tuple[str | bytes, str | bytes]]: ...


def text(value: object) -> str:
    return value.decode(errors="replace") if isinstance(value, bytes) else str(value)


def join_headers(headers: Headers | Iterable[tuple[str | bytes, str | bytes]]) -> dict[str, str]:
    """Joins repeated lines, so that Tollgate sees every credential that the handler can see."""
    joined: dict[str, str] = {}
    for raw_name, value in headers.items() if hasattr(headers, "items") else headers:
        name = text(raw_name).lower()
        if name in joined:
            joined[name] += ("; " if name == "cookie" else ", ") + text(value)
        else:
            joined[name] = text(value)
    return joined


@functools.lru_cache(maxsize=1024)
def parse_ip(address: str | None) -> str | None:
    try:
        return str(ipaddress.ip_address(str(address).partition("%")[0]))
    except ValueError:
        return None


def count(value: Any) -> int | None:
    """Rounds a cost up. Returns None for one that would make Tollgate reject the whole report."""
    try:
        return min(math.ceil(value), HITS_MAX) if value >= 0 else None
    except (TypeError, ValueError, ArithmeticError):
        return None


def settlement(decision: Decision, hold: Hold, end: End) -> dict[str, Any]:
    body: dict[str, Any] = {"ticket": hold.ticket, "end": end}
    if isinstance(decision._status, int) and 100 <= decision._status <= 599:
        body["status"] = decision._status
    counts = {name: count(value) for name, value in decision._usage.items() if name != "model"}
    # A usage without numbers would replace the estimate with a cost of 0.
    if usage := {name: value for name, value in counts.items() if value is not None}:
        body["usage"] = usage
        model = decision._usage.get("model")
        if fits(model):
            body["usage"]["model"] = model
    values = {name: decision._values.get(name) for name in hold.reads}
    if values := {name: value for name, value in values.items() if fits(value)}:
        body["values"] = values
    return body


def fits(value: object) -> bool:
    return isinstance(value, str) and len(value.encode(errors="replace")) <= VALUE_BYTES_MAX


def unavailable_response() -> Response:
    headers = {"content-type": "application/json", "retry-after": "1"}
    return Response(503, headers, '{"error":"unavailable","message":"Try again later."}')


def parse_decision(response: httpx.Response, data: Any) -> Decision:
    verdict = data["verdict"]
    if response.status_code != 200 or verdict not in ("allowed", "denied", "unavailable"):
        raise ValueError
    reply = data["response"]
    headers = {name: expect(str, value) for name, value in reply.get("headers", {}).items()}
    decision = Decision(
        verdict,
        parse_statuses(data.get("statuses", ())),
        Response(expect(int, reply["status"]), headers, expect(str, reply.get("body", ""))),
        identity=parse_identity(data.get("identity") or {}),
        reason=data.get("reason"),
        route=data.get("route"),
        decision_id=data.get("decision_id"),
    )
    if decision:
        expect(dict, data["identity"])
        decision._delay_seconds = float(data.get("delay_seconds") or 0)
        if hold := data.get("hold"):
            reads = tuple(hold.get("reads", ()))
            decision._hold = Hold(expect(str, hold["id"]), expect(str, hold["ticket"]), reads)
    return decision


def parse_identity(data: Any) -> Identity:
    known = {name: data[name] for name in Identity.__dataclass_fields__ if data.get(name)}
    known["roles"] = tuple(known.get("roles", ()))
    known["scopes"] = tuple(known.get("scopes", ()))
    return Identity(**known)


def parse_check(kind: type[C], response: httpx.Response, data: Any) -> C:
    verdict = data["verdict"]
    headers = {k: v for k, v in response.headers.items() if k.startswith(RATE_LIMIT_HEADERS)}
    if verdict == "denied":
        reply = Response(429, headers)
    elif verdict == "allowed" and response.status_code == 200:
        reply = Response(200, headers)
    else:
        raise ValueError
    statuses = parse_statuses(data["statuses"])
    return kind(verdict, statuses, reply, retry_after_seconds=data.get("retry_after_seconds"))


def parse_reservation(response: httpx.Response, data: Any) -> Reservation:
    reservation = parse_check(Reservation, response, data["decision"])
    if reservation:
        reservation._id = expect(str, data["reservation"])
    return reservation


def parse_statuses(rows: Any) -> tuple[LimitStatus, ...]:
    return tuple(
        LimitStatus(
            name=row["limit"].get("name") if row.get("limit") else None,
            allowed=row["verdict"] == "allowed",
            limit=full_number(row["limit"], "limit") if row.get("limit") else None,
            remaining=full_number(row, "remaining"),
            reset_after_seconds=row.get("reset_after_seconds"),
        )
        for row in rows
    )


def full_number(data: Any, name: str) -> int:
    return expect(int, max(data.get(name) or 0, data.get(f"{name}_64") or 0))


def expect(kind: type[T], value: object) -> T:
    if not isinstance(value, kind):
        raise TypeError
    return value
