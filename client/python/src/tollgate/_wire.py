"""Converts between the decision API's JSON and results.

A parser raises one of `MALFORMED` for anything but a well-formed verdict.
"""

from __future__ import annotations

import functools
import ipaddress
import math
import secrets
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Protocol, TypedDict

import httpx

from ._errors import UnavailableError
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

MALFORMED = (ValueError, TypeError, LookupError, AttributeError, RecursionError)

# Tollgate's own bounds.
HITS_MAX = 2**53
VALUE_BYTES_MAX = 1024

IDENTITY_FIELDS = Identity.__dataclass_fields__
RATE_LIMIT_HEADERS = ("ratelimit", "x-ratelimit-", "retry-after", "x-should-retry")


class Headers(Protocol):
    """A dictionary, or any framework's headers."""

    def items(self) -> Iterable[tuple[str | bytes, str | bytes]]: ...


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

    headers: Headers | Iterable[tuple[str | bytes, str | bytes]]
    method: str | None
    scheme: str | None
    host: str | None
    path: str | None
    """The path and the query as the client sent them, not decoded."""
    ip: str | None
    certificate: str | None
    """The client's certificate as PEM, which you have verified."""
    values: Mapping[str, str | int] | None
    """Values that only you know, as `body`, `body:/POINTER` or `context:NAME`."""
    include_claims: bool


def authorize_body(route: str | None, parts: RequestParts, can_hold: bool) -> dict[str, Any]:
    body = {
        **parts,
        "route": route,
        "headers": join_headers(parts.get("headers", ())),
        "ip": parse_ip(parts.get("ip")),
        "values": strings(parts.get("values") or {}),
        "can_hold": can_hold,
        "can_wait": can_hold,
    }
    return {name: value for name, value in body.items() if value}


def check_body(limits: Sequence[Limit], hits: int) -> dict[str, Any]:
    rows = [without_none(vars(limit)) | {"values": strings(limit.values)} for limit in limits]
    return keyed(hits=hits, subject={"limits": rows})


def keyed(idempotency_key: object = None, **fields: object) -> dict[str, Any]:
    """Returns a body whose retries count once."""
    return {**without_none(fields), "idempotency_key": idempotency_key or secrets.token_hex(16)}


def without_none(fields: Mapping[str, object]) -> dict[str, Any]:
    return {name: value for name, value in fields.items() if value is not None}


def strings(values: Mapping[str, object]) -> dict[str, str]:
    # As text, None would give everyone who lacks the value one shared counter.
    return {name: text(value) for name, value in without_none(values).items()}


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
    except TypeError, ValueError, ArithmeticError:
        return None


def settlement(decision: Decision, hold: Hold, end: End) -> dict[str, Any]:
    body: dict[str, Any] = {"ticket": hold.ticket, "end": end}
    if end == "not_started":
        return body
    if isinstance(decision._status, int) and 100 <= decision._status <= 599:
        body["status"] = decision._status
    counts = decision._work.usage.copy()
    model = counts.pop("model", None)
    # A usage without numbers would replace the estimate with a cost of 0.
    if usage := without_none({k: count(v) for k, v in counts.items()}):
        body["usage"] = {**usage, "model": model} if fits(model) else usage
    values = {name: decision._work.values.get(name) for name in hold.reads}
    if values := {name: value for name, value in values.items() if fits(value)}:
        body["values"] = values
    return body


def fits(value: object) -> bool:
    return isinstance(value, str) and len(value.encode(errors="replace")) <= VALUE_BYTES_MAX


def parse_object(response: httpx.Response, data: Any) -> dict[str, Any]:
    if response.status_code != 200:
        raise ValueError
    return expect(dict, data)


def parse_decision(response: httpx.Response, data: Any) -> Decision:
    reply = parse_object(response, data)["response"]
    headers = {name: expect(str, value) for name, value in reply.get("headers", {}).items()}
    identity = data.get("identity") or {}
    decision = Decision(
        data["verdict"],
        Response(expect(int, reply["status"]), headers, expect(str, reply.get("body", ""))),
        tuple(map(parse_status, data.get("statuses", ()))),
        identity=Identity(**{k: v for k, v in identity.items() if v and k in IDENTITY_FIELDS}),
        **{name: data.get(name) for name in ("reason", "route", "decision_id")},
    )
    if decision and identity:
        decision._delay_seconds = float(data.get("delay_seconds") or 0)
        decision._counted = expect(str, data.get("counted") or "")
        if hold := data.get("hold"):
            reads = tuple(hold.get("reads", ()))
            decision._hold = Hold(expect(str, hold["id"]), expect(str, hold["ticket"]), reads)
        elif ticket := data.get("refund_ticket"):
            decision._hold = Hold("", expect(str, ticket), ())
    elif decision.outcome == "unavailable":
        message = "Tollgate cannot decide on the request; check `tollgate status`"
        decision.cause = UnavailableError(decision.reason or "unavailable", message)
    elif decision.outcome != "denied":
        raise ValueError
    return decision


def parse_check(response: httpx.Response, data: Any) -> CheckResult:
    verdict = data["verdict"]
    if verdict != "denied" and (verdict, response.status_code) != ("allowed", 200):
        raise ValueError
    headers = {k: v for k, v in response.headers.items() if k.startswith(RATE_LIMIT_HEADERS)}
    reply = Response(429 if verdict == "denied" else 200, headers)
    rows = tuple(map(parse_status, data["statuses"]))
    return CheckResult(verdict, reply, rows, retry_after_seconds=data.get("retry_after_seconds"))


def parse_reservation(response: httpx.Response, data: Any) -> Reservation:
    result = parse_check(response, data["decision"])
    return Reservation(**vars(result), _id=expect(str, data["reservation"]) if result else None)


def parse_status(row: Any) -> LimitStatus:
    limit = widen(row.get("limit") or {})
    return LimitStatus(
        name=limit.get("name"),
        allowed=row["verdict"] == "allowed",
        limit=limit.get("limit"),
        remaining=expect(int, widen(row)["remaining"]),
        reset_after_seconds=row.get("reset_after_seconds"),
    )


def widen(data: dict[str, Any]) -> dict[str, Any]:
    """Replaces each number that stops at 32 bits with its `_64` form."""
    return data | {name[:-3]: n for name, n in data.items() if n and name.endswith("_64")}


def expect[T](kind: type[T], value: object) -> T:
    if not isinstance(value, kind):
        raise TypeError
    return value
