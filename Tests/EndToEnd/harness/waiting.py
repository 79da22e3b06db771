"""Waiting for what another process does."""

import time
from collections.abc import Callable
from typing import TypeVar

from .native import UNAVAILABLE, StatusError

Result = TypeVar("Result")


def eventually(condition: Callable[[], Result], seconds: float = 60, pause: float = 0.02) -> Result:
    """What the condition gives as soon as it is true, or at last."""
    deadline = time.monotonic() + seconds
    while True:
        result = condition()
        if result or time.monotonic() > deadline:
            return result
        time.sleep(pause)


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
