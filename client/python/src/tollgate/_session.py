"""One process's open calls and holds, and the thread that renews and ends them.

The async client uses a thread too, so that a handler which blocks the event loop keeps its slot.
"""

from __future__ import annotations

import atexit
import os
import random
import secrets
import threading
import time
from collections import deque
from collections.abc import Callable
from typing import Any

from ._endpoints import Call
from ._errors import Reporter, RequestError, TollgateError, UnavailableError

# Holds last for 25 seconds, so they survive several failed renewals.
RENEW_SECONDS = 5.0
RETRY_SECONDS = 0.5
FLUSH_SECONDS = 5.0
# Tollgate's bound on the holds or sequences of one call.
BATCH_MAX = 64
# Bounds the memory that an outage takes.
QUEUE_MAX = 10_000


def is_final(error: TollgateError) -> bool:
    """A token that is rejected now may work again, so its reports stay queued."""
    return isinstance(error, RequestError) and error.status not in (401, 403)


class Session:
    """The work that outlives a call. The thread runs only while there is some."""

    def __init__(self, send: Callable[[Call], dict[str, Any]], report: Reporter) -> None:
        self.holds: set[str] = set()
        self.reservations: set[str] = set()
        self._send = send
        self._report = report
        self._id = secrets.token_hex(16)
        self._changed = threading.Condition()
        self._sequence = 0
        # In ascending order, so the first is the oldest.
        self._open: dict[int, None] = {}
        self._abandoned: list[int] = []
        self._reports: deque[Call] = deque()
        self._is_running = False

    def begin(self) -> dict[str, Any]:
        """Returns the `attempt` of a new call."""
        with self._changed:
            self._sequence += 1
            self._open[self._sequence] = None
            oldest = next(iter(self._open))
            return {"session": self._id, "sequence": self._sequence, "oldest": oldest}

    def end(self, sequence: int, *, abandon: bool) -> None:
        if not (abandon and self._enqueue(lambda: self._abandoned.append(sequence))):
            with self._changed:
                del self._open[sequence]

    def keep(self, running: set[str], id: str) -> None:
        """Adds to `holds` or `reservations`, which are renewed until they leave that set."""
        with self._changed:
            running.add(id)
            self._start()

    def repeat(self, call: Call) -> None:
        self._enqueue(lambda: self._reports.append(call))

    def flush(self, seconds: float = FLUSH_SECONDS) -> None:
        with self._changed:
            self._changed.wait_for(lambda: not self._queued(), seconds)
            queued = self._queued()
        # The exit must not wait a second time.
        atexit.unregister(self._flush_at_exit)
        if queued:
            message = f"{queued} ended requests are still unreported, and may be charged wrongly"
            self._report(TollgateError("unreported", message))

    def _flush_at_exit(self, pid: int) -> None:
        # A forked child inherits this handler, but not the thread.
        if pid == os.getpid():
            self.flush()

    def _queued(self) -> int:
        return len(self._abandoned) + len(self._reports)

    def _enqueue(self, append: Callable[[], None]) -> bool:
        with self._changed:
            if self._queued() < QUEUE_MAX:
                append()
                self._start()
                self._changed.notify_all()
                return True
        message = f"{QUEUE_MAX} reports wait for Tollgate, so the end of a request was dropped"
        self._report(TollgateError("queue_full", message))
        return False

    def _start(self) -> None:
        if not self._is_running:
            threading.Thread(target=self._run, name="tollgate", daemon=True).start()
            self._is_running = True
            atexit.register(self._flush_at_exit, os.getpid())

    def _run(self) -> None:
        renew_at = time.monotonic() + RENEW_SECONDS
        while True:
            with self._changed:
                self._changed.notify_all()
                self._changed.wait_for(self._queued, renew_at - time.monotonic())
                if not (self._queued() or self.holds or self.reservations):
                    self._is_running = False
                    atexit.unregister(self._flush_at_exit)
                    return
            if time.monotonic() >= renew_at:
                renew_at = time.monotonic() + RENEW_SECONDS
                self._renew(renew_at)
            progress = [self._abandon_batch(), self._repeat_report()]
            if self._queued() and not any(progress):
                time.sleep(RETRY_SECONDS * random.uniform(0.5, 1))

    def _renew(self, next_round: float) -> None:
        holds = list(self.holds.copy())
        bodies: list[dict[str, Any]] = [{"reservation": id} for id in self.reservations.copy()]
        bodies += [{"holds": holds[i : i + BATCH_MAX]} for i in range(0, len(holds), BATCH_MAX)]
        # If failures cut rounds short, the same holds must not be last every time.
        random.shuffle(bodies)
        for body in bodies:
            path = "/v1/authorize/renew" if "holds" in body else "/v1/extend"
            result = self._try(Call(path, body))
            if not isinstance(result, TollgateError):
                if isinstance(lost := result.get("lost"), list):
                    for id in lost:
                        self._lose(self.holds, str(id))
            elif result.code == "unknown_reservation" and "reservation" in body:
                self._lose(self.reservations, body["reservation"])
            else:
                self._report(result)
                if time.monotonic() > next_round:
                    return

    def _lose(self, running: set[str], id: str) -> None:
        # Work that ended during the renewal has lost nothing.
        if id in running:
            running.discard(id)
            message = "a hold expired or was released while its work ran; others can take its place"
            self._report(TollgateError("hold_lost", message))

    def _abandon_batch(self) -> bool:
        batch = self._abandoned[:BATCH_MAX]
        if not batch:
            return False
        body = {"session": self._id, "sequences": batch}
        is_done = self._deliver(Call("/v1/authorize/abandon", body, secrets=[self._id]))
        if is_done:
            with self._changed:
                del self._abandoned[: len(batch)]
                for sequence in batch:
                    del self._open[sequence]
        return is_done

    def _repeat_report(self) -> bool:
        if not self._reports:
            return False
        is_done = self._deliver(self._reports[0])
        if is_done:
            self._reports.popleft()
        else:
            self._reports.rotate(-1)
        return is_done

    def _deliver(self, call: Call) -> bool:
        result = self._try(call)
        if isinstance(result, TollgateError):
            self._report(result)
            return is_final(result)
        return True

    def _try(self, call: Call) -> dict[str, Any] | TollgateError:
        try:
            return self._send(call)
        except TollgateError as error:
            return error
        except Exception as error:  # noqa: BLE001 - a user's transport must not end the thread
            return UnavailableError("transport", f"the transport raised {type(error).__name__}")
