"""A build stops at once on an unsuitable system, and an installation warns about binaries that need Swift."""

import re
import shutil
import subprocess
from pathlib import Path

import pytest

pytestmark = pytest.mark.smoke

ROOT = Path(__file__).resolve().parents[3]
LIBRARIES = {"liburing": "2.3", "openssl": "3.0.0", "libnghttp2": "1.61.0", "libxcrypt": "4.4.33", "libzstd": "1.5.4",
             "yaml-0.1": "0.2.5", "zlib": "1.3.1.zlib-ng"}


class System:
    """A checkout on a suitable system without dpkg. Its Swift records the first build, and fails it."""

    def __init__(self, root):
        self.root, self.build = root, root / "build-arguments"
        shutil.copy(ROOT / "Makefile", root)
        shutil.copytree(ROOT / ".ci", root / ".ci")
        self.program(".ci/test-venv", "")
        self.program(".ci/stages", "swift build")
        self.swift("6.3")
        self.python("3.11.0")
        for tool in "bash env flock grep make nproc od pkg-config sed sort tr".split():
            (root / "bin" / tool).symlink_to(shutil.which(tool))
        for name, version in LIBRARIES.items():
            self.library(name, version)

    def write(self, name, text):
        path = self.root / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        return path

    def program(self, name, text):
        self.write(name, f"#!/bin/sh\n{text}\n").chmod(0o755)

    def swift(self, version, name="bin/swift"):
        self.program(name, f'[ "$1" = --version ] || {{ echo "$@" > {self.build.name}; exit 1; }}\n'
                           f'echo "swift-driver version: 1.127 Swift version {version} (swift-RELEASE)"')

    def python(self, version, name="bin/python3"):
        self.program(name, f"echo Python {version}")

    def library(self, name, version, directory="pkgconfig", more=""):
        self.write(f"{directory}/{name}.pc", f"includedir=include\nName: {name}\nDescription: none\nVersion: {version}\n{more}\n")

    def make(self, *words):
        variables = {"PATH": str(self.root / "bin"), "PKG_CONFIG_LIBDIR": self.root / "pkgconfig"}
        return subprocess.run(["make", *words], cwd=self.root, env=variables, capture_output=True, text=True)

    def refusal(self, *words):
        done = self.make(*words)
        assert done.returncode and not self.build.exists()
        return done.stderr

    def builds(self, *words):
        done = self.make(*words)
        assert self.build.exists(), done.stderr
        return self.build.read_text()


@pytest.fixture
def system(tmp_path):
    return System(tmp_path)


@pytest.mark.parametrize(("target", "needed"), [
    ("build", "Swift liburing OpenSSL"), ("deb", "Swift liburing OpenSSL"), ("quick", "Swift liburing OpenSSL"),
    ("lib", "Swift"), ("wheel", "Swift Python"), ("wheel NEEDLETAIL_LIB=lib", "Python"),
    ("test", "Swift liburing OpenSSL Python"), ("test-full", "Swift liburing OpenSSL Python"),
])
def test_a_target_names_all_that_it_lacks_and_nothing_else(system, target, needed):
    system.swift("6.2.4")
    system.python("3.10.12")
    system.library("liburing", "2.1")
    system.library("openssl", "1.1.1w")
    text = system.refusal(*target.split())
    for name, found, minimum in [("Swift", "6.2.4", "6.3"), ("Python", "3.10.12", "3.11"), ("liburing", "2.1", "2.3"),
                                 ("OpenSSL", "1.1.1w", "3.0")]:
        assert f"{name}: found {found}, need {minimum} or newer. " in text if name in needed else name not in text


@pytest.mark.parametrize(("status", "offline"), [("installed", ""), ("not-installed", "1")])
def test_versions_are_checked_when_apt_installs_nothing(system, status, offline):
    system.program("bin/dpkg-query", f"echo {status}")
    system.library("liburing", "2.1")
    assert "liburing: found 2.1" in system.refusal("build", f"OFFLINE={offline}")


