"""A TCP relay that adds a known latency to a server's responses without limiting their throughput."""

import contextlib
import queue
import socket
import threading
import time


class DelayRelay:
    """Forwards requests at once and each response `delay` seconds after it arrives. `delay` may change between runs."""

    def __init__(self, target: int, delay: float = 0) -> None:
        self.target, self.delay = target, delay
        self._stall = (0.0, 0.0)
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.port: int = self._listener.getsockname()[1]
        threading.Thread(target=self._accept, daemon=True).start()

    def stall(self, after: float, seconds: float) -> None:
        """Starting `after` seconds from now, holds all responses for `seconds`."""
        start = time.monotonic() + after
        self._stall = (start, start + seconds)

    def close(self) -> None:
        # Closing alone would not wake the thread that waits in accept().
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self._serve, args=(self._listener.accept()[0],), daemon=True).start()

    def _serve(self, client: socket.socket) -> None:
        responses: queue.SimpleQueue[tuple[float, bytes]] = queue.SimpleQueue()
        with client, socket.create_connection(("127.0.0.1", self.target)) as server:
            for end in (client, server):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            threads = [threading.Thread(target=self._receive, args=(server, responses), daemon=True),
                       threading.Thread(target=self._deliver, args=(client, responses), daemon=True)]
            for thread in threads:
                thread.start()
            with contextlib.suppress(OSError):
                while data := client.recv(1 << 16):
                    server.sendall(data)
            with contextlib.suppress(OSError):
                server.shutdown(socket.SHUT_RDWR)
            for thread in threads:
                thread.join()

    def _receive(self, server: socket.socket, responses: queue.SimpleQueue[tuple[float, bytes]]) -> None:
        with contextlib.suppress(OSError):
            while data := server.recv(1 << 16):
                due = time.monotonic() + self.delay
                start, end = self._stall
                responses.put((end if start <= due < end else due, data))
        responses.put((0, b""))

    @staticmethod
    def _deliver(client: socket.socket, responses: queue.SimpleQueue[tuple[float, bytes]]) -> None:
        with contextlib.suppress(OSError):
            for due, data in iter(responses.get, (0, b"")):
                if (wait := due - time.monotonic()) > 0:
                    time.sleep(wait)
                client.sendall(data)
            client.shutdown(socket.SHUT_RDWR)
