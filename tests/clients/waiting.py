"""Waits for conditions and for parallel work, and says what went wrong."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor

# Far above what a start, an election or a request takes on a busy machine.
WAIT_SECONDS = 60
POLL_SECONDS = 0.05


class Failure(Exception):
    """Something that must hold does not."""


class NotYet(Failure):
    """A failure that `eventually` retries."""


def eventually[R](probe: Callable[[], R], seconds: float = WAIT_SECONDS) -> R:
    deadline = time.monotonic() + seconds
    while True:
        try:
            return probe()
        except NotYet as error:
            if time.monotonic() > deadline:
                raise Failure(f"after {seconds} s: {error}") from None
        time.sleep(POLL_SECONDS)


def in_parallel[T, R](work: Callable[[T], R], items: Sequence[T]) -> list[R]:
    """Works on all items at once, and reports all their failures together."""
    pool = ThreadPoolExecutor(max(1, len(items)))
    futures = [pool.submit(work, item) for item in items]
    # An interrupt must not wait for the threads, which end with the processes that they wait for.
    pool.shutdown(wait=False)
    failures = [str(it.exception()) for it in futures if isinstance(it.exception(), Failure)]
    if failures:
        raise Failure("\n".join(failures))
    return [future.result() for future in futures]
