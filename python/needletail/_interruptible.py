"""Lets signal handlers run during a long call of the library. python/extension/maintenance.c has those calls."""

import sys
import threading
from collections.abc import Callable
from typing import TypeVar

Result = TypeVar("Result")

# A signal that another thread receives does not interrupt a wait.
STEP_SECONDS = 0.1


def run_interruptibly(call: Callable[[bytearray], Result]) -> Result:
    """If a handler raises, set the flag that call takes, and wait until call has stopped."""
    # An Event is written in Python, so an exception from a handler could leave it locked.
    cancelled, running = bytearray(1), threading.Lock()
    results: list[Result] = []
    errors: list[BaseException] = []

    def work() -> None:
        try:
            results.append(call(cancelled))
        except BaseException as error:
            errors.append(error)
        finally:
            running.release()

    # Only the main thread runs handlers. At the interpreter's end, a new thread would never run.
    if threading.current_thread() is not threading.main_thread() or sys.is_finalizing():
        return call(cancelled)
    worker = threading.Thread(target=work, name="needletail", daemon=True)
    running.acquire()
    try:
        try:
            worker.start()
        except RuntimeError:
            # Unless a handler has raised this, the process may start no more threads.
            if worker in threading.enumerate() or not running.locked():
                raise
            work()
        while not running.acquire(timeout=STEP_SECONDS):
            pass
    finally:
        cancelled[0] = 1
        if worker.is_alive():
            worker.join()
    if errors:
        raise errors.pop()
    return results[0]
