"""Reports the progress of a long copy on standard error."""

import sys
import time
from typing import Self


class Progress:
    """A terminal gets one line that changes. A log gets a line now and then."""

    def __init__(self, title: str, total: int) -> None:
        self.title, self.total, self.done = title, total, 0
        self.interval, self.end = (0.2, "\r") if sys.stderr.isatty() else (10.0, "\n")
        self.due = time.monotonic() + self.interval

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.write("\n")

    def show(self, done: int) -> None:
        self.done = done
        if (now := time.monotonic()) >= self.due:
            self.due = now + self.interval
            self.write(self.end)

    def write(self, end: str) -> None:
        percent = 100 * self.done // self.total if self.total else 100
        print(f"{self.title}: {self.done} of {self.total} entries ({percent}%)", end=end, file=sys.stderr, flush=True)
