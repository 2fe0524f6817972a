"""Conditions that must hold now, or before a deadline."""

import time
from collections.abc import Callable
from typing import TypeVar

from .timers import PATIENCE_S

T = TypeVar("T")
Errors = type[Exception] | tuple[type[Exception], ...]

# Each wait calls these, so that it fails at once if a node has crashed.
watched: set[Callable[[], None]] = set()


class Failed(AssertionError):
    """A check has failed."""


def check(holds: object, why: str) -> None:
    if not holds:
        raise Failed(why)


def until(
    condition: Callable[[], T | None], what: str, timeout_s: float = PATIENCE_S, interval_s: float = 0.1, despite: Errors = ()
) -> T:
    """Returns the first true value of the condition, unless a node ends. An error in `despite` counts as a false one."""
    deadline = time.monotonic() + timeout_s
    while True:
        cause = ""
        try:
            if found := condition():
                return found
        except despite as error:
            cause = f": {error}"
        for check_no_crash in watched.copy():
            check_no_crash()
        check(time.monotonic() < deadline, f"not within {timeout_s} s: {what}{cause}")
        time.sleep(interval_s)
