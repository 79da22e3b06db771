"""Single servers for scripts, of Needletail or etcd as the program's name says."""

import itertools
import os
import shutil
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from .node import Node
from .servers import Process

READY = "ready to serve client requests"
numbers = itertools.count(1)


def plan_server(program: str, directory: str, folder: str | Path | None = None, scheme: str = "http") -> Node:
    """A server that is not started. It runs in `folder` and logs there. Needletail keeps its default peer URLs."""
    node = Node(Path(program).absolute(), Path(folder or Process.log_folder), "default", scheme=scheme)
    node.directory, node.log_path = directory, str(node.folder / f"{next(numbers):04}-{os.path.basename(directory)}.log")
    if node.is_etcd:
        node.settings["initial-cluster"] = f"default={node.peer_url}"
    else:
        del node.settings["listen-peer-urls"], node.settings["initial-advertise-peer-urls"]
    return node


def passes_native_health_check(node: Node) -> bool:
    try:
        with node.client(timeout=5) as client:
            client.health()
    except OSError:
        return False
    return True


def start_server(
    program: str, directory: str, wait: bool = True, more: Sequence[str] = (), folder: str | Path | None = None,
    variables: Mapping[str, str] | None = None, **options: Any,
) -> Node:
    """`options` are those of `Popen`."""
    node = plan_server(program, directory, folder)
    node.flags = ["--log-level=error", *more] if node.is_etcd else list(more)
    node.probe = Node.answers if node.is_etcd else passes_native_health_check
    node.variables, node.options = dict(variables or {}), options
    node.start()
    return node.ready() if wait else node


def memory_folder() -> str | None:
    """A folder on a memory file system if there is one: what is compared are answers, not disks."""
    return "/dev/shm" if os.access("/dev/shm", os.W_OK) and shutil.disk_usage("/dev/shm").free >= 1 << 30 else None


def start_store(program: str, more: Sequence[str] = (), folder: str | None = None, data: str | None = None, wait: bool = True) -> Node:
    """A server whose responses are compared with another's. It has a temporary directory, which `close` removes."""
    own = tempfile.mkdtemp(prefix="needletail-peers-", dir=folder or memory_folder())
    node = start_server(program, data or os.path.join(own, "data"), wait=False, more=more, folder=own)
    node.cleanup.callback(shutil.rmtree, own, ignore_errors=True)
    node.probe = Node.answers
    return node.ready() if wait else node


def plan_in_folder(program: str, folder: str, scheme: str = "http") -> Node:
    """A server in a new directory under `folder`. It is ready when its log says so, because its flags may admit no probe."""
    node = plan_server(program, "data", tempfile.mkdtemp(prefix="server-", dir=folder), scheme)
    node.probe = lambda node: READY in node.output()
    return node
