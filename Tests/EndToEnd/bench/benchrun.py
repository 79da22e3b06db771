"""Runs needletail-bench for the test modules. conftest.py provides it as the `bench` fixture."""

import json
import re
import shlex
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from bench.report import written
from harness import Process, eventually
from harness.servers import environment

Row = dict[str, Any]


def with_defaults(flags: str, defaults: dict[str, str]) -> str:
    """Adds only the defaults that `flags` lacks, because the benchmark measures every value of a repeated list."""
    given = {word.partition("=")[0] for word in shlex.split(flags)}
    return " ".join([*(f"{name} {value}" for name, value in defaults.items() if name not in given), flags])


@dataclass
class Run:
    rows: list[Row]
    # Standard output and standard error.
    text: str

    def values(self, *names: str) -> list[Any]:
        """These fields of every measurement, sorted, because the order of configurations is random."""
        return sorted(row[names[0]] if len(names) == 1 else tuple(row[name] for name in names) for row in self.rows)


class Bench:
    """Runs needletail-bench in a directory. Needletail is started through a script that records each command line."""

    def __init__(self, tools: Path, programs: Path, directory: Path) -> None:
        self.program, self.directory = tools / "needletail-bench", directory
        self.out, self.log, self.wrapper = directory / "out.jsonl", directory / "starts", directory / "recorded"
        self.log.touch()
        self.wrapper.write_text(f'#!/bin/sh\necho "$*" >> {shlex.quote(str(self.log))}\n'
                                f'exec {shlex.quote(str(programs / "needletail"))} "$@"\n')
        self.wrapper.chmod(0o755)

    def starts(self) -> list[str]:
        """The client URL of every start of a Needletail member."""
        return re.findall(r"--listen-client-urls (\S+)", self.log.read_text())

    def run(self, arguments: str, stderr: int = subprocess.PIPE, **variables: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run([self.program, *shlex.split(arguments)], cwd=self.directory, env=environment() | variables, text=True,
                              stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=stderr, timeout=300)

    def call(self, arguments: str, status: int | None = 0, **variables: str) -> str:
        """The output of a command that must exit with `status`, unless that is None."""
        done = self.run(arguments, subprocess.STDOUT, **variables)
        assert status in (None, done.returncode), done.stdout
        return done.stdout

    def with_options(self, arguments: str) -> str:
        servers = "" if arguments.startswith("engine") else f"--no-pin --needletail {shlex.quote(str(self.wrapper))}"
        return f"{arguments} {servers} --dir . --out {self.out.name}"

    def measure(self, arguments: str, status: int = 0, **variables: str) -> Run:
        """A run that succeeds must have measurements, and no failed requests unless it has events."""
        self.out.unlink(missing_ok=True)
        text = self.call(self.with_options(arguments), status, **variables)
        lines = self.out.read_text().splitlines() if self.out.exists() else []
        rows = [row for row in map(json.loads, lines) if "test" in row]
        assert bool(rows) == (status == 0), text
        assert all(row["errors"] == 0 or "events" in row for row in rows), text
        return Run(rows, text)

    @staticmethod
    def short(flags: str) -> str:
        """Flags in `flags` override the defaults here."""
        workload = {} if "--data-file" in flags or "--workload-file" in flags else {"--n": "50", "--tests": "get"}
        return "server " + with_defaults(flags, {"--reps": "1", "--seconds": "0.05", "--loads": "2x2"} | workload)

    def server(self, flags: str, status: int = 0, **variables: str) -> Run:
        return self.measure(self.short(flags), status, **variables)

    @contextmanager
    def running(self, flags: str) -> Iterator[list[str]]:
        """Yields the members' URLs once the records are loaded. The measurement lasts until the block ends."""
        process = Process(str(self.directory / "bench.log"))
        process.launch([str(self.program), *shlex.split(self.with_options(self.short(f"--seconds 600 {flags}")))], cwd=self.directory)
        with process:
            assert eventually(lambda: "loaded" in process.log() or not process.alive(), 90) and process.alive(), process.log()
            try:
                yield sorted(set(self.starts()))
                assert process.alive(), process.log()
            finally:
                # After SIGKILL, the benchmark's cgroups would remain.
                process.stop()

    def analyze(self, command: str, *files: list[Row], options: str = "", first: Row | None = None) -> subprocess.CompletedProcess[str]:
        """Runs `report` or `compare` on result files with these rows."""
        paths = [written(str(self.directory), f"run{i}", lines, first) for i, lines in enumerate(files)]
        return self.run(shlex.join([command, *paths, *options.split()]))

    def report(self, lines: list[Row], options: str = "", first: Row | None = None) -> str:
        done = self.analyze("report", lines, options=options, first=first)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def results(self, lines: list[Row], options: str = "") -> dict[tuple[str, str], Row]:
        found = json.loads(self.report(lines, f"--format json {options}"))["results"]
        return {(row["configuration"], row["metric"]): row for row in found}

    def compare(self, old: list[Row], new: list[Row], options: str = "") -> int:
        return self.analyze("compare", old, new, options=options).returncode
