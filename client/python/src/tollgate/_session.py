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
from concurrent.futures import Future
from typing import Any

from ._endpoints import Call, Endpoints
from ._errors import Reporter, RequestError, TollgateError, UnavailableError
from ._io import run

# Holds last for 25 seconds, so they survive several failed renewals.
RENEW_SECONDS = 5.0
RETRY_SECONDS = 0.5
FLUSH_SECONDS = 5.0
# Independent of the user's timeout, which may be too short to succeed or too long to renew in time.
CALL_SECONDS = 2.0
# Tollgate's bound on the holds or sequences of one call.
BATCH_MAX = 64
# Bounds the memory that an outage takes.
QUEUE_MAX = 10_000


def is_final(error: TollgateError) -> bool:
    """A token that is rejected now may work again, so its reports stay queued."""
    return isinstance(error, RequestError) and error.status not in (401, 403)


class Session:
    """The work that outlives a call. The thread runs only while there is some."""

    def __init__(self, nodes: Endpoints, report: Reporter) -> None:
        self.holds: set[str] = set()
        self.reservations: set[str] = set()
        # One for each request in a queue. Whoever removes it decides whether the request runs.
        self.waiting: dict[int, Future[None]] = {}
        self._nodes = nodes
        self._report = report
        self._id = secrets.token_hex(16)
        self._changed = threading.Condition()
        self._sequence = 0
        # In ascending order, so the first is the oldest.
        self._open: dict[int, None] = {}
        # Only the first call can be in flight.
        self._queue: deque[Call] = deque()
        self._is_running = False

    def begin(self) -> dict[str, Any]:
        """Returns the `attempt` of a new call."""
        with self._changed:
            self._sequence += 1
            self._open[self._sequence] = None
            oldest = next(iter(self._open))
            return {"session": self._id, "sequence": self._sequence, "oldest": oldest}

    def end(self, sequence: int, *, abandon: bool) -> None:
        """Ends a call. One to abandon stays open until Tollgate has undone it."""
        with self._changed:
            batch = self._queue[-1].body.get("sequences") if len(self._queue) > 1 else None
            if not abandon:
                del self._open[sequence]
                return
            if batch and len(batch) < BATCH_MAX:
                batch.append(sequence)
                return
        body = {"session": self._id, "sequences": [sequence]}
        if not self.enqueue(Call("/v1/authorize/abandon", body, secrets=[self._id])):
            self.end(sequence, abandon=False)

    def keep(self, running: set[str], id: str) -> None:
        """Adds to `holds` or `reservations`, which are renewed until they leave that set."""
        with self._changed:
            running.add(id)
            self._start()

    def enqueue(self, call: Call) -> bool:
        """Repeats a call until Tollgate takes it. Returns False if the queue is full."""
        with self._changed:
            # Calls that expire change no bill, so they leave room for those that do.
            if len(self._queue) < (QUEUE_MAX // 10 if call.expires else QUEUE_MAX):
                self._queue.append(call)
                self._start()
                self._changed.notify_all()
                return True
        message = "too many reports wait for Tollgate, so the end of a request was dropped"
        self._report(TollgateError("queue_full", message))
        return False

    def close(self, seconds: float) -> None:
        for key in self.waiting.copy():
            if stop := self.waiting.pop(key, None):
                stop.set_result(None)
        with self._changed:
            self._changed.wait_for(lambda: not self._queue, seconds)
        self._nodes.blocking_io.close()
        if queued := len(self._queue):
            # The exit must not wait a second time.
            atexit.unregister(self._close_at_exit)
            message = f"{queued} reports have not reached Tollgate, so charges may be wrong"
            self._report(TollgateError("unreported", message))

    def _close_at_exit(self, pid: int) -> None:
        # A forked child inherits this handler, but not the thread.
        if pid == os.getpid():
            self.close(FLUSH_SECONDS)

    def _start(self) -> None:
        if not self._is_running:
            threading.Thread(target=self._run, name="tollgate", daemon=True).start()
            self._is_running = True
            atexit.register(self._close_at_exit, os.getpid())

    def _run(self) -> None:
        renew_at = time.monotonic() + RENEW_SECONDS
        while True:
            with self._changed:
                self._changed.notify_all()
                self._changed.wait_for(lambda: self._queue, renew_at - time.monotonic())
                if not (self._queue or self.holds or self.reservations):
                    self._is_running = False
                    atexit.unregister(self._close_at_exit)
                    return
            if time.monotonic() >= renew_at:
                renew_at = time.monotonic() + RENEW_SECONDS
                self._renew(renew_at)
            if self._queue:
                self._deliver_first()

    def _renew(self, next_round: float) -> None:
        holds = list(self.holds.copy())
        calls = [Call("/v1/extend", {"reservation": id}) for id in self.reservations.copy()]
        for start in range(0, len(holds), BATCH_MAX):
            calls.append(Call("/v1/authorize/renew", {"holds": holds[start : start + BATCH_MAX]}))
        # If failures cut rounds short, the same holds must not be last every time.
        random.shuffle(calls)
        for call in calls:
            try:
                self._lose(self.holds, self._send(call).get("lost"))
            except TollgateError as error:
                if error.code == "unknown_reservation":
                    self._lose(self.reservations, [call.body.get("reservation")])
                    continue
                self._report(error)
                if time.monotonic() > next_round:
                    return

    def _lose(self, running: set[str], ids: object) -> None:
        # Work that ended during the renewal has lost nothing.
        if isinstance(ids, list) and (lost := running.intersection(map(str, ids))):
            running -= lost
            message = "a hold expired or was released while its work ran; others can take its place"
            self._report(TollgateError("hold_lost", message))

    def _deliver_first(self) -> None:
        call = self._queue[0]
        try:
            if call.expires is None or time.monotonic() < call.expires:
                self._send(call)
        except TollgateError as error:
            self._report(error)
            if not is_final(error):
                with self._changed:
                    self._queue.rotate(-1)
                time.sleep(RETRY_SECONDS * random.uniform(0.5, 1))
                return
        with self._changed:
            for sequence in self._queue.popleft().body.get("sequences", ()):
                del self._open[sequence]

    def _send(self, call: Call) -> Any:
        try:
            return run(self._nodes.call(self._nodes.blocking_io, call, CALL_SECONDS))
        except TollgateError:
            raise
        except Exception as error:  # noqa: BLE001 - every hold depends on this thread
            name = type(error).__name__
        raise UnavailableError("transport", f"the transport raised {name}")
