"""The skips that CI accepts. Any other skip fails there, because it would hide a test that never runs.

.ci/unit-tests and python/tests load this file by its path, because importing `harness` installs signal handlers.
"""

import os
import re
from collections.abc import Generator

# Each pattern matches the start of the reason of a pytest or Swift test, or of a script's "check: reason".
# Limits of the kernel, the container or the user belong here. A missing tool does not: .ci/dependencies must install it.
ALLOWED_SKIPS = {
    "`make release-check` runs the test": r"NEEDLETAIL_IMAGES is not set",
    "Jepsen's histories have no licence, so a clone lacks them": r"no jepsen-etcd in ",
    "the user is not root": r"needs root$",
    "the kernel lacks the file system, or mounting is denied": r"a full (tmpfs|ext4|xfs|btrfs): cannot be mounted here: mount ",
    "mounting is denied": r"cannot mount a file system: mount ",
    "network namespaces, veth or routing rules are unavailable": r"members on hosts of their own: (unshare:|ip |nsenter |sh -ec )",
    "user, network or mount namespaces are unavailable": r"cannot create a private network: (unshare|mount|RTNETLINK)",
    "PID namespaces are unavailable": r"cannot create a PID namespace: unshare",
    "cgroups are read-only": r"cannot create a cgroup",
    "the temporary directory is in memory": r"tmpfs has no disk",
    "mount namespaces are unavailable": r"a start without /proc: no mounts of its own|cannot create a mount namespace",
    "io_uring is denied, or Linux is older than 6.0": r"([^:]+: )?io_uring is unavailable",
    "cachestat is denied, or Linux is older than 6.5": r"cachestat is unavailable",
    "the machine has another file system": r"the temporary directory is not on ext4",
}


def skip_error(reason: str) -> str | None:
    """The failure message for a skip with this reason, or None if the skip is accepted."""
    if os.environ.get("CI") != "true" or any(re.match(pattern, reason) for pattern in ALLOWED_SKIPS.values()):
        return None
    return f"unexpected skip in CI: {reason}\nRemove the cause, or add the reason to Tests/EndToEnd/harness/skips.py."


def skip_plugin() -> object:
    """A pytest plugin that fails each test or module whose skip is not accepted."""
    # .ci/unit-tests runs without pytest.
    import pytest

    class Plugin:
        @pytest.hookimpl(wrapper=True, tryfirst=True)
        def pytest_runtest_makereport(self) -> Generator[None, pytest.TestReport | pytest.CollectReport, object]:
            report = yield
            # pytest also reports an expected failure as skipped, but without this tuple of file, line and reason.
            if report.skipped and isinstance(report.longrepr, tuple):
                if error := skip_error(report.longrepr[2].removeprefix("Skipped: ")):
                    report.outcome = "failed"
                    report.longrepr = error
            return report

        pytest_make_collect_report = pytest_runtest_makereport

    return Plugin()
