"""Small file systems of a script's own, to be filled. Mounting needs root."""

import contextlib
import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterator

from .servers import Process


def run_tool(*command: str) -> None:
    done = subprocess.run(command, capture_output=True, text=True, timeout=120)
    if done.returncode:
        raise PermissionError(f"{' '.join(command[:3])}: {(done.stderr or done.stdout).strip()[-200:]}")


@contextlib.contextmanager
def small_disk(kind: str, folder: str, mib: int) -> Iterator[str]:
    """A mounted file system of that kind and size; PermissionError says why there is none."""
    path = tempfile.mkdtemp(prefix=f"{kind}-", dir=folder)
    if kind == "tmpfs":
        run_tool("mount", "-t", "tmpfs", "-o", f"size={mib}m", "needletail-test", path)
    else:
        if shutil.which(f"mkfs.{kind}") is None:
            raise PermissionError(f"there is no mkfs.{kind}")
        image = path + ".img"
        with open(image, "wb") as file:
            file.truncate(mib << 20)
        run_tool(f"mkfs.{kind}", "-q", image)
        run_tool("mount", "-o", "loop", image, path)
    try:
        yield path
    finally:
        for server in list(Process.running):
            if server.directory.startswith(path):
                server.kill()
        subprocess.run(["umount", path], capture_output=True)
        subprocess.run(["umount", "-l", path], capture_output=True)
        with contextlib.suppress(OSError):
            os.unlink(path + ".img")


def resize(disk: str | os.PathLike[str], size: int) -> None:
    """Sets the size of a tmpfs, in bytes."""
    run_tool("mount", "-o", f"remount,size={size}", os.fspath(disk))


def take_space(path: str, bytes_max: int = 1 << 40) -> None:
    """A file that takes the disk's room, to its last block."""
    with open(path, "wb", buffering=0) as file:
        for size in (1 << 20, 4096):
            try:
                while file.tell() < bytes_max:
                    file.write(b"\xa5" * size)
                    os.fsync(file.fileno())
            except OSError:
                pass
