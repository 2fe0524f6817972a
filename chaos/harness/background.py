"""Work that goes on beside a test or a benchmark."""

import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager


@contextmanager
def repeating(action: Callable[[], object], interval_s: float) -> Iterator[None]:
    """Repeats an action on a thread during the block. Raises the action's exception at the end."""
    stop = threading.Event()

    def repeat() -> None:
        due = time.monotonic()
        while not stop.wait(due - time.monotonic()):
            action()
            due = max(due + interval_s, time.monotonic())

    with ThreadPoolExecutor(1) as pool:
        repeated = pool.submit(repeat)
        try:
            yield
        finally:
            stop.set()
        repeated.result()
