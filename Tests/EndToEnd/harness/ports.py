"""TCP ports that stay reserved while their server is down.

A reservation is a bound abstract Unix socket named after the port. All processes in the network namespace see that name, and the
kernel releases it when its owner dies.
"""

import collections
import errno
import random
import socket

from .waiting import wait_for

# Below the ephemeral range, where a connection could take a port before its server does, and above the ports of Tests/Released.
PORTS = range(22_000, 32_000)
# A long run draws ports without end, so only the latest stay reserved.
RESERVATIONS_MAX = 200

reservations: collections.deque[socket.socket] = collections.deque()


def lock_port(port: int) -> socket.socket | None:
    """The reservation, or None if the port is reserved or in use."""
    with socket.socket(socket.AF_UNIX) as lock, socket.socket() as probe:
        # A port that stored data names has no alternative. As for a server, its closed connections are no obstacle.
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, port not in PORTS)
        try:
            lock.bind(f"\0needletail-test-port-{port}")
            probe.bind(("127.0.0.1", port))
        except OSError as error:
            if error.errno != errno.EADDRINUSE:
                raise
            return None
        return lock.dup()


def free_port(count: int = 1) -> int:
    """Reserves this many consecutive ports, and returns the first."""
    while True:
        # Forked copies of a process must not draw the same ports.
        first = random.SystemRandom().randrange(PORTS.start, PORTS.stop - count)
        locks = [lock for port in range(first, first + count) if (lock := lock_port(port))]
        reservations.extend(locks)
        while len(reservations) > RESERVATIONS_MAX:
            reservations.popleft().close()
        if len(locks) == count:
            return first


def claim_port(port: int) -> socket.socket:
    """Reserves a port that stored data names, until the result is closed. Waits while another test has it."""
    return wait_for(f"port {port}", lambda: lock_port(port), seconds=400)
