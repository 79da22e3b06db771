"""Processes that open a database with the module of this release, or with the one that `.ci/previous-release` builds."""

import json
import os
import subprocess
import sys
from pathlib import Path
from typing import Any, Self

import needletail

ROOT = Path(__file__).resolve().parents[2]
CURRENT, PREVIOUS = "current", "0.7.0"
PREVIOUS_SITE = ROOT / ".build-released/bee9342/site"


class Process:
    """Evaluates expressions, which can use `needletail`. The end of a `with` block kills the process."""

    def __init__(self, release: str) -> None:
        variables = dict(os.environ)
        if release != CURRENT:
            assert PREVIOUS_SITE.exists(), f"{PREVIOUS_SITE} is missing: run `.ci/previous-release`"
            variables["PYTHONPATH"] = str(PREVIOUS_SITE)
        self.name = release
        self.child = subprocess.Popen([sys.executable, __file__], env=variables, text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        assert self("needletail.__version__") == (needletail.__version__ if release == CURRENT else release)

    def open(self, path: Path, **options: bool) -> None:
        """Later expressions can use `env`."""
        self(f"(env := needletail.open({str(path)!r}, **{options}))")

    def __call__(self, expression: str) -> Any:
        # pytest shows this trace after a failure.
        print(f"{self.child.pid} {self.name}: {expression}")
        print(expression, file=self.child.stdin, flush=True)
        assert self.child.stdout
        line = self.child.stdout.readline()
        assert line, f"{self.name} ended with status {self.child.wait()}"
        response = json.loads(line)
        if "error" in response:
            raise RuntimeError(f"{self.name}: {response['error']}")
        return response["result"]

    def kill(self) -> None:
        self.child.kill()
        self.child.communicate()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        if self.child.returncode is None:
            self.kill()


def serve() -> None:
    names: dict[str, Any] = {"needletail": needletail}
    for line in sys.stdin:
        try:
            response = {"result": eval(line, names)}
        except needletail.Error as error:
            response = {"error": repr(error)}
        print(json.dumps(response, default=repr), flush=True)


if __name__ == "__main__":
    serve()
