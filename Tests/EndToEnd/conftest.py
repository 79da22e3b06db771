"""Options, fixtures and scheduling rules for all end-to-end tests."""

import fcntl
import itertools
import os
import signal
import tempfile
import textwrap
from collections.abc import Callable, Generator, Iterator
from pathlib import Path

import pytest
from bench.benchrun import Bench
from harness import crashes
from harness.catalog import DIRECTORY, SCRIPTS
from harness.certificates import CA, make_certificates
from harness.clock import Clock
from harness.launcher import Launcher, launching
from harness.node import Node
from harness.released import previous_server
from harness.servers import new_crashes
from harness.skips import skip_plugin
from harness.steps import SHARDS, STRIDE, Steps
from harness.testbed import Testbed

ROOT = DIRECTORY.parents[1]
SCRIPT_MODULE = DIRECTORY / "test_scripts.py"
RUN_LOCK = pytest.StashKey[int]()


def pytest_addoption(parser: pytest.Parser) -> None:
    group = parser.getgroup("needletail")
    group.addoption("--programs", metavar="DIR", default=str(ROOT / ".build/release"),
                    help="shipping build: needletail and needletailctl (default: .build/release)")
    group.addoption("--tools", metavar="DIR", default=str(ROOT / ".build-test/release"),
                    help="build with assertions: all four binaries (default: .build-test/release)")
    group.addoption("--scripts", metavar="NAMES", default="",
                    help="run only these scripts, test modules or directories, separated by spaces")


def module_names(path: Path) -> set[str]:
    """The names that select a test module: its own and its directory's."""
    return {path.stem, *path.relative_to(DIRECTORY).parts[:-1]}


def all_module_names() -> set[str]:
    return {name for path in DIRECTORY.rglob("test_*.py") for name in module_names(path)}


def selected_names(config: pytest.Config) -> set[str]:
    return {Path(name).name.removesuffix(".py") for name in config.getoption("--scripts").split()}


def name_listing() -> str:
    lines = []
    for directory in sorted({script.directory for script in SCRIPTS} | {path.parent.name for path in DIRECTORY.glob("*/test_*.py")}):
        lines.append(f"\n{directory}")
        for script in SCRIPTS:
            if script.directory == directory:
                lines.append(f"  {script.name:21} {script.description}{f' (needs {script.needs})' if script.needs else ''}")
        modules = " ".join(sorted(path.stem for path in (DIRECTORY / directory).glob("test_*.py")))
        lines += textwrap.wrap(modules, 120, initial_indent="  ", subsequent_indent="  ")
    return "Name a directory, or a script or test module in it:\n" + "\n".join(lines)


def pytest_configure(config: pytest.Config) -> None:
    if unknown := selected_names(config) - {script.name for script in SCRIPTS} - all_module_names():
        raise pytest.UsageError(f"unknown test name: {', '.join(sorted(unknown))}\n{name_listing()}")
    config.pluginmanager.register(skip_plugin())
    # The harness turns SIGTERM into SystemExit. pytest would count that as one failed test and continue.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    # A shell starts background jobs with these signals ignored, and every child process would inherit that.
    for number, default in ((signal.SIGINT, signal.default_int_handler), (signal.SIGQUIT, signal.SIG_DFL)):
        if signal.getsignal(number) == signal.SIG_IGN:
            signal.signal(number, default)
    records = tempfile.TemporaryDirectory(prefix="needletail-crashes-")
    config.add_cleanup(records.cleanup)
    crashes.record_in(records.name)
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


@pytest.fixture(scope="session")
def previous_release() -> Path:
    """The server of the previous release."""
    return previous_server()


