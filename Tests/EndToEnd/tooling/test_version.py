"""Both binaries report the release's version."""

import subprocess
from pathlib import Path

import pytest

VERSION = "0.8.0"


@pytest.mark.smoke
def test_version(programs: Path) -> None:
    server = subprocess.check_output([programs / "needletail", "--version"], text=True, timeout=60)
    client = subprocess.check_output([programs / "needletailctl", "version"], text=True, timeout=60)
    assert f"Needletail Version: {VERSION}\n" in server
    assert f"needletailctl version: {VERSION}\n" in client
