"""Members on hosts of their own: network namespaces, between which the script's is the router. Packets are lost there, so that TCP
behaves as it does between machines. Needs root; nothing of it is seen outside, or outlasts the script."""

import contextlib
import ctypes
import os
import shutil
import subprocess
from collections.abc import Iterator, Sequence

from .disks import run_tool

CLONE_NEWNET = 0x40000000


class Host:
    def __init__(self, number: int) -> None:
        self.address, router, link = f"192.0.2.{4 * number + 2}", f"192.0.2.{4 * number + 1}", f"host{number}"
        # Keeps the namespace until the script's end closes its input.
        self.keeper = subprocess.Popen(["unshare", "--net", "sh", "-c", "echo; exec cat"], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self.keeper.stdout.readline()
        self.prefix = ["nsenter", "--net", "--target", str(self.keeper.pid)]
        for words in (f"link add {link} type veth peer name eth0 netns {self.keeper.pid}", f"addr add {router}/30 dev {link}", f"link set {link} up"):
            run_tool("ip", *words.split())
        for words in (f"addr add {self.address}/30 dev eth0", "link set eth0 up", "link set lo up", f"route add default via {router}"):
            run_tool(*self.prefix, "ip", *words.split())


def make_hosts(count: int) -> list[Host]:
    """Takes the script off the machine's network: call it before any thread starts. PermissionError says why there are none."""
    if shutil.which("ip") is None:
        raise PermissionError("there is no ip")
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET):
        raise PermissionError(f"unshare: {os.strerror(ctypes.get_errno())}")
    run_tool("ip", "link", "set", "lo", "up")
    # A router that checks the way back would drop both directions.
    run_tool("sh", "-ec", "cd /proc/sys/net/ipv4; echo 1 > ip_forward; echo 0 | tee conf/*/rp_filter")
    hosts = [Host(number) for number in range(count)]
    # Not every kernel has rules.
    with losing([(hosts[0], hosts[0])]):
        return hosts


@contextlib.contextmanager
def losing(ways: Sequence[tuple[Host, Host]]) -> Iterator[None]:
    """Packets from the first of each pair to the second vanish."""
    rules = [["from", sender.address, "to", receiver.address, "blackhole"] for sender, receiver in ways]
    for rule in rules:
        run_tool("ip", "rule", "add", *rule)
    try:
        yield
    finally:
        for rule in rules:
            run_tool("ip", "rule", "del", *rule)
