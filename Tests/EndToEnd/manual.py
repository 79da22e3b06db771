"""The manual's commands, run as they stand: those of each page in an empty folder. And what its pages name: flags, metrics, links."""

import glob
import os
import re
import signal
import subprocess
import urllib.request

from harness import Server, free_port, main
from harness.servers import ROOT, environment

# These start a server themselves.
ALONE = ["README.md", "docs/operate/configuration.md", "docs/operate/operations.md", "docs/operate/security.md"]
BESIDE_A_SERVER = ["docs/develop/http.md", "docs/develop/etcd.md"]

# `make` is only asked whether it knows what it is to make. Nobody types so fast that a server is stopped before it has started.
# Whatever fails ends the page; no server outlives it.
PRELUDE = r"""
make() { command make --dry-run --directory "$ROOT" "$@" > make.log; }
kill() { needletailctl endpoint health > /dev/null 2>&1 || true; builtin kill "$@"; }
end() {
  status=$?
  trap - ERR
  set +e
  while running=$(jobs -pr) && [ "$running" ]; do
    builtin kill $running
    sleep 0.1
  done
  exit "$status"
}
trap 'echo "exit status $?: $BASH_COMMAND"' ERR
trap end EXIT
set -e
"""


def read(page):
    with open(os.path.join(ROOT, page), encoding="utf-8") as file:
        return file.read()


def run_page(report, programs, folder, page, port, variables):
    commands = "".join(re.findall(r"^```sh\n(.*?)^```$", read(page), re.M | re.S))
    place = os.path.join(folder, page.replace("/", "-"))
    os.makedirs(os.path.join(place, ".build"))
    os.mkdir(os.path.join(place, "fast"))
    os.symlink(os.path.dirname(programs.server), os.path.join(place, ".build", "release"))
    ports = {"2379": str(port), "2380": str(free_port())}
    commands = re.sub("2379|2380", lambda found: ports[found[0]], commands).replace("/mnt/fast", os.path.join(place, "fast"))
    path = os.path.dirname(programs.server) + os.pathsep + os.environ["PATH"]
    shell = subprocess.Popen(
        ["bash", "-c", PRELUDE + commands], cwd=place, env=environment() | variables | {"PATH": path, "ROOT": ROOT},
        stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, start_new_session=True)
    try:
        output, _ = shell.communicate(timeout=60)
    except subprocess.TimeoutExpired:
        os.killpg(shell.pid, signal.SIGKILL)
        output = shell.communicate()[0] + "\nstill running after a minute"
    report.check(commands and shell.returncode == 0, f"{page}: its commands run", output)
    return output


def check_flags(report, programs):
    """Flags in running text are flags of one of the programs."""
    helps = [[programs.server], *([programs.server, group, command] for group, command in [
        ("db", "backup"), ("db", "compact"), ("wal", "repair")]), [programs.ctl], [programs.ctl, "compaction"],
             [programs.ctl, "snapshot", "restore"]]
    known = "".join(subprocess.run([*words, "--help"], capture_output=True, text=True).stdout for words in helps)
    for page in [*ALONE, *BESIDE_A_SERVER, "docs/reference/limits.md"]:
        unknown = {flag for flag in re.findall(r"`(--[a-z0-9-]+)", read(page)) if not re.search(flag + r"\b(?!-)", known)}
        report.check(not unknown, f"{page}: its flags exist", unknown)


def check_metrics(report, server):
    with urllib.request.urlopen(f"{server.url}/metrics", timeout=10) as answer:
        known = answer.read().decode()
    named = set(re.findall(r"\b(?:etcd|needletail)_[a-z_]+", read("docs/operate/operations.md")))
    report.check(len(named) > 5 and not [name for name in named if name not in known], "the metrics that it names exist",
                 [name for name in named if name not in known])


def anchors(page):
    """As GitHub makes them of headings."""
    headings = re.findall(r"^#+ (.*)$", re.sub(r"^```.*?^```$", "", read(page), flags=re.M | re.S), re.M)
    return {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings}


def check_links(report):
    pages = ["README.md", "CONTRIBUTING.md", "SECURITY.md", *sorted(glob.glob("docs/**/*.md", root_dir=ROOT, recursive=True))]
    broken = []
    for page in pages:
        for link in re.findall(r"\]\(([^)\s]+)\)", read(page)):
            if "://" in link:
                continue
            path, _, anchor = link.partition("#")
            target = os.path.normpath(os.path.join(os.path.dirname(page), path)) if path else page
            if not os.path.exists(os.path.join(ROOT, target)) or (anchor and anchor not in anchors(target)):
                broken.append(f"{page}: {link}")
    report.check(not broken, "links between pages lead somewhere", "\n".join(broken))


def run(report, programs, folder, options, rng):
    for page in ALONE:
        port = free_port()
        variables = {"ETCD_LISTEN_CLIENT_URLS": f"http://127.0.0.1:{port}", "ETCDCTL_ENDPOINTS": f"127.0.0.1:{port}"}
        output = run_page(report, programs, folder, page, port, variables)
        if page == "README.md":
            report.check("OK\ngreeting\nhello\n" in output, "and what was put is got", output)
    output = run_page(report, programs, folder, "docs/operate/cluster.md", free_port(), {})
    report.check(output.count("greeting\nhello\n") == 2, "and both ways back from a lost majority keep the data", output)
    with Server(programs.server, os.path.join(folder, "data"), more=["--enable-v2"]) as server:
        for page in BESIDE_A_SERVER:
            if "etcdctl " in read(page) and subprocess.run(["which", "etcdctl"], capture_output=True).returncode:
                report.skip(page, "there is no etcdctl")
            else:
                run_page(report, programs, folder, page, server.port, {})
        check_metrics(report, server)
    check_flags(report, programs)
    check_links(report)


if __name__ == "__main__":
    main("the manual's commands", run)