@pytest.fixture(scope="session")
def certificates(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A directory of certificates and keys. The tests share it, so none may change it."""
    return make_certificates(tmp_path_factory.mktemp("certificates"))


@pytest.fixture
def launcher(programs: Path, tmp_path: Path) -> Iterator[Launcher]:
    with launching(programs, tmp_path) as started:
        yield started


@pytest.fixture
def clock(tmp_path: Path) -> Clock:
    return Clock(tmp_path)


@pytest.fixture
def clocked_launcher(tools: Path, tmp_path: Path, clock: Clock) -> Iterator[Launcher]:
    """Starts servers from the build with assertions, which follow `clock`."""
    with launching(tools, tmp_path, clock) as started:
        yield started


@pytest.fixture
def bench(tools: Path, programs: Path, tmp_path: Path) -> Bench:
    return Bench(tools, programs, tmp_path)


@pytest.fixture
def ca(tmp_path: Path) -> CA:
    return CA(tmp_path / "ca")


@pytest.fixture(scope="module")
def module_launcher(programs: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Launcher]:
    """For servers that the tests of a module share."""
    with launching(programs, tmp_path_factory.mktemp("shared")) as started:
        yield started


@pytest.fixture(scope="module")
def module_ca(module_launcher: Launcher) -> CA:
    return CA(module_launcher.root / "ca")


@pytest.fixture
def new_testbed(tools: Path, tmp_path: Path) -> Callable[[str], Testbed]:
    """Creates testbeds for a test that needs several. Their members run the build with assertions."""
    return lambda name: Testbed(Path(tools, "needletail"), tmp_path / name)


@pytest.fixture
def testbed(new_testbed: Callable[[str], Testbed]) -> Iterator[Testbed]:
    with new_testbed("cluster") as created:
        yield created


@pytest.fixture
def server(testbed: Testbed) -> Node:
    """A single-member cluster that is not started, and never gets a peer."""
    return testbed.single()


@pytest.fixture(params=range(SHARDS if STRIDE == 1 else 1), ids=lambda shard: f"shard{shard}" if STRIDE == 1 else "sample")
def steps(request: pytest.FixtureRequest) -> Steps:
    if STRIDE == 1:
        return Steps(itertools.count(1 + request.param, SHARDS), finds_last=False)
    return Steps(itertools.chain([1, 2], itertools.count(3, STRIDE)), finds_last=True)


def runs_alone(item: pytest.Item) -> bool:
    return item.get_closest_marker("alone") is not None


def uses_module_fixture(item: pytest.Item) -> bool:
    definitions = item._fixtureinfo.name2fixturedefs.values() if isinstance(item, pytest.Function) else ()
    return any(definition[-1].scope == "module" for definition in definitions)


def script_names(item: pytest.Item) -> set[str]:
    """The names that select a script: its own and its directory's. Empty for any other test."""
    if isinstance(item, pytest.Function) and item.path == SCRIPT_MODULE:
        return {item.callspec.id, next(script.directory for script in SCRIPTS if script.name == item.callspec.id)}
    return set()


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Leaves unselected modules unimported, so that they cannot fail or skip a run of other tests."""
    names = selected_names(config)
    if names and collection_path.match("test_*.py") and collection_path != SCRIPT_MODULE:
        return None if names & module_names(collection_path) else True
    return None


# xdist reads the group markers in its own implementation of this hook.
@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if names := selected_names(config):
        items[:] = [item for item in items if names & (script_names(item) | module_names(item.path))]
    # Every worker would otherwise start the servers of a module's fixtures again.
    for item in filter(uses_module_fixture, items):
        item.add_marker(pytest.mark.xdist_group(item.path.stem))
    # The long tests start first, so that no worker is idle at the end. A worker that waits for the exclusive lock is idle too.
    items.sort(key=lambda item: (runs_alone(item), not script_names(item), not uses_module_fixture(item)))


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


def fail_after_crash(report: pytest.TestReport) -> None:
    if crashed := new_crashes():
        report.longrepr = f"{crashed}\n{report.longreprtext}"
        report.outcome = "failed"
        # pytest's exit status ignores a failure that has this attribute.
        vars(report).pop("wasxfail", None)


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport() -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    fail_after_crash(report)
    return report


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """Prints each script's summary line and skipped checks, because pytest counts a whole script as one test."""
    summaries = [
        str(value)
        for outcome in ("passed", "skipped", "failed")
        for report in terminalreporter.stats.get(outcome, [])
        for key, value in getattr(report, "user_properties", [])
        if key == "script_summary"
    ]
    if summaries:
        terminalreporter.section("checks in scripts")
        terminalreporter.line("\n".join(summaries))
