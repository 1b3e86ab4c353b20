"""The calls of a billing backend. Their retries count once.

Results are the admin API's JSON. The types name its main fields, and the OpenAPI document has all.
"""

from __future__ import annotations

import os
import re
import secrets
import ssl
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any, Literal, TypedDict, Unpack, cast
from urllib.parse import quote, unquote, urlencode

import httpx

from ._endpoints import Call, Endpoints
from ._errors import log
from ._io import blocking
from ._wire import keyed, parse_object, widen

# A page of usage has up to 20,000 rows.
_RESPONSE_BYTES_MAX = 32 << 20


class ClientFields(TypedDict, total=False):
    """A customer's plan."""

    tier: str | None
    status: Literal["active", "suspended"]
    billing_day: int | None
    limits: dict[str, str | None]
    labels: dict[str, str | None]
    providers: list[str]


class ClientRecord(ClientFields, total=False):
    """A client after a change. `warnings` names mistakes, such as an unknown tier."""

    warnings: list[str]


class KeyFields(TypedDict, total=False):
    """What an API key grants."""

    name: str
    user: str | None
    tier: str | None
    roles: list[str]
    scopes: list[str]
    limits: dict[str, str]


class KeyOptions(KeyFields, total=False):
    """The settings of a new API key."""

    expires_seconds: int
    idempotency_key: str


class ApiKey(KeyFields):
    """An API key without its secret. Times are in RFC 3339."""

    id: str
    status: Literal["active", "suspended", "revoked"]
    created_at: str
    expires_at: str | None


class Usage(TypedDict, total=False):
    """A counter now: `hits` of `number` are used. `of` has its other values."""

    limit: str
    of: str
    hits: int
    number: int
    remaining: int
    unlimited: bool
    reset_after_seconds: float


@dataclass(frozen=True)
class IssuedKey:
    """An API key's ID and its new secret, `key`, which Tollgate does not show again."""

    id: str
    key: str = field(repr=False)


class _BaseAdmin:
    def __init__(
        self,
        endpoints: str | Sequence[str] = "http://127.0.0.1:6070",
        *,
        token: str | None = None,
        timeout: float = 10.0,
        ssl_context: ssl.SSLContext | None = None,
    ) -> None:
        """Takes the admin listeners, and a token with the role `billing`.

        The token defaults to `TOLLGATE_ADMIN_TOKEN`. The other arguments are those of `Client`.
        """
        token = os.environ.get("TOLLGATE_ADMIN_TOKEN", "") if token is None else token
        self._nodes = Endpoints(endpoints, token, timeout, ssl_context)
        self._io = self._nodes.blocking_io if isinstance(self, Admin) else self._nodes.async_io

    async def _call(self, method: str, path: str, body: dict[str, Any], needs: str) -> Any:
        """Returns the response. One without the field `needs` is not Tollgate's."""

        def parse(response: httpx.Response, data: Any) -> Any:
            main = parse_object(response, data)[needs]
            # A misspelt tier is only a warning, and few callers read a successful result.
            for warning in (main if isinstance(main, dict) else data).get("warnings", ()):
                log.warning("Tollgate warns: %s", warning)
            return data

        # Tollgate's error quotes an unknown key ID, which may be a whole key by mistake.
        private = re.findall(r"/keys/([^/]*_[^/]*)", unquote(path))
        private.append(body.get("idempotency_key", ""))
        call = Call(path, body, parse, private, method, _RESPONSE_BYTES_MAX)
        return await self._nodes.call(self._io, call, self._nodes.timeout)

    async def _issue(self, path: str, **fields: object) -> IssuedKey:
        data = await self._call("POST", path, keyed(**fields), "issued")
        return IssuedKey(data["issued"]["id"], data["key"])

    async def _list(self, path: str, client: str, name: str) -> list[Any]:
        if not client:
            raise ValueError("the client's name is empty")
        query = {"client": client}
        rows: list[Any] = []
        while True:
            page = await self._call("GET", f"{path}?{urlencode(query)}", {}, name)
            rows += map(widen, page[name])
            if not page.get("next"):
                return rows
            query["after"] = page["next"]


class AsyncAdmin(_BaseAdmin):
    """Manages customers from asyncio. A failed call raises `RequestError` or `UnavailableError`."""

    async def upsert_client(self, name: str, **change: Unpack[ClientFields]) -> ClientRecord:
        """Creates or changes a client. Omitted fields stay, and None removes a value."""
        data = await self._call("PUT", f"/v1/clients/{_segment(name)}", dict(change), "after")
        return cast("ClientRecord", data["after"])

    async def create_key(self, client: str, **options: Unpack[KeyOptions]) -> IssuedKey:
        """Creates an API key. A call with the same `idempotency_key` returns the same one."""
        return await self._issue("/v1/keys", client=client, **options)

    async def rotate_key(self, id: str, *, overlap_seconds: int | None = None) -> IssuedKey:
        """Gives a key a new secret. The old one works for `overlap_seconds`, by default a day."""
        return await self._issue(f"/v1/keys/{_segment(id)}/rotate", overlap_seconds=overlap_seconds)

    async def revoke_key(self, id: str) -> None:
        """Rejects a key permanently."""
        await self._call("PATCH", f"/v1/keys/{_segment(id)}", {"status": "revoked"}, "after")

    async def list_keys(self, client: str) -> list[ApiKey]:
        """Returns a client's keys."""
        return await self._list("/v1/keys", client, "keys")

    async def add_credits(self, client: str, limit: str, amount: int, *, id: str = "") -> int:
        """Adds credits once for each `id`, such as a payment's, and returns the balance."""
        id = id or secrets.token_hex(16)
        body = {"client": client, "limit": limit, "amount": amount, "id": id}
        return int((await self._call("POST", "/v1/credits", body, "balance"))["balance"])

    async def usage(self, client: str) -> list[Usage]:
        """Returns a client's used and remaining quotas."""
        return await self._list("/v1/usage", client, "limits")

    async def aclose(self) -> None:
        """Closes idle connections."""
        await self._nodes.async_io.aclose()


class Admin(_BaseAdmin):
    """`AsyncAdmin` for blocking code."""

    upsert_client = blocking(AsyncAdmin.upsert_client)
    create_key = blocking(AsyncAdmin.create_key)
    rotate_key = blocking(AsyncAdmin.rotate_key)
    revoke_key = blocking(AsyncAdmin.revoke_key)
    list_keys = blocking(AsyncAdmin.list_keys)
    add_credits = blocking(AsyncAdmin.add_credits)
    usage = blocking(AsyncAdmin.usage)

    def close(self) -> None:
        """Closes idle connections."""
        self._nodes.blocking_io.close()


def _segment(name: str) -> str:
    # httpx would resolve the names `.` and `..` as parts of the path.
    return quote(name, safe="").replace(".", "%2E")
