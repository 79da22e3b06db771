"""The build embeds its commit, installed binaries report it and keep their symbols, and packages carry their licences."""

import gzip
import json
import re
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[3]
COMMIT = r"[0-9a-f]{12}( with changes)?|unknown"


def output(*command: str | Path) -> str:
    return subprocess.run(command, capture_output=True, text=True, check=True, timeout=300).stdout


def git(directory: Path, *arguments: str) -> str:
    return output("git", "-C", directory, "-c", "user.name=n", "-c", "user.email=n@example.com", *arguments).strip()


def generate(root: Path, work: Path) -> str:
    output(ROOT / "Plugins/EmbedCommit/generate", root, work / "out.swift", work / "trigger")
    return (work / "out.swift").read_text().split('"')[1]


@pytest.fixture
def checkout(tmp_path: Path) -> Path:
    root = tmp_path / "a checkout"
    (root / "Sources").mkdir(parents=True)
    (root / "Sources/a.swift").touch()
    git(root, "init")
    git(root, "add", ".")
    git(root, "commit", "-m", "first")
    return root


@pytest.mark.parametrize(("file", "suffix"), [
    ("Sources/a.swift", " with changes"), ("Sources/new.swift", " with changes"), ("results.jsonl", ""),
])
def test_changes(checkout: Path, tmp_path: Path, file: str, suffix: str) -> None:
    head = git(checkout, "rev-parse", "--short=12", "HEAD")
    assert generate(checkout, tmp_path) == head
    (checkout / file).write_text("text")
    assert generate(checkout, tmp_path) == head + suffix


def test_archive_inside_another_repository(checkout: Path, tmp_path: Path) -> None:
    assert generate(checkout / "Sources", tmp_path) == "unknown"


def test_same_commit_leaves_the_file_untouched(checkout: Path, tmp_path: Path) -> None:
    generate(checkout, tmp_path)
    before = (tmp_path / "out.swift").stat().st_mtime_ns
    generate(checkout, tmp_path)
    assert (tmp_path / "out.swift").stat().st_mtime_ns == before


def assert_only_debug_information_is_stripped(directory: Path) -> None:
    """perf needs the symbols of local functions. The names of Swift's functions begin with $s."""
    for binary in (directory / "needletail", directory / "needletailctl"):
        assert output("nm", binary).count(" t $s") > 1000, binary
        assert " .debug_" not in output("readelf", "--sections", "--wide", binary), binary


def test_installed_binaries(tools: Path, tmp_path: Path) -> None:
    commit = output(tools / "needletail", "--version").partition("Git SHA: ")[2].strip()
    assert re.fullmatch(COMMIT, commit)
    output(ROOT / "packaging/install", tools, "/usr", tmp_path)
    arguments = "server --servers needletail --tests get --loads 1x1 --n 100 --seconds 0.1 --reps 1 --no-pin"
    header = json.loads(output(tmp_path / "usr/bin/needletail-bench", *arguments.split()).splitlines()[0])
    assert header["commit"] == header["programs"]["needletail"]["commit"] == commit
    assert header["compiler"].startswith("Swift version ")
    assert '.SS "matrix"' in (tmp_path / "usr/share/man/man1/needletail-bench.1").read_text()
    assert "matrix" in (tmp_path / "usr/share/bash-completion/completions/needletail-bench").read_text()
    assert (tmp_path / "usr/share/needletail/alerts.yml").read_text() == (ROOT / "packaging/alerts.yml").read_text()
    assert_only_debug_information_is_stripped(tmp_path / "usr/bin")


def licensed_libraries(root: Path) -> set[str]:
    licenses = root / "usr/share/doc/needletail/licenses"
    assert "The SwiftLog Project" in (licenses / "swift-log/NOTICE.txt").read_text()
    return {file.parent.name for file in licenses.glob("*/LICENSE*")}


def test_documents_of_the_debian_package(tools: Path, tmp_path: Path) -> None:
    package = output("env", "DPKG_DEB_COMPRESSOR_TYPE=none", ROOT / "packaging/deb", tools, tmp_path, "1.2.3").strip()
    output("dpkg-deb", "--extract", package, tmp_path)
    doc = tmp_path / "usr/share/doc/needletail"
    assert output("dpkg-parsechangelog", "--file", doc / "changelog.gz", "--show-field", "Version") == "1.2.3\n"
    assert gzip.decompress((doc / "NEWS.gz").read_bytes()) == (ROOT / "CHANGELOG.md").read_bytes()
    pins = json.loads((ROOT / "Package.resolved").read_text())["pins"]
    assert licensed_libraries(tmp_path) == {"swift", "icu"} | {pin["identity"] for pin in pins}


def test_binaries_of_the_image(tools: Path, tmp_path: Path) -> None:
    output(ROOT / "packaging/rootfs", tools, tmp_path / "root")
    assert_only_debug_information_is_stripped(tmp_path / "root/usr/local/bin")
    assert licensed_libraries(tmp_path / "root") == {"swift", "swift-log"}
