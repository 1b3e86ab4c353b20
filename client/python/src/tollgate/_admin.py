"""The calls of a billing backend. Each is written once, and its retries count once."""

from __future__ import annotations

import functools
import os
import secrets
import ssl
from collections.abc import Callable, Coroutine, Mapping, Sequence
from typing import (
    TYPE_CHECKING,
    Any,
    Concatenate,
    Literal,
    ParamSpec,
    TypedDict,
    TypeVar,
)
from urllib.parse import quote, urlencode

import httpx

from ._drivers import AsyncDriver, Driver, tls_context
from ._endpoints import Call, Endpoints, Steps, parse_object
from ._errors import log
from ._records import ApiKey, ClientRecord, Credits, IssuedKey, Usage, UsageTotal
from ._wire import expect, full_number

if TYPE_CHECKING:
    from _typeshed import DataclassInstance
    from typing_extensions import Self, Unpack

P = ParamSpec("P")
T = TypeVar("T")
R = TypeVar("R", bound="DataclassInstance")

# A page of usage has up to 20,000 rows.
RESPONSE_BYTES_MAX = 32 << 20


class ClientChange(TypedDict, total=False):
    tier: str | None
    status: Literal["active", "suspended"]
    billing_day: int | None
    limits: dict[str, str | None]
    labels: dict[str, str | None]
    providers: list[str]


class KeyOptions(TypedDict, total=False):
    name: str
    user: str
    tier: str
    roles: list[str]
    scopes: list[str]
    limits: dict[str, str]
    expires_seconds: int
    idempotency_key: str


class Operations:
    """The admin API, as steps that either driver can run."""

    def __init__(self, urls: str | Sequence[str] | None, token: str | None, timeout: float) -> None:
        urls = "http://127.0.0.1:6070" if urls is None else urls
        token = os.environ.get("TOLLGATE_ADMIN_TOKEN") if token is None else token
        self.endpoints = Endpoints(urls, token, timeout)

    def upsert_client(self, name: str, **change: Unpack[ClientChange]) -> Steps[ClientRecord]:
        """Creates or changes a client. Omitted fields stay, and None removes a value."""
        call = Call(f"/v1/clients/{segment(name)}", dict(change), "PUT")
        return self._call(call, lambda data: record(ClientRecord, warn(data["after"])))

    def create_key(self, client: str, **options: Unpack[KeyOptions]) -> Steps[IssuedKey]:
        """Creates an API key. A call with the same `idempotency_key` returns the same one."""
        return self._issue("/v1/keys", {"client": client, **options})

    def rotate_key(
        self, id: str, *, overlap_seconds: int | None = None, idempotency_key: str | None = None
    ) -> Steps[IssuedKey]:
        """Gives a key a new secret. The old one works for `overlap_seconds`, by default a day."""
        body = {"overlap_seconds": overlap_seconds, "idempotency_key": idempotency_key}
        return self._issue(f"/v1/keys/{segment(id)}/rotate", body, id)

    def revoke_key(self, id: str) -> Steps[ApiKey]:
        """Rejects a key permanently."""
        call = Call(f"/v1/keys/{segment(id)}", {"status": "revoked"}, "PATCH", if_secret(id))
        return self._call(call, lambda data: record(ApiKey, data["after"]))

    def list_keys(self, client: str | None = None) -> Steps[list[ApiKey]]:
        """Returns the keys of one client, or of all."""
        return self._list("/v1/keys", {"client": client}, "keys", lambda row: record(ApiKey, row))

    def add_credits(
        self, client: str, limit: str, amount: int, *, id: str | None = None
    ) -> Steps[Credits]:
        """Adds credits once for each `id`. Pass the payment's ID, so that you can repeat it."""
        id = id or secrets.token_hex(16)
        call = Call("/v1/credits", {"client": client, "limit": limit, "amount": amount, "id": id})
        return self._call(call, lambda data: record(Credits, warn(data)))

    def usage(self, client: str) -> Steps[list[Usage]]:
        """Returns a client's used and remaining quotas."""
        return self._list("/v1/usage", {"client": client}, "limits", parse_usage)

    def usage_history(
        self, client: str | None = None, *, period: str | None = None
    ) -> Steps[list[UsageTotal]]:
        """Returns metered totals, of the windows that start in a period such as `2026-11`."""
        query = {"client": client, "period": period}
        return self._list("/v1/usage/history", query, "totals", lambda row: record(UsageTotal, row))

    def _issue(self, path: str, fields: Mapping[str, object], id: str = "") -> Steps[IssuedKey]:
        body = without_none(fields)
        body["idempotency_key"] = body.get("idempotency_key") or secrets.token_hex(16)
        call = Call(path, body, secrets=[body["idempotency_key"], *if_secret(id)])
        return self._call(call, parse_issued)

    def _list(
        self, path: str, query: dict[str, str | None], field: str, parse: Callable[[Any], T]
    ) -> Steps[list[T]]:
        if query["client"] == "":
            raise ValueError("the client's name is empty")
        rows: list[T] = []
        while True:
            call = Call(f"{path}?{urlencode(without_none(query))}", None, "GET")
            page, query["after"] = yield from self._call(
                call, lambda data: ([parse(row) for row in warn(data)[field]], data.get("next"))
            )
            rows += page
            if not query["after"]:
                return rows

    def _call(self, call: Call, parse: Callable[[Any], T]) -> Steps[T]:
        call.bytes_max = RESPONSE_BYTES_MAX
        return self.endpoints.call(
            call, lambda response, data: parse(parse_object(response, data)), self.endpoints.timeout
        )


