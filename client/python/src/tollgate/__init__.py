"""Authenticates and limits requests with Tollgate.

`Client` and `AsyncClient` decide, and `Admin` and `AsyncAdmin` manage customers. The middleware is
in `tollgate.fastapi`, `tollgate.starlette` and `tollgate.asgi`.
"""

from ._admin import Admin, AsyncAdmin
from ._client import AsyncClient, Client
from ._decisions import Limit
from ._errors import RequestError, TollgateError, UnavailableError
from ._records import ApiKey, ClientRecord, Credits, IssuedKey, Usage, UsageTotal
from ._results import (
    CheckResult,
    Decision,
    Identity,
    LimitStatus,
    Outcome,
    Reservation,
    Response,
)

__all__ = [
    "Admin",
    "ApiKey",
    "AsyncAdmin",
    "AsyncClient",
    "CheckResult",
    "Client",
    "ClientRecord",
    "Credits",
    "Decision",
    "Identity",
    "IssuedKey",
    "Limit",
    "LimitStatus",
    "Outcome",
    "RequestError",
    "Reservation",
    "Response",
    "TollgateError",
    "UnavailableError",
    "Usage",
    "UsageTotal",
]
