"""packaging/collect in a tiny checkout, with stubs of the files that `make deb image wheel` builds."""

import os
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[3]
DEB, WHEEL = ".build-static/needletail_1.2.3_amd64.deb", "dist/needletail-1.2.3-cp311-abi3-linux_x86_64.whl"


def git(checkout: Path, *arguments: str) -> str:
    return subprocess.check_output(["git", "-c", "user.name=Test", "-c", "user.email=test@example.com", *arguments], cwd=checkout, text=True)


def build(checkout: Path, suffix: str = "") -> None:
    commit = git(checkout, "rev-parse", "--short=12", "HEAD").strip()
    server = f"#!/bin/sh\necho Needletail Version: 1.2.3\necho Git SHA: {commit}{suffix}\n"
    for name in (".build-static/release/needletail", ".build-image/needletail.tar", DEB, WHEEL, DEB.replace("1.2.3", "1.2.2")):
        (checkout / name).parent.mkdir(parents=True, exist_ok=True)
        (checkout / name).write_text(server + f"# {name}\n")
        (checkout / name).chmod(0o755)


def collect(checkout: Path, tag: str = "v1.2.3") -> subprocess.CompletedProcess[str]:
    return subprocess.run([ROOT / "packaging/collect", tag, "release"], cwd=checkout, capture_output=True, text=True)


@pytest.fixture
def checkout(tmp_path: Path) -> Path:
    git(tmp_path, "init", "--quiet")
    git(tmp_path, "commit", "--quiet", "--allow-empty", "-m", "Release")
    git(tmp_path, "tag", "--annotate", "-m", "Release", "v1.2.3")
    build(tmp_path)
    return tmp_path


def test_checksums_cover_the_three_files_of_the_tagged_version(checkout: Path) -> None:
    assert collect(checkout).returncode == 0
    checked = subprocess.check_output(["sha256sum", "--check", "SHA256SUMS"], cwd=checkout / "release", text=True)
    assert sorted(checked.splitlines()) == [f"{name}: OK" for name in (Path(WHEEL).name, "needletail-1.2.3-image.tar", Path(DEB).name)]
    assert "release exists" in collect(checkout).stderr


@pytest.mark.parametrize("fault, message", [
    ("version", "have version 1.2.3"), ("modified", "unmodified checkout"), ("commit", "unmodified checkout"),
    ("wheel", "is missing"), ("old", "is older")])
def test_files_that_do_not_match_the_tag_are_rejected(checkout: Path, fault: str, message: str) -> None:
    if fault == "commit":
        git(checkout, "commit", "--quiet", "--allow-empty", "-m", "Later")
    build(checkout, " with changes" * (fault == "modified"))
    if fault == "wheel":
        (checkout / WHEEL).unlink()
    if fault == "old":
        os.utime(checkout / DEB, (0, 0))
    done = collect(checkout, "v1.2.4" if fault == "version" else "v1.2.3")
    assert done.returncode == 1 and message in done.stderr, done.stderr
    assert not (checkout / "release").exists()
