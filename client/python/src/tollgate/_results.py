"""The values that decisions return."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Callable, Generator, Mapping, Sequence
from concurrent.futures import Future
from dataclasses import dataclass, field
from typing import Any, Literal, TypedDict, Unpack

from ._errors import TollgateError

End = Literal["complete", "failed", "cancelled", "not_started"]


@dataclass(frozen=True)
class Identity:
    """The verified sender of a request. A field that the credential lacks is None or empty."""

    provider: str | None = None
    user: str | None = None
    email: str | None = None
    client: str | None = None
    key_id: str | None = None
    tier: str | None = None
    roles: Sequence[str] = ()
    scopes: Sequence[str] = ()
    anonymous: bool = False
    claims: Mapping[str, Any] = field(default_factory=dict, repr=False)


@dataclass(frozen=True)
class LimitStatus:
    """One limit after a decision. `name` and `limit` are None if the quota is unlimited."""

    name: str | None
    allowed: bool
    limit: int | None
    remaining: int
    reset_after_seconds: float | None


@dataclass(frozen=True)
class Response:
    """The response to send. If the request is allowed, add only its headers to your own."""

    status: int = 200
    headers: Mapping[str, str] = field(default_factory=dict, repr=False)
    body: str = ""


# Nobody reads this response. 499 is nginx's status for the access log.
CLIENT_LEFT = Response(499)
UNAVAILABLE = Response(
    503,
    {"content-type": "application/json", "retry-after": "1"},
    '{"error":"unavailable","message":"Try again later."}',
)


@dataclass
class Result:
    """One of three outcomes. It is true only if the work may proceed."""

    outcome: Literal["allowed", "denied", "unavailable"]
    response: Response = field(default_factory=Response)
    statuses: tuple[LimitStatus, ...] = ()
    cause: TollgateError | None = None
    """Why the outcome is `unavailable`."""

    def __bool__(self) -> bool:
        return self.outcome == "allowed"

    @property
    def remaining(self) -> int | None:
        """The hits that the tightest limit has left, or None if no limit counted."""
        return min((s.remaining for s in self.statuses if s.limit is not None), default=None)


@dataclass
class CheckResult(Result):
    """The result of a check. It is true if the check was allowed, or failed open."""

    retry_after_seconds: float | None = None
    """When a denied check would be allowed. None if waiting does not help."""
    failed_open: bool = False

    def __bool__(self) -> bool:
        return self.outcome == "allowed" or self.failed_open


@dataclass
class Reservation(CheckResult):
    """Hits that are held until the end of a `with` block, if the reservation is true."""

    cost: int | None = None
    """Set this to the real cost. It is charged even if an exception follows."""
    _id: str | None = field(default=None, repr=False)


@dataclass(frozen=True, repr=False)
class Hold:
    """The slots and estimates of a running request. Without an ID, it can only be refunded."""

    id: str
    ticket: str
    reads: tuple[str, ...]


class Usage(TypedDict, total=False):
    """Tokens, or other units. The cache's are parts of `input`, and `reasoning` of `output`."""

    input: int | None
    output: int | None
    cache_read: int | None
    cache_write: int | None
    reasoning: int | None
    model: str | None


@dataclass(repr=False)
class Work:
    """What a handler reports and keeps. All decisions on one request share it."""

    usage: dict[str, object] = field(default_factory=dict)
    values: dict[str, str] = field(default_factory=dict)
    futures: list[asyncio.Future[Any] | Future[Any]] = field(default_factory=list)
    # None where no middleware closes them.
    streams: list[Any] | None = field(default_factory=list)
    # Set by the settlement.
    on_late: Callable[[TollgateError], None] | None = None

    def running(self) -> asyncio.Future[Any] | Future[Any] | None:
        return next((future for future in self.futures if not future.done()), None)

    def report_if_late(self) -> None:
        if self.on_late:
            message = (
                "the request is settled, so its later usage is not charged; pass the task or "
                "generator to `decision.keep` before the handler returns"
            )
            self.on_late(TollgateError("late_report", message))


@dataclass
class Decision(Result):
    """The verdict on a request. It is true if the request is allowed; otherwise send `response`."""

    identity: Identity = field(default_factory=Identity)
    reason: str | None = None
    """Why the request is not allowed. For logs, not for clients."""
    route: str | None = None
    decision_id: str | None = None
    _hold: Hold | None = field(default=None, repr=False)
    _delay_seconds: float = field(default=0.0, repr=False)
    _status: int | None = field(default=None, repr=False)
    _counted: str = field(default="", repr=False)
    _work: Work = field(default_factory=Work, repr=False)

    def keep[T](self, work: T) -> T:
        """Holds the slots and accepts usage until a task or future is done. Returns `work`.

        The middleware also takes a response's generator, and closes it if the client leaves.
        """
        self._work.report_if_late()
        if isinstance(work, (asyncio.Future, Future)):
            self._work.futures.append(work)
        elif isinstance(work, (Generator, AsyncGenerator)) and self._work.streams is not None:
            self._work.streams.append(work)
        else:
            raise TypeError("keep takes a task or a future, and under `Protect` also a generator")
        return work

    def report_usage(self, **usage: Unpack[Usage]) -> None:
        """Sets the request's usage so far. Each number replaces its earlier value."""
        if unknown := usage.keys() - Usage.__optional_keys__:
            raise TypeError(f"unexpected keyword argument {min(unknown)!r}")
        self._work.report_if_late()
        self._work.usage |= {k: v for k, v in usage.items() if v is not None}

    def report_values(self, values: Mapping[str, object]) -> None:
        """Sets parts of the response that costs read, such as `body:/pages`."""
        self._work.report_if_late()
        for name, value in values.items():
            self._work.values[name] = str(value).lower() if isinstance(value, bool) else str(value)

    def report_response(self, status: int, headers: Mapping[str, str] | None = None) -> None:
        """Sets the response's status and headers. The middleware does this for you.

        Call it once there is output: from then on, an exception costs at least the estimate.
        """
        self._status = status
        for name, value in (headers or {}).items():
            self._work.values.setdefault(f"header:{name.lower()}", value)
