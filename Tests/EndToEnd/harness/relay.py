"""A TCP relay that cuts, slows or delays a server's connections."""

import selectors
import socket
import threading
import time
from collections import deque


class Relay:
    """Stands before a member's port for others. Cut, it lets nothing through: the member hears nobody, and is heard. What members
    in `deaf_to` send vanishes, and their connections stay. Connections opened by members in `rejected` are closed. `rate` limits each
    direction of each connection, in bytes per second; 0 is unlimited. `delay` is added in each direction, and `response_delay` to
    what the member sends, both in seconds."""

    # Where the first bytes of a connection name its member.
    SENDER = slice(33, 41)

    def __init__(self, target: int) -> None:
        self.target, self.is_cut = target, False
        self.pairs: dict[socket.socket, socket.socket] = {}
        self.deaf_to: set[int] = set()
        self.rejected: frozenset[int] = frozenset()
        self.rate, self.bytes_carried, self.is_closed = 0, 0, False
        self.delay = self.response_delay = 0.0
        self.stalled = (0.0, 0.0)
        # Delayed data of each direction, with its due time and the socket that it came from.
        self.requests: deque[tuple[float, socket.socket, bytes]] = deque()
        self.responses: deque[tuple[float, socket.socket, bytes]] = deque()
        self.bytes_in_flight = self.bytes_in_flight_max = 0
        self.senders: dict[socket.socket, int] = {}
        self.accepted: set[socket.socket] = set()
        # Sockets that have used up their rate, with the time at which they are read again.
        self.paused: dict[socket.socket, float] = {}
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port: int = self.listener.getsockname()[1]
        self.selector = selectors.DefaultSelector()
        self.selector.register(self.listener, selectors.EVENT_READ)
        threading.Thread(target=self.run, daemon=True).start()

    def cut(self, is_cut: bool) -> None:
        self.is_cut = is_cut

    def stall(self, after: float, seconds: float) -> None:
        """Starting `after` seconds from now, holds all responses for `seconds`."""
        start = time.monotonic() + after
        self.stalled = (start, start + seconds)

    def close(self) -> None:
        self.is_cut = self.is_closed = True

    def run(self) -> None:
        while not self.is_closed:
            waits = [queue[0][0] - time.monotonic() for queue in (self.requests, self.responses) if queue]
            for key, _ in self.selector.select(min([0.05, *waits])):
                if key.fileobj is self.listener:
                    self.accept()
                elif isinstance(key.fileobj, socket.socket) and key.fileobj in self.pairs:
                    self.forward(key.fileobj)
            self.deliver_due(self.requests)
            self.deliver_due(self.responses)
            for end in list(self.pairs):
                if self.is_cut or self.is_rejected(end):
                    self.end(end)
            for end, until in list(self.paused.items()):
                if until <= time.monotonic():
                    del self.paused[end]
                    self.selector.register(end, selectors.EVENT_READ)
        for end in list(self.pairs):
            self.end(end)
        self.selector.close()
        self.listener.close()

    def is_rejected(self, one: socket.socket) -> bool:
        return one in self.accepted and self.senders.get(one) in self.rejected

    def accept(self) -> None:
        outer, _ = self.listener.accept()
        try:
            if self.is_cut:
                raise OSError("cut")
            inner = socket.create_connection(("127.0.0.1", self.target), timeout=10)
        except OSError:
            outer.close()
            return
        self.accepted.add(outer)
        for one, other in ((outer, inner), (inner, outer)):
            one.settimeout(10)
            one.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self.pairs[one] = other
            self.selector.register(one, selectors.EVENT_READ)

    def forward(self, one: socket.socket) -> None:
        try:
            data = one.recv(1 << 16)
            if not data and (self.requests or self.responses):
                # The end of a connection is delayed like its data. No more is read from it meanwhile.
                self.send(one, data)
                self.selector.unregister(one)
                self.paused[one] = float("inf")
                return
            if not data or self.is_cut:
                raise OSError("ended")
            sender = self.senders.setdefault(one, int.from_bytes(data[self.SENDER], "little"))
            if self.is_rejected(one):
                raise OSError("rejected")
            if sender not in self.deaf_to:
                self.send(one, data)
            if rate := self.rate:
                self.selector.unregister(one)
                self.paused[one] = time.monotonic() + len(data) / rate
        except OSError:
            self.end(one)

    def send(self, one: socket.socket, data: bytes) -> None:
        now = time.monotonic()
        queue, due = self.requests, now + self.delay
        if one not in self.accepted:
            queue, due = self.responses, due + self.response_delay
            if self.stalled[0] <= due < self.stalled[1]:
                due = self.stalled[1]
        # After a delay is reset, new data must not overtake what still waits.
        if due > now or queue or not data:
            queue.append((due, one, data))
            self.bytes_in_flight += len(data)
            self.bytes_in_flight_max = max(self.bytes_in_flight_max, self.bytes_in_flight)
        else:
            self.pairs[one].sendall(data)
        self.bytes_carried += len(data)

    def deliver_due(self, queue: deque[tuple[float, socket.socket, bytes]]) -> None:
        while queue and queue[0][0] <= time.monotonic():
            _, one, data = queue.popleft()
            self.bytes_in_flight -= len(data)
            try:
                if not data:
                    raise OSError("ended")
                if one in self.pairs:
                    self.pairs[one].sendall(data)
            except OSError:
                self.end(one)

    def end(self, one: socket.socket) -> None:
        other = self.pairs.pop(one, None)
        if other is None:
            return
        self.pairs.pop(other, None)
        for each in (one, other):
            if self.paused.pop(each, None) is None:
                self.selector.unregister(each)
            self.accepted.discard(each)
            self.senders.pop(each, None)
            each.close()
