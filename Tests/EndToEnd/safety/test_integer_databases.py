"""What `needletail db` of release 0.6.0 does with databases that have integerkey or integerdup: docs/upgrading.md."""

import subprocess
from pathlib import Path

import pytest

pytestmark = pytest.mark.release


def db(program: Path, *arguments: object, stdin: str = "") -> subprocess.CompletedProcess[str]:
    return subprocess.run([program, "db", *map(str, arguments)], input=stdin, capture_output=True, text=True, check=False)


def succeeds(program: Path, *arguments: object, stdin: str = "") -> str:
    result = db(program, *arguments, stdin=stdin)
    assert result.returncode == 0, result.stderr
    return result.stdout


def section(name: str, flags: str = "") -> str:
    header = "".join(f"{flag}=1\n" for flag in flags.split())
    return f"VERSION=3\ndatabase={name}\n{header}HEADER=END\n 02010000\n 07000000\nDATA=END\n"


@pytest.fixture(params=["integerkey", "integerkey dupsort", "dupsort integerdup", "integerkey dupsort integerdup"])
def file(request: pytest.FixtureRequest, programs: Path, tmp_path: Path) -> Path:
    succeeds(programs / "needletail", "import", tmp_path / "db", stdin=section("ids", request.param) + section("plain"))
    return tmp_path / "db"


def test_an_export_fails_instead_of_misreading_them(release_0_6_0: Path, file: Path) -> None:
    whole, named = db(release_0_6_0, "export", file), db(release_0_6_0, "export", file, "--tree", "ids")
    assert (whole.returncode, whole.stdout, named.returncode, named.stdout) == (1, "", 1, "")
    assert "LMDB needs a name of at most 511 bytes without NUL" in whole.stderr
    assert " 02010000\n" in succeeds(release_0_6_0, "export", file, "--tree", "plain")


def test_copies_keep_them(release_0_6_0: Path, programs: Path, file: Path) -> None:
    snapshot, restored, compacted = (file.with_name(name) for name in ("snapshot", "restored", "compacted"))
    for arguments in (["check", file], ["stats", file], ["backup", file, snapshot], ["restore", snapshot, restored], ["compact", file, compacted]):
        succeeds(release_0_6_0, *arguments)
    original, *copies = (succeeds(programs / "needletail", "export", path) for path in (file, restored, compacted))
    assert copies == [original, original]


def test_a_second_tree_of_the_name_is_rejected(release_0_6_0: Path, programs: Path, file: Path) -> None:
    succeeds(release_0_6_0, "import", file, stdin=section("ids"))
    assert "'ids' is both" in db(programs / "needletail", "export", file).stderr
    assert "'ids' exists with" in db(programs / "needletail", "import", file, stdin=section("ids")).stderr
