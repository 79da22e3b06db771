"""Builds slow-disk.c, which stalls a server's disk threads or evicts its pages."""

import subprocess
from pathlib import Path


def is_on_disk(directory: Path | str) -> bool:
    return subprocess.check_output(["stat", "-f", "-c", "%T", directory], text=True).strip() != "tmpfs"


def slow_disk(directory: Path | str) -> dict[str, str]:
    return preloaded(directory, "slow-disk")


def preloaded(directory: Path | str, name: str) -> dict[str, str]:
    """The variable that preloads the library."""
    library = Path(directory, f"{name}.so")
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, Path(__file__).with_name(f"{name}.c")], check=True)
    return {"LD_PRELOAD": str(library)}
