"""Installs the package as users do, in a new virtual environment outside the checkout, and runs the manual's examples."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
EXAMPLE_OUTPUT = ["b'red'\nb'apple' b'red'\nb'apricot' b'orange'\n", "[(b'apricot', b'orange')]\n2\n2\n", "b'0.40'\n",
                  "fork 800000\nspawn 800000\n", "visit 1\n"]


class VirtualEnvironment:
    """Its PATH holds only its own programs, and it inherits no loader or Python settings."""

    def __init__(self, directory):
        self.directory, self.python = directory, directory / "venv/bin/python"
        self.variables = {"PATH": str(self.python.parent)}
        subprocess.run([sys.executable, "-m", "venv", "--without-pip", directory / "venv"], check=True)

    def install(self, source, variables=None):
        command = [sys.executable, "-m", "pip", "--python", self.python, "install", "--no-index", "--no-cache-dir", source]
        return subprocess.run(command, env=variables or self.variables, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)

    def run(self, *arguments):
        return subprocess.check_output([self.python, *arguments], cwd=self.directory, env=self.variables, text=True)

    def check_example(self):
        examples = re.findall(r"^```python\n(.*?)^```", (ROOT / "docs/develop/python.md").read_text(encoding="utf-8"), re.M | re.S)
        for example, expected in zip(examples, EXAMPLE_OUTPUT, strict=True):
            (self.directory / "example.py").write_text(example)
            assert self.run(*["-m", "needletail", "run"] * ("import lmdb" in example), "example.py") == expected


@pytest.fixture
def venv(tmp_path):
    assert not tmp_path.is_relative_to(ROOT)
    return VirtualEnvironment(tmp_path)


def test_the_wheel_works_without_swift(venv):
    [wheel] = Path(os.environ.get("NEEDLETAIL_DIST", ROOT / "dist")).glob("*.whl")
    assert re.fullmatch(r"needletail-[\d.]+-cp311-abi3-manylinux.+\.whl", wheel.name)
    done = venv.install(wheel)
    assert done.returncode == 0, done.stdout
    venv.check_example()
    # A run path could still lead the loader to this machine's Swift.
    libraries = set(re.findall(r"/\S+\.so\S*", venv.run("-c", "import needletail; print(open('/proc/self/maps').read())")))
    [engine] = [path for path in libraries if "libneedletail" in path]
    assert Path(engine).is_relative_to(venv.directory)
    assert not [path for path in libraries if re.match("libswift|libdispatch|libFoundation", Path(path).name)]


def test_the_wheel_suits_rhel_9():
    [wheel] = Path(os.environ.get("NEEDLETAIL_DIST", ROOT / "dist")).glob("*.whl")
    assert min(int(minor) for minor in re.findall(r"manylinux_2_(\d+)", wheel.name)) <= 34


def test_a_build_without_swift_says_so(venv):
    done = venv.install(ROOT)
    assert done.returncode != 0
    assert "requires Swift 6.3" in done.stdout


@pytest.mark.soak
@pytest.mark.timeout(3600)
def test_installation_from_git(venv):
    """pip builds the last commit, not the working tree."""
    variables = {name: value for name, value in os.environ.items() if name not in ("NEEDLETAIL_LIB", "PYTHONPATH", "MAKEFLAGS")}
    done = venv.install(f"git+{ROOT.as_uri()}", variables)
    assert done.returncode == 0, done.stdout
    venv.check_example()
