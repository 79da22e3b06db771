"""Processes that open a database with the module of this release, or with the one that `.ci/previous-release` builds."""

import importlib
import json
import os
import signal
import subprocess
import sys
from pathlib import Path
from typing import Any, Self

import needletail

ROOT = Path(__file__).resolve().parents[2]
CURRENT, PREVIOUS = "current", "0.7.0"
BUILDS = {
    PREVIOUS: ROOT / ".build-released/bee9342",
    CURRENT: ROOT / ".build-test/release",
}


class Process:
    """Evaluates expressions, which can use `env` and the names in `module`. The end of a `with` block kills the process."""

    def __init__(self, release: str, module: str, path: Path, **options: bool) -> None:
        variables = dict(os.environ)
        if release != CURRENT:
            site = BUILDS[release] / "site"
            assert site.exists(), f"{site} is missing: run `.ci/previous-release`"
            variables["PYTHONPATH"] = str(site)
        self.name = f"{release} {options}"
        self.child = subprocess.Popen([sys.executable, __file__, module], env=variables, text=True,
                                      stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        assert self("needletail.__version__") == (needletail.__version__ if release == CURRENT else release)
        self(f"(env := needletail.open({str(path)!r}, **{options}))")

    def send(self, expression: str) -> None:
        # pytest shows this trace after a failure.
        print(f"{self.child.pid} {self.name}: {expression}")
        print(expression, file=self.child.stdin, flush=True)

    def __call__(self, expression: str) -> Any:
        self.send(expression)
        assert self.child.stdout
        line = self.child.stdout.readline()
        assert line, f"{self.name} ended with status {self.child.wait()}"
        return self._result(line)

    def _result(self, line: str) -> Any:
        response = json.loads(line)
        if "error" in response:
            raise RuntimeError(f"{self.name}: {response['error']}")
        return response["result"]

    def exit(self) -> None:
        """Ends the program normally, without a call of `close`."""
        self._await_status(0)

    def kill(self) -> None:
        self.child.kill()
        self._await_status(-signal.SIGKILL)

    def _await_status(self, expected: int) -> None:
        unread, _ = self.child.communicate()
        print(f"{self.child.pid} {self.name}: status {self.child.returncode}")
        for line in unread.splitlines():
            self._result(line)
        assert self.child.returncode == expected, f"{self.name} ended with status {self.child.returncode}"

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        if self.child.returncode is None:
            self.kill()


def serve(module: str) -> None:
    names = vars(importlib.import_module(module)) | {"needletail": needletail}
    for line in sys.stdin:
        try:
            response = {"result": eval(line, names)}
        except (needletail.Error, AssertionError) as error:
            response = {"error": repr(error)}
        print(json.dumps(response, default=repr), flush=True)


if __name__ == "__main__":
    serve(sys.argv[1])