@pytest.mark.parametrize(("file", "name"), [
    ("bin/swift", "Swift"), ("bin/python3", "Python"), ("bin/pkg-config", "pkg-config"), ("pkgconfig/yaml-0.1.pc", "libyaml"),
])
def test_what_is_missing_is_named(system, file, name):
    (system.root / file).unlink()
    text = system.refusal("test")
    assert f"{name}: found none" in text and text.count(": found") == 1


def test_a_swift_that_cannot_start_shows_its_error(system):
    system.program("bin/swift", "echo cannot load libncurses >&2; exit 127")
    assert "cannot load libncurses" in system.refusal("lib")


def test_versions_compare_numerically(system):
    system.swift("6.10-dev")
    system.library("liburing", "2.10")
    assert system.builds("test")


def test_the_chosen_swift_is_checked(system):
    system.swift("5.10")
    system.swift("6.3.1", "other/swift")
    assert system.builds("build", "SWIFT=env other/swift")


def test_an_old_virtual_environment_is_named(system):
    system.python("3.10.12", ".venv-test/bin/python")
    assert "Remove .venv-test" in system.refusal("test")


def test_the_build_uses_the_library_that_was_checked(system):
    system.library("liburing", "2.1")
    system.library("liburing", "2.9", "newer", "Cflags: -I/new/include\nLibs: -L/new/lib -luring")
    assert "-Xcc -I/new/include -Xlinker -L/new/lib -Xlinker -rpath=/new/lib" in system.builds("build", "PKG_CONFIG_PATH=newer")


def test_system_libraries_add_no_flags(system):
    assert re.fullmatch(r"build -c release --target Shipped --jobs \d+\n", system.builds("build"))


def test_the_header_of_liburing_overrules_its_stated_version(system):
    system.write("include/liburing.h", "")
    assert "liburing: found 2.3 without io_uring_submit_and_get_events" in system.refusal("build")
    system.library("liburing", "2.2")
    system.write("include/liburing.h", "int io_uring_submit_and_get_events(struct io_uring *ring);")
    assert system.builds("build")


def test_only_the_tests_need_a_recent_nghttp2(system):
    system.library("libnghttp2", "1.43.0")
    assert "nghttp2: found 1.43.0, need 1.61" in system.refusal("quick")
    assert system.builds("build")


@pytest.mark.parametrize("script", ["install", "deb"])
@pytest.mark.parametrize("needs_swift", [True, False])
def test_packaging_warns_once_if_the_binaries_need_swift(tmp_path, script, needs_swift):
    def run(*command):
        return subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=True)

    if script == "deb" and not shutil.which("dpkg-shlibdeps"):
        pytest.skip("needs dpkg-dev")
    # The man pages need a help text. That it names the library must not cause a warning.
    (tmp_path / "main.c").write_text(
        '#include <stdio.h>\nint main(void) { puts("USAGE:\\n libswiftCore.so\\nCOMMANDS:\\n a  b\\nGLOBAL FLAGS:\\n c"); }')
    run("gcc", "-shared", "-fPIC", "main.c", "-o", "libswiftCore.so")
    runtime = ["-L.", f"-Wl,--no-as-needed,-rpath={tmp_path}", "-lswiftCore"] if needs_swift else []
    run("gcc", "main.c", "-o", "needletail", *runtime)
    for name in ("needletailctl", "needletail-bench"):
        shutil.copy(tmp_path / "needletail", tmp_path / name)
    for name in ("needletail", "needletailctl", "needletail-bench"):
        (tmp_path / f"{name}.product").mkdir()
        (tmp_path / f"{name}.product/Objects.LinkFileList").touch()
    done = run(ROOT / "packaging" / script, tmp_path, tmp_path / "out", *(["1.0"] if script == "deb" else []))
    assert done.stderr.count("warning") == done.stderr.count("`make static`") == needs_swift
    assert "warning" not in done.stdout
