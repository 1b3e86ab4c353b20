"""Retries and failover within one deadline."""

from __future__ import annotations

import functools
import itertools
import json
import math
import random
import re
import ssl
import time
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

import httpx

from ._errors import RequestError, UnavailableError
from ._io import IO_ERRORS, AsyncIo, BlockingIo
from ._wire import MALFORMED, parse_object

BODY_BYTES_MAX = 1 << 20
# Shorter header values are no credentials, and removing them would garble messages.
SECRET_LENGTH_MIN = 8

encode = json.JSONEncoder(ensure_ascii=False, separators=(",", ":")).encode


@dataclass(repr=False)
class Call:
    """A request, and what its attempts may have done."""

    path: str
    body: dict[str, Any]
    parse: Callable[[httpx.Response, Any], Any] = parse_object
    secrets: Iterable[str] = ()
    method: str = "POST"
    response_bytes_max: int = BODY_BYTES_MAX
    # When the background thread gives up, by the monotonic clock.
    expires: float | None = None
    # The attempts that may have been charged, although no verdict says so.
    in_doubt: int = 0


class Endpoints:
    """The nodes of one cluster. Calls stay with the node that last worked."""

    def __init__(
        self, urls: str | Sequence[str], token: str, timeout: float, tls: ssl.SSLContext | None
    ) -> None:
        urls = urls.split(",") if isinstance(urls, str) else urls
        self._urls = [url.strip().rstrip("/") for url in urls if url.strip()]
        if not self._urls or not all(re.fullmatch(r"https?://[^\s@?#]+", u) for u in self._urls):
            raise ValueError("endpoints must be http or https URLs without credentials or a query")
        if not 0 < timeout < math.inf:
            raise ValueError(f"the timeout must be a positive number of seconds, not {timeout}")
        self.timeout = timeout
        self._token = token.strip()
        if not re.fullmatch(r"[!-~]*", self._token):
            raise ValueError("Tollgate's token must be printable ASCII without spaces")
        self._headers = httpx.Headers({"content-type": "application/json"})
        if self._token:
            self._headers["authorization"] = f"Bearer {self._token}"
        # Equal for clients of the same Tollgate.
        self.key = (frozenset(self._urls), self._token)
        self._current = 0
        # Parsing a URL costs a tenth of a call.
        self._parse_url = functools.lru_cache(maxsize=64)(httpx.URL)
        # Loading the trusted roots is slow, and plain HTTP needs none.
        has_tls = "https" in {self._parse_url(url).scheme for url in self._urls}
        tls = tls or httpx.create_ssl_context(verify=has_tls)
        self.blocking_io = BlockingIo(tls)
        self.async_io = AsyncIo(tls)

    async def call(self, io: BlockingIo | AsyncIo, call: Call, timeout: float) -> Any:
        """Returns the first response that `call.parse` accepts, or raises a `TollgateError`."""
        deadline = time.monotonic() + timeout
        nodes = len(self._urls)
        # A frozen node must leave time for another, but a slow cluster needs one long attempt.
        share = timeout / 4 if nodes > 1 else timeout
        left = timeout
        index = self._current
        refusals = 0
        for attempt in itertools.count(1):
            try:
                result = await self._attempt(io, call, self._urls[index], min(share, left))
                self._current = index
                return result
            except UnavailableError as error:
                # If the deadline cuts a later round short, the earlier cause says more.
                if error.code != "timeout" or attempt <= nodes:
                    cause = error
                share = timeout if error.code == "timeout" else share
                refusals = refusals + 1 if error.code == "unreachable" else 0
            if not refusals and "attempt" in call.body:
                call.body["attempt"]["is_retry"] = True
            if self._current == index:
                self._current = (index + 1) % nodes
            index = (index + 1) % nodes
            if refusals >= 2 * nodes:
                break
            if attempt % nodes == 0:
                pause = random.uniform(0.025, 0.05) * min(attempt // nodes, 5)
                await io.sleep(max(0.0, min(pause, deadline - time.monotonic())))
            if (left := deadline - time.monotonic()) <= 0:
                break
        raise cause

    async def _attempt(self, io: BlockingIo | AsyncIo, call: Call, url: str, seconds: float) -> Any:
        content = b"" if call.method == "GET" else encode(call.body).encode(errors="replace")
        # Sending it could time out, which would let a huge value fail open.
        if len(content) > BODY_BYTES_MAX:
            message = f"the request has {len(content)} bytes, over 1 MiB; shorten its values"
            raise RequestError("too_large", message)
        target = self._parse_url(url + call.path)
        request = httpx.Request(call.method, target, headers=self._headers, content=content)
        request.headers["tollgate-timeout-ms"] = str(int(seconds * 1000))
        # Counted first, because the caller may be cancelled.
        call.in_doubt += 1
        try:
            response, body = await io.send(request, seconds, call.response_bytes_max)
        except httpx.ConnectError as error:
            call.in_doubt -= 1
            code, message = "unreachable", f"is unreachable ({error}); check that Tollgate runs"
        except (TimeoutError, httpx.TimeoutException) as error:
            call.in_doubt -= isinstance(error, httpx.ConnectTimeout)
            code, message = "timeout", f"did not respond within {seconds:.3g} s"
        except IO_ERRORS as error:
            # The text of a protocol error quotes the bytes on the wire.
            code, message = "connection_lost", f"broke the connection ({type(error).__name__})"
        else:
            with suppress(*MALFORMED):
                return self._read(call, response, json.loads(body))
            code = "bad_response"
            message = f"sent an unexpected HTTP {response.status_code}; check the URL and any proxy"
        # Raised here, so that it is not chained to an exception that holds the request's secrets.
        raise UnavailableError(code, f"{url} {message}")

    def _read(self, call: Call, response: httpx.Response, data: Any) -> Any:
        status = response.status_code
        if status == 200 or (status == 429 and "error" not in data):
            result = call.parse(response, data)
            call.in_doubt -= 1
            return result
        if not re.fullmatch(r"[a-z_]{1,64}", data["error"]):
            raise ValueError
        message = data["message"].strip()
        for secret in re.split(r"[\s,;=&?]", " ".join((self._token, *call.secrets))):
            if len(secret) >= SECRET_LENGTH_MIN:
                message = message.replace(secret, "[redacted]")
        if 400 <= status < 500 and status not in (408, 429):
            call.in_doubt -= 1
            raise RequestError(data["error"], message, status)
        raise UnavailableError(data["error"], message, status)
