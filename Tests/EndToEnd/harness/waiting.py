"""Waiting for what another process does."""

import time
from collections.abc import Callable
from typing import TypeVar

from .native import UNAVAILABLE, StatusError

Result = TypeVar("Result")
# Upper bound in seconds for anything that must happen. Only a failing test waits this long.
TIMEOUT = 120.0


def eventually(condition: Callable[[], Result], seconds: float = 60, pause: float = 0.02) -> Result:
    """What the condition gives as soon as it is true, or at last."""
    deadline = time.monotonic() + seconds
    while True:
        result = condition()
        if result or time.monotonic() > deadline:
            return result
        time.sleep(pause)


def wait_for(what: str, probe: Callable[[], Result | None], seconds: float = TIMEOUT, pause: float = 0.03) -> Result:
    """Polls until `probe` returns a true value, and returns that value."""
    result = eventually(probe, seconds, pause)
    if not result:
        raise AssertionError(f"waited {seconds:g} s for {what}; last result: {result!r}")
    return result


def retrying(call: Callable[[], Result], seconds: float = 60) -> Result:
    """Repeats an idempotent call while the cluster is unavailable. A busy machine can cause an election at any time."""
    deadline = time.monotonic() + seconds
    while True:
        try:
            return call()
        except StatusError as error:
            if error.code != UNAVAILABLE or time.monotonic() > deadline:
                raise
        time.sleep(0.1)
