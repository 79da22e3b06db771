"""Options, fixtures and scheduling rules for all end-to-end tests."""

import fcntl
import os
import signal
from collections.abc import Generator
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
RUN_LOCK = pytest.StashKey[int]()


def pytest_addoption(parser: pytest.Parser) -> None:
    group = parser.getgroup("needletail")
    group.addoption("--programs", metavar="DIR", default=str(ROOT / ".build/release"),
                    help="shipping build: needletail and needletailctl (default: .build/release)")
    group.addoption("--tools", metavar="DIR", default=str(ROOT / ".build-test/release"),
                    help="optimised build with assertions: all four binaries (default: .build-test/release)")


def pytest_configure(config: pytest.Config) -> None:
    # A shell starts background jobs with these signals ignored, and every child process would inherit that.
    for number, default in ((signal.SIGINT, signal.default_int_handler), (signal.SIGQUIT, signal.SIG_DFL)):
        if signal.getsignal(number) == signal.SIG_IGN:
            signal.signal(number, default)
    if hasattr(config, "workerinput"):
        # The temporary directories of all xdist workers of one run have the same parent.
        config.stash[RUN_LOCK] = os.open(Path(config.option.basetemp).parent, os.O_RDONLY)


def build_directory(config: pytest.Config, option: str) -> Path:
    directory = (config.invocation_params.dir / str(config.getoption(option))).resolve()
    if not os.access(directory / "needletail", os.X_OK):
        pytest.fail(f"{directory} has no needletail binary; run `make test-end-to-end` or pass {option}=DIR", pytrace=False)
    return directory


@pytest.fixture(scope="session")
def programs(pytestconfig: pytest.Config) -> Path:
    """The directory of the shipping build: needletail and needletailctl."""
    return build_directory(pytestconfig, "--programs")


@pytest.fixture(scope="session")
def tools(pytestconfig: pytest.Config) -> Path:
    """The directory of the build with assertions: needletail, needletailctl, needletail-bench and needletail-sim."""
    return build_directory(pytestconfig, "--tools")


def runs_alone(item: pytest.Item) -> bool:
    return item.get_closest_marker("alone") is not None


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    # A worker that waits for the exclusive lock is idle, so all parallel tests come first.
    items.sort(key=runs_alone)


# This is the outermost wrapper, so waiting for the lock does not count towards a test's time limit.
@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_protocol(item: pytest.Item, nextitem: pytest.Item | None) -> Generator[None, object, object]:
    """Enforces the `alone` marker across xdist workers with a readers-writer lock."""
    lock = item.config.stash.get(RUN_LOCK, None)
    if lock is None:
        return (yield)
    fcntl.flock(lock, fcntl.LOCK_EX if runs_alone(item) else fcntl.LOCK_SH)
    try:
        return (yield)
    finally:
        # The lock is kept between parallel tests, because servers of module fixtures keep running there.
        if runs_alone(item) or nextitem is None or runs_alone(nextitem):
            fcntl.flock(lock, fcntl.LOCK_UN)