def blocking(
    operation: Callable[Concatenate[Operations, P], Steps[T]],
) -> Callable[Concatenate[Admin, P], T]:
    @functools.wraps(operation)
    def method(self: Admin, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return self._driver.run(operation(self._operations, *args, **kwargs))

    return method


def awaitable(
    operation: Callable[Concatenate[Operations, P], Steps[T]],
) -> Callable[Concatenate[AsyncAdmin, P], Coroutine[Any, Any, T]]:
    @functools.wraps(operation)
    async def method(self: AsyncAdmin, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return await self._driver.run(operation(self._operations, *args, **kwargs))

    return method


class Admin:
    """Manages customers on the admin listener, by default http://127.0.0.1:6070.

    The token needs the role `billing`, and defaults to `TOLLGATE_ADMIN_TOKEN`. The other arguments
    are those of `Client`. A failed call raises `RequestError` or `UnavailableError`.
    """

    def __init__(
        self,
        endpoints: str | Sequence[str] | None = None,
        *,
        token: str | None = None,
        timeout: float = 10.0,
        ssl_context: ssl.SSLContext | None = None,
        transport: httpx.BaseTransport | None = None,
    ) -> None:
        self._operations = Operations(endpoints, token, timeout)
        self._driver = Driver(tls_context(self._operations.endpoints, ssl_context), transport)

    upsert_client = blocking(Operations.upsert_client)
    create_key = blocking(Operations.create_key)
    rotate_key = blocking(Operations.rotate_key)
    revoke_key = blocking(Operations.revoke_key)
    list_keys = blocking(Operations.list_keys)
    add_credits = blocking(Operations.add_credits)
    usage = blocking(Operations.usage)
    usage_history = blocking(Operations.usage_history)

    def close(self) -> None:
        """Closes idle connections."""
        self._driver.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()


class AsyncAdmin:
    """`Admin` for asyncio, with the same arguments."""

    def __init__(
        self,
        endpoints: str | Sequence[str] | None = None,
        *,
        token: str | None = None,
        timeout: float = 10.0,
        ssl_context: ssl.SSLContext | None = None,
        transport: httpx.AsyncBaseTransport | None = None,
    ) -> None:
        self._operations = Operations(endpoints, token, timeout)
        self._driver = AsyncDriver(tls_context(self._operations.endpoints, ssl_context), transport)

    upsert_client = awaitable(Operations.upsert_client)
    create_key = awaitable(Operations.create_key)
    rotate_key = awaitable(Operations.rotate_key)
    revoke_key = awaitable(Operations.revoke_key)
    list_keys = awaitable(Operations.list_keys)
    add_credits = awaitable(Operations.add_credits)
    usage = awaitable(Operations.usage)
    usage_history = awaitable(Operations.usage_history)

    async def aclose(self) -> None:
        """Closes idle connections."""
        await self._driver.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exception: object) -> None:
        await self.aclose()


def segment(name: str) -> str:
    # httpx would resolve the names `.` and `..` as parts of the path.
    return quote(name, safe="").replace(".", "%2E")


def if_secret(id: str) -> list[str]:
    """Tollgate's error quotes an unknown ID, which may be a whole key by mistake."""
    return [id] if "_" in id else []


def without_none(fields: Mapping[str, object]) -> dict[str, Any]:
    return {name: value for name, value in fields.items() if value is not None}


def warn(data: Any) -> Any:
    """A misspelt tier is only a warning, and few callers read the result of a successful call."""
    for warning in data.get("warnings", ()):
        log.warning("Tollgate warns: %s", warning)
    return data


def record(kind: type[R], data: Any) -> R:
    return kind(**{name: data[name] for name in kind.__dataclass_fields__ if name in data})


def parse_issued(data: Any) -> IssuedKey:
    return record(IssuedKey, {**warn(data["issued"]), "key": expect(str, data["key"])})


def parse_usage(row: Any) -> Usage:
    quota = None if row.get("unlimited") else full_number(row, "number")
    remaining = None if row.get("unlimited") else full_number(row, "remaining")
    return record(Usage, {**row, "used": row["hits"], "quota": quota, "remaining": remaining})
