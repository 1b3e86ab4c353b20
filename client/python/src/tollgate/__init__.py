"""Authenticates and limits requests with Tollgate.

`Client` and `AsyncClient` decide, and `tollgate.admin` manages customers. The middleware is in
`tollgate.fastapi` and `tollgate.starlette`.
"""

from ._client import AsyncClient, Client
from ._errors import RequestError, TollgateError, UnavailableError
from ._results import CheckResult, Decision, Identity, Reservation, Response
from ._wire import Limit

__all__ = [
    "AsyncClient",
    "CheckResult",
    "Client",
    "Decision",
    "Identity",
    "Limit",
    "RequestError",
    "Reservation",
    "Response",
    "TollgateError",
    "UnavailableError",
]
