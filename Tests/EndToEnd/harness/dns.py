"""A private network whose only name server is the test. The machine's network and resolver are not changed."""

import contextlib
import socket
import struct
import subprocess
import sys
import threading
from collections.abc import Iterator
from pathlib import Path

A, PTR, SRV = 1, 12, 33
SEARCH_DOMAIN = "svc.test"
RESOLVER_FILES = {
    "resolv.conf": f"nameserver 127.0.0.1\nsearch {SEARCH_DOMAIN}\n",
    # Reverse lookups of 127.0.0.1 must reach the name server.
    "hosts": "127.0.0.2 localhost\n",
    "nsswitch.conf": "hosts: files dns\n",
}
# Runs inside the namespaces. It hands the name server's socket to the test, and keeps them until the test hangs up.
KEEPER = """
import socket
test, server = socket.socket(fileno=0), socket.socket(type=socket.SOCK_DGRAM)
server.bind(("127.0.0.1", 53))
socket.send_fds(test, [b"."], [server.fileno()])
test.recv(1)
"""


def encode(name: str) -> bytes:
    return b"".join(bytes([len(label)]) + label.encode() for label in name.split(".")) + b"\0"


class Network:
    """`wrapper` is the command prefix that runs a program in the network."""

    def __init__(self, wrapper: list[str]) -> None:
        self.wrapper = wrapper
        self.records: dict[tuple[str, int], list[bytes]] = {}
        # The record type of every query that has been answered.
        self.queries: list[int] = []

    def add_host(self, name: str, address: str = "127.0.0.1") -> None:
        self.records.setdefault((name.lower().rstrip("."), A), []).append(socket.inet_aton(address))

    def set_reverse_names(self, *names: str) -> None:
        """Sets the PTR records of 127.0.0.1."""
        self.records["1.0.0.127.in-addr.arpa", PTR] = [encode(name) for name in names]

    def add_service(self, name: str, host: str, port: int) -> None:
        self.records.setdefault((name, SRV), []).append(struct.pack(">HHH", 0, 0, port) + encode(host))

    def respond(self, query: bytes) -> bytes:
        labels, at = [], 12
        while length := query[at]:
            labels.append(query[at + 1 : at + 1 + length].decode().lower())
            at += 1 + length
        name, kind = ".".join(labels), int.from_bytes(query[at + 1 : at + 3])
        found = self.records.get((name, kind), [])
        # An authoritative response, with NXDOMAIN if the name has no record of any type.
        flags = 0x8580 if name in {known for known, _ in list(self.records)} else 0x8583
        answers = b"".join(struct.pack(">HHHIH", 0xC00C, kind, 1, 0, len(data)) + data for data in found)
        self.queries.append(kind)
        return query[:2] + struct.pack(">5H", flags, 1, len(found), 0, 0) + query[12 : at + 5] + answers

    def serve(self, server: socket.socket, stop: threading.Event) -> None:
        server.settimeout(0.05)
        while not stop.is_set():
            with contextlib.suppress(TimeoutError):
                query, client = server.recvfrom(2048)
                server.sendto(self.respond(query), client)


@contextlib.contextmanager
def private_network(directory: Path) -> Iterator[Network]:
    """Programs in the network run in `directory`. PermissionError says why the namespaces are unavailable."""
    steps = ["ip link set lo up"]
    for name, text in RESOLVER_FILES.items():
        (directory / name).write_text(text)
        steps.append(f"mount --no-mtab --bind {name} /etc/{name}")
    command = ["unshare", "--map-root-user", "--net", "--mount", "sh", "-ec", "; ".join([*steps, 'exec "$@"']), "sh"]
    ours, theirs = socket.socketpair()
    with theirs:
        keeper = subprocess.Popen([*command, sys.executable, "-Sc", KEEPER], cwd=directory, stdin=theirs.fileno(),
                                  stderr=subprocess.PIPE)
    with keeper, ours:
        descriptors = socket.recv_fds(ours, 1, 1)[1]
        if not descriptors:
            raise PermissionError(keeper.communicate()[1].decode().strip())
        network = Network(["nsenter", f"--target={keeper.pid}", "--user", "--preserve-credentials", "--net", "--mount", "--wd"])
        stop = threading.Event()
        with socket.socket(fileno=descriptors[0]) as server:
            thread = threading.Thread(target=network.serve, args=(server, stop), daemon=True)
            thread.start()
            try:
                yield network
            finally:
                stop.set()
                thread.join()
