"""The skips that CI accepts. Any other skip fails there, because it would hide a test that never runs."""

import os
import re

# Each pattern matches the start of a pytest skip reason, or of a script's "check: reason".
# Only limits of the kernel or the container belong here. A missing tool does not: `make deps-test` must install it.
ALLOWED_SKIPS = {
    "the kernel lacks the file system, or mounting is denied": r"a full (tmpfs|ext4|xfs|btrfs): cannot be mounted here: mount ",
    "mounting is denied": r"cannot mount a file system: mount ",
    "network namespaces, veth or routing rules are unavailable": r"members on hosts of their own: (unshare:|ip |nsenter |sh -ec )",
    "user, network or mount namespaces are unavailable": r"cannot create a private network: (unshare|mount|RTNETLINK)",
    "PID namespaces are unavailable": r"cannot create a PID namespace: unshare",
    "cgroups are read-only": r"cannot create a cgroup",
    "the temporary directory is in memory": r"tmpfs has no disk",
    "mount namespaces are unavailable": r"a start without /proc: no mounts of its own",
}


def skip_error(reason: str) -> str | None:
    """The failure message for a skip with this reason, or None if the skip is accepted."""
    if os.environ.get("CI") != "true" or any(re.match(pattern, reason) for pattern in ALLOWED_SKIPS.values()):
        return None
    return f"unexpected skip in CI: {reason}\nRemove the cause, or add the reason to Tests/EndToEnd/harness/skips.py."
