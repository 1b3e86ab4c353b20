"""Retries and failover within one deadline, without I/O.

An operation is a generator that yields requests and pauses. The drivers of `_drivers` perform
them, so the blocking and async clients share every rule.
"""

from __future__ import annotations

import functools
import itertools
import json
import math
import random
import re
import time
from collections.abc import Callable, Generator, Iterable, Sequence
from dataclasses import dataclass
from typing import Any, TypeVar

import httpx

from ._errors import RequestError, TollgateError, UnavailableError

T = TypeVar("T")

MALFORMED = (ValueError, TypeError, LookupError, AttributeError, RecursionError)
# Shorter header values are no credentials, and removing them would garble messages.
SECRET_LENGTH_MIN = 8

encode = json.JSONEncoder(ensure_ascii=False, separators=(",", ":")).encode


@dataclass(repr=False)
class Send:
    """One attempt. The driver answers with a `Reply` or a `Failure`."""

    request: httpx.Request
    seconds: float
    bytes_max: int


@dataclass(repr=False)
class Reply:
    response: httpx.Response
    body: bytearray


@dataclass
class Failure:
    """An attempt without a response. It omits httpx's exception, which refers to the request."""

    code: str
    message: str
    was_sent: bool = True


Steps = Generator["Send | float", Any, T]


@dataclass(repr=False)
class Call:
    """A request, and what its attempts may have done."""

    path: str
    body: dict[str, Any] | None
    method: str = "POST"
    secrets: Iterable[str] = ()
    bytes_max: int = 1 << 20
    # The attempts that may have been charged, although no verdict says so.
    in_doubt: int = 0


def parse_object(response: httpx.Response, data: Any) -> dict[str, Any]:
    if response.status_code != 200 or not isinstance(data, dict):
        raise ValueError
    return data


class Endpoints:
    """The nodes of one cluster. Calls stay with the node that last worked."""

    def __init__(self, urls: str | Sequence[str], token: str | None, timeout: float) -> None:
        urls = urls.split(",") if isinstance(urls, str) else urls
        self.urls = [url.strip().rstrip("/") for url in urls if url.strip()]
        if not self.urls or not all(re.fullmatch(r"https?://[^\s@?#]+", u) for u in self.urls):
            raise ValueError(
                "Tollgate's endpoints must be URLs such as http://127.0.0.1:8080, "
                "without credentials or a query"
            )
        if not 0 < timeout < math.inf:
            raise ValueError(f"the timeout must be a positive number of seconds, not {timeout}")
        self.timeout = timeout
        # Parsing a URL costs a tenth of a call.
        self._parse_url = functools.lru_cache(maxsize=64)(httpx.URL)
        self.has_tls = "https" in {self._parse_url(url).scheme for url in self.urls}
        self._token = (token or "").strip()
        if not re.fullmatch(r"[!-~]*", self._token):
            raise ValueError("Tollgate's token must be printable ASCII without spaces")
        self._headers = httpx.Headers({"content-type": "application/json"})
        if self._token:
            self._headers["authorization"] = f"Bearer {self._token}"
        self._current = 0

    def call(
        self, call: Call, parse: Callable[[httpx.Response, Any], T], timeout: float
    ) -> Steps[T]:
        """Returns the first response that `parse` accepts, or raises a `TollgateError`."""
        deadline = time.monotonic() + timeout
        nodes = len(self.urls)
        # A frozen node must leave time for another, but a slow cluster needs one long attempt.
        share = timeout / 4 if nodes > 1 else timeout
        left = timeout
        index = self._current
        refusals = 0
        error = None
        for attempt in itertools.count(1):
            url = self.urls[index]
            request = self._request(call, url)
            # Counted first, because a cancellation ends this generator at the `yield`.
            call.in_doubt += 1
            reply = yield Send(request, min(share, left), call.bytes_max)
            if isinstance(reply, Failure):
                # If the deadline cuts a later round short, the earlier cause says more.
                if reply.code != "timeout" or attempt <= nodes:
                    error = UnavailableError(reply.code, f"{url} {reply.message}")
                if reply.code == "timeout":
                    share = timeout
            else:
                result = self._read(call, url, reply, parse)
                if not isinstance(result, UnavailableError):
                    call.in_doubt -= 1
                    self._current = index
                    if isinstance(result, TollgateError):
                        raise result
                    return result
                error = result
            if isinstance(reply, Failure) and not reply.was_sent:
                call.in_doubt -= 1
                refusals += 1
            else:
                refusals = 0
                if call.body and "attempt" in call.body:
                    call.body["attempt"]["is_retry"] = True
            if self._current == index:
                self._current = (index + 1) % nodes
            index = (index + 1) % nodes
            if refusals >= 2 * nodes:
                break
            if attempt % nodes == 0:
                pause = random.uniform(0.025, 0.05) * min(attempt // nodes, 5)
                yield max(0.0, min(pause, deadline - time.monotonic()))
            left = deadline - time.monotonic()
            if left <= 0:
                break
        assert error is not None
        raise error

    def _request(self, call: Call, url: str) -> httpx.Request:
        content = None if call.body is None else encode(call.body).encode(errors="replace")
        target = self._parse_url(url + call.path)
        return httpx.Request(call.method, target, headers=self._headers, content=content)

    def _read(
        self, call: Call, url: str, reply: Reply, parse: Callable[[httpx.Response, Any], T]
    ) -> T | TollgateError:
        """Returns errors instead of raising them, so that none is chained to the response."""
        status = reply.response.status_code
        try:
            data = json.loads(reply.body)
            if status == 200 or (status == 429 and "error" not in data):
                return parse(reply.response, data)
            if re.fullmatch(r"[a-z_]{1,64}", data["error"]):
                is_final = 400 <= status < 500 and status not in (408, 429)
                kind = RequestError if is_final else UnavailableError
                return kind(data["error"], self._redact(call, data["message"]), status)
        except UnavailableError as error:
            return error
        except MALFORMED:
            pass
        message = f"{url} sent HTTP {status} with an unexpected body; check the URL and any proxy"
        return UnavailableError("bad_response", message, status)

    def _redact(self, call: Call, message: str) -> str:
        for value in (self._token, *call.secrets):
            for secret in re.split(r"[\s,;=&?]", value):
                if len(secret) >= SECRET_LENGTH_MIN:
                    message = message.replace(secret, "[redacted]")
        return message.strip()
