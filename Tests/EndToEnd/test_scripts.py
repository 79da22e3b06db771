"""Runs each script of harness/catalog.py as a subprocess."""

import os
import re
import subprocess
import sys
import tempfile
import time

import pytest
from harness.catalog import DIRECTORY, SCRIPTS
from harness.skips import skip_error

TIME_LIMIT_SECONDS = 30 * 60
SUMMARY = re.compile(r"^(\d+) passed, (\d+) failed(?:, (\d+) skipped)?$", re.MULTILINE)
# One skipped check, or a whole skipped script.
SKIP = re.compile(r"^(?:  skip  |\S+\.py: skipped: )(.*)$", re.MULTILINE)


def run(command):
    """Returns the exit status and the output. The status is None if the time limit was exceeded."""
    # A pipe would stay open as long as any leaked server runs.
    with tempfile.TemporaryFile("w+", errors="replace") as output:
        variables = os.environ | {"PYTHONPATH": str(DIRECTORY)}
        process = subprocess.Popen(command, env=variables, stdin=subprocess.DEVNULL, stdout=output, stderr=subprocess.STDOUT)
        try:
            status = process.wait(TIME_LIMIT_SECONDS)
        except subprocess.TimeoutExpired:
            status = None
        finally:
            stop(process)
        output.seek(0)
        return status, output.read()


def stop(process):
    # SIGTERM lets the script stop its servers and unmount its disks.
    process.terminate()
    try:
        process.wait(30)
    except subprocess.TimeoutExpired:
        process.kill()
        process.wait()


def arguments(script, request):
    # A script needs only the builds that its arguments name.
    builds = {name: request.getfixturevalue(name) for name in ("programs", "tools") if f"{{{name}}}" in script.arguments}
    return [word.format(**builds) for word in script.arguments.split()]


@pytest.mark.timeout(TIME_LIMIT_SECONDS + 60)
@pytest.mark.parametrize(
    "script", [pytest.param(script, id=script.name, marks=[pytest.mark.smoke] if script.smoke else []) for script in SCRIPTS]
)
def test_script(script, request):
    started = time.monotonic()
    status, output = run([sys.executable, "-m", script.module, *arguments(script, request)])
    print(output, end="")
    if status is None:
        pytest.fail(f"{script.name} exceeded its time limit of {TIME_LIMIT_SECONDS} s", pytrace=False)
    summaries = list(SUMMARY.finditer(output))
    if not summaries:
        pytest.fail(f"{script.name} exited with status {status} and printed no summary line", pytrace=False)

    summary = summaries[-1]
    passed, failed, skipped = (int(count or 0) for count in summary.groups())
    reasons = SKIP.findall(output)
    lines = [f"{summary[0]:36} {time.monotonic() - started:4.0f} s  {script.name}", *(f"  skip  {reason}" for reason in reasons)]
    request.node.user_properties.append(("script_summary", "\n".join(lines)))

    if status != 0 or failed or not passed + skipped:
        pytest.fail(f"{script.name} exited with status {status}: {summary[0]}", pytrace=False)
    if len(reasons) < skipped:
        pytest.fail(f"{script.name} skipped {skipped} checks but printed {len(reasons)} reasons", pytrace=False)
    if errors := [error for reason in reasons if (error := skip_error(reason))]:
        pytest.fail("\n".join(errors), pytrace=False)
    if not passed:
        pytest.skip("; ".join(reasons))
