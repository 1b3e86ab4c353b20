"""Errors, and the reporting of those that no caller receives. A denial is never an error."""

from __future__ import annotations

import logging
import time
from collections.abc import Callable

log = logging.getLogger("tollgate")

# An outage fails every request, and must not flood the log.
LOG_INTERVAL_SECONDS = 10.0


class TollgateError(Exception):
    """A failed call. `code` is for programs, and `status` is the HTTP status, if there was one."""

    def __init__(self, code: str, message: str, status: int | None = None) -> None:
        super().__init__(code, message, status)
        self.code = code
        self.message = message
        self.status = status

    def __str__(self) -> str:
        return f"{self.code}: {self.message}"


class RequestError(TollgateError):
    """Tollgate rejected the call itself, as for a bad token or an unknown limit."""


class UnavailableError(TollgateError):
    """No endpoint gave a usable response before the deadline."""


class Reporter:
    """Passes errors to `on_error`, or else to the log."""

    def __init__(self, on_error: Callable[[TollgateError], object] | None) -> None:
        self._on_error = on_error or self._log
        self._quiet_until: dict[str, float] = {}

    def __call__(self, error: TollgateError) -> None:
        try:
            self._on_error(error)
        except Exception:
            log.exception("Tollgate's on_error callback failed")

    def _log(self, error: TollgateError) -> None:
        now = time.monotonic()
        if now >= self._quiet_until.get(error.code, now):
            self._quiet_until[error.code] = now + LOG_INTERVAL_SECONDS
            log.warning("A call to Tollgate failed: %s", error)
