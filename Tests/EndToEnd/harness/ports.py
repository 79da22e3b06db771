"""TCP ports that stay reserved while their server is down."""

import contextlib
import random
import socket

from .waiting import wait_for

# Below the ephemeral range and below the ports of `free_port` and of Tests/Released, which does not see reservations.
RESERVABLE = range(15_000, 20_000)


class Ports:
    """Reserves each port by binding an abstract Unix socket named after it.

    All processes in the network namespace see that name, and the kernel releases it when its owner dies.
    """

    def __init__(self) -> None:
        self._locks = contextlib.ExitStack()

    def reserve(self) -> int:
        for port in random.SystemRandom().sample(RESERVABLE, 500):
            if self._take(port):
                return port
        raise OSError(f"no free port from {RESERVABLE.start} to {RESERVABLE.stop - 1}")

    def claim(self, port: int) -> None:
        """Reserves a port that stored data names. Waits while another test has it."""
        wait_for(f"port {port}", lambda: self._take(port), seconds=400)

    def _take(self, port: int) -> bool:
        with contextlib.suppress(OSError), contextlib.ExitStack() as attempt, socket.socket() as probe:
            attempt.enter_context(socket.socket(socket.AF_UNIX)).bind(f"\0needletail-test-port-{port}")
            # As for a server, the closed connections of the previous owner are no obstacle.
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, port not in RESERVABLE)
            probe.bind(("127.0.0.1", port))
            self._locks.push(attempt.pop_all())
            return True
        return False

    def close(self) -> None:
        self._locks.close()
