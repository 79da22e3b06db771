"""Closes environments when a forked worker of multiprocessing ends.

Such a worker leaves through os._exit(), which skips the library's exit handler. Its last commits would stay
unsynced, and the next writer would have to recover them.
"""

import contextlib
import os
import sys
import weakref
from typing import TYPE_CHECKING

from ._engine import BaseEnvironment

if TYPE_CHECKING:
    from multiprocessing.util import Finalize

# Finalizers run in descending order, and the program's own may still commit.
LAST_PRIORITY = -sys.maxsize

# The keys are identities, because a subclass may be unhashable.
environments: weakref.WeakValueDictionary[int, BaseEnvironment] = weakref.WeakValueDictionary()
finalizer: "Finalize | None" = None


def close_when_worker_ends(env: BaseEnvironment) -> None:
    environments[id(env)] = env
    # A process without this module is not a worker.
    if util := sys.modules.get("multiprocessing.util"):
        install_finalizer()
        # A fork server's worker imports the main module first, and then discards all finalizers.
        util.register_after_fork(env, install_finalizer)


def adopt_environments() -> None:
    """A worker may write through an environment that its parent opened before it imported multiprocessing."""
    if util := sys.modules.get("multiprocessing.util"):
        for env in list(environments.values()):
            util.register_after_fork(env, install_finalizer)


os.register_at_fork(after_in_child=adopt_environments)


def install_finalizer(_env: object = None) -> None:
    global finalizer
    import multiprocessing.util

    # A spawned worker exits normally, and its atexit functions may still use the environments.
    is_spawned = "--multiprocessing-fork" in sys.orig_argv and multiprocessing.get_start_method(allow_none=True) == "spawn"
    if multiprocessing.parent_process() and not is_spawned and not (finalizer and finalizer.still_active()):
        finalizer = multiprocessing.util.Finalize(None, close_after_threads, exitpriority=LAST_PRIORITY)


def close_after_threads() -> None:
    """Python 3.11 runs finalizers before it waits for a worker's threads, which may still commit."""
    import threading

    def others() -> list[threading.Thread]:
        current = threading.current_thread()
        return [thread for thread in threading.enumerate() if thread is not current and not thread.daemon and thread.is_alive()]

    def wait_and_close() -> None:
        while threads := others():
            threads[0].join()
        with contextlib.ExitStack() as stack:  # continues after an error
            for env in list(environments.values()):
                stack.callback(env.close)

    if others():
        # The main thread cannot wait here: the threads of an executor end only after it has returned.
        threading.Thread(target=wait_and_close, daemon=False).start()
    else:
        wait_and_close()
