"""The build backend (PEP 517) of the Python package: `make lib`, one run of the C compiler, and an archive.

It needs only the standard library. If NEEDLETAIL_LIB names a directory with libneedletail.so.0, that library is used
and Swift is not needed.
"""

import base64
import hashlib
import io
import os
import re
import shlex
import shutil
import subprocess
import sys
import sysconfig
import tarfile
import tempfile
import tomllib
import zipfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
LIBRARY = "libneedletail.so.0"
COMPILER_FLAGS = ["-std=gnu11", "-O2", "-flto", "-Wall", "-Wextra", "-shared", "-fPIC", "-fno-plt", "-fvisibility=hidden", "-pthread"]


def fail(message: str) -> SystemExit:
    return SystemExit(f"needletail: {message}")


def run(*command: str | Path) -> None:
    if not shutil.which(command[0]):
        raise fail(f"building from source requires {command[0]}, which is not on PATH")
    if status := subprocess.run(command, cwd=ROOT).returncode:
        raise fail(f"{command[0]} exited with status {status}")


def version() -> str:
    found: list[str] = re.findall(r'let program = "(.+)"', (ROOT / "Sources/RPC/Messages/Version.swift").read_text(encoding="utf-8"))
    return found[0]


def metadata() -> bytes:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["project"]
    fields = {"Metadata-Version": "2.4", "Name": project["name"], "Version": version(), "Summary": project["description"],
              "License-Expression": project["license"], "License-File": "LICENSE", "Requires-Python": project["requires-python"]}
    return "".join(f"{name}: {value}\n" for name, value in fields.items()).encode()


def build_library() -> Path:
    if directory := os.environ.get("NEEDLETAIL_LIB"):
        if not Path(directory, LIBRARY).is_file():
            raise fail(f"NEEDLETAIL_LIB is {directory}, which does not contain {LIBRARY}")
        return Path(directory, LIBRARY).absolute()
    if not shutil.which(os.environ.get("SWIFT", "swift")):
        raise fail("building from source requires Swift 6.3, and `swift` is not on PATH. Install it from "
                   "https://www.swift.org/install/linux/, or install a wheel that `make wheel` has built on another machine.")
    # pip must not install system packages.
    run("make", "lib", "OFFLINE=1")
    return ROOT / ".build-lib" / LIBRARY


def build_extension(library: Path, headers: Path) -> bytes:
    with tempfile.TemporaryDirectory() as directory:
        output = Path(directory, "extension.so")
        run(*shlex.split(os.environ.get("CC", "cc")), *COMPILER_FLAGS, *shlex.split(os.environ.get("CFLAGS", "")),
            f'-DNEEDLETAIL_VERSION="{version()}"', "-Iinclude", "-isystem", headers, *sorted(ROOT.glob("python/extension/*.c")),
            library, "-Wl,-rpath,$ORIGIN", "-o", output)
        return output.read_bytes()


def record_line(name: str, content: bytes) -> str:
    digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).rstrip(b"=").decode()
    return f"{name},sha256={digest},{len(content)}\n"


def build_wheel(wheel_directory: str, config_settings: object = None, metadata_directory: str | None = None) -> str:
    if sys.platform != "linux":
        raise fail("only Linux is supported")
    if sysconfig.get_config_var("Py_GIL_DISABLED"):
        raise fail("free-threaded Python is not supported, because the extension relies on the GIL; use a standard build of CPython")
    headers = Path(sysconfig.get_path("include"))
    if not (headers / "Python.h").exists():
        raise fail(f"building from source requires {headers}/Python.h; on Debian, install python3-dev")
    library = build_library()
    name, tag = f"needletail-{version()}", "cp311-abi3-" + sysconfig.get_platform().replace("-", "_")
    sources = sorted([*ROOT.glob("python/needletail/*.*"), *ROOT.glob("python/needletail/_path/*.py")])
    files = {str(path.relative_to(ROOT / "python")): path.read_bytes() for path in sources} | {
        "needletail/_engine.abi3.so": build_extension(library, headers),
        f"needletail/{LIBRARY}": library.read_bytes(),
        f"{name}.dist-info/licenses/LICENSE": (ROOT / "LICENSE").read_bytes(),
        f"{name}.dist-info/METADATA": metadata(),
        f"{name}.dist-info/WHEEL": f"Wheel-Version: 1.0\nGenerator: needletail\nRoot-Is-Purelib: false\nTag: {tag}\n".encode(),
    }
    record = f"{name}.dist-info/RECORD"
    files[record] = ("".join(record_line(*file) for file in files.items()) + f"{record},,\n").encode()
    with zipfile.ZipFile(Path(wheel_directory, f"{name}-{tag}.whl"), "w") as wheel:
        for path, content in files.items():
            entry = zipfile.ZipInfo(path)
            entry.external_attr = 0o100644 << 16
            wheel.writestr(entry, content, zipfile.ZIP_DEFLATED)
    return f"{name}-{tag}.whl"


def build_sdist(sdist_directory: str, config_settings: object = None) -> str:
    """Archives every tracked file, because SwiftPM rejects a package with a missing target."""
    name = f"needletail-{version()}"
    tracked = subprocess.check_output(["git", "ls-files", "-z"], cwd=ROOT, text=True).split("\0")[:-1]
    with tarfile.open(Path(sdist_directory, f"{name}.tar.gz"), "w:gz") as archive:
        for path in tracked:
            archive.add(ROOT / path, f"{name}/{path}")
        entry = tarfile.TarInfo(f"{name}/PKG-INFO")
        entry.size = len(metadata())
        archive.addfile(entry, io.BytesIO(metadata()))
    return f"{name}.tar.gz"
