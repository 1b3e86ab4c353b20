"""The values that the admin API returns. Times are in RFC 3339."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Literal


@dataclass(frozen=True)
class ClientRecord:
    """A customer's plan. `warnings` names mistakes, such as a tier that is not configured."""

    name: str
    tier: str | None
    status: Literal["active", "suspended"]
    billing_day: int | None
    limits: dict[str, str]
    labels: dict[str, str]
    providers: list[str]
    warnings: list[str] = field(default_factory=list)


@dataclass(frozen=True)
class ApiKey:
    """An API key without its secret."""

    id: str
    client: str
    name: str
    user: str | None
    tier: str | None
    status: Literal["active", "suspended", "revoked"]
    roles: list[str]
    scopes: list[str]
    limits: dict[str, str]
    created_at: str
    expires_at: str | None
    is_expired: bool
    warnings: list[str] = field(default_factory=list)


@dataclass(frozen=True)
class IssuedKey(ApiKey):
    """An API key with its new secret, `key`, which Tollgate does not show again."""

    key: str = field(kw_only=True, repr=False)


@dataclass(frozen=True)
class Credits:
    """A balance after a top-up. `repeated` means that the same ID was applied before."""

    balance: int
    repeated: bool
    warnings: list[str] = field(default_factory=list)


@dataclass(frozen=True)
class Usage:
    """A counter now. `of` has its other values; `quota` and `remaining` are None if unlimited."""

    limit: str
    of: str
    used: int
    held: int
    quota: int | None
    remaining: int | None
    reset_after_seconds: float


@dataclass(frozen=True)
class UsageTotal:
    """A metered counter's total in one window, which is final once it is `closed`."""

    client: str | None
    limit: str
    of: str
    start: str
    end: str | None
    used: int
    estimated: int
    closed: bool
    tier: str | None
    quota: int | None
    labels: dict[str, str]
