"""Runs the `sh` blocks of every page of the manual, and checks the flags, metrics, links and paths that the pages name.

The blocks of a page run in order in one shell, in an empty directory, with the four binaries on PATH.
"""

import contextlib
import difflib
import fnmatch
import glob
import os
import re
import shutil
import signal
import subprocess
import sys
import time

from harness import Failure, free_port, main, start_server
from harness.servers import ROOT, environment
from harness.stores import plan_server
from harness.testbed import wait_for

PAGES = sorted(
    page for pattern in (
        "README.md", "CHANGELOG.md", "CONTRIBUTING.md", "SECURITY.md", "docs/**/*.md", "Tests/README.md", "Tests/Simulation/*.md",
        "perf/results/README.md")
    for page in glob.glob(pattern, root_dir=ROOT, recursive=True))
FLAGS_PAGE = "docs/reference/server-flags.md"
# A page should take less than a minute. The rest is a margin for a busy machine.
TIME_LIMIT_SECONDS = 600
# The ports of three members of `needletail cluster`. Each page gets a free range instead.
PORTS = range(2379, 2401)
# Text that a page's commands must print, and how many times at least.
EXPECTED_OUTPUT = {
    "README.md": ("OK\ngreeting\nhello\n", 1),
    "docs/operate/backup.md": ("greeting\nhello\n", 3),
    "docs/operate/cluster.md": ("greeting\nhello\n", 1),
    "docs/operate/replica.md": ("greeting\nhello\n", 3),
    # The line of `alarm disarm` shows that the alarm was raised.
    "docs/operate/troubleshooting.md": ("alarm:NOSPACE \nOK\n1\n", 1),
    "docs/operate/tuning.md": ("etcd_server_quota_backend_bytes 51539607552\n", 1),
    "docs/start/lookup-service.md": ("added 1, changed 1, deleted 1\n", 1),
    "docs/start/migrating-from-etcd.md": ("greeting\nhello\n", 2),
}
# Flags of other programs that the manual mentions.
FOREIGN_FLAGS = {
    "--keep",  # every script of Tests/EndToEnd
    "--timed",  # every script of Tests/EndToEnd
    "--columns",  # make mutants
    "--starts",  # make mutants
    "--cflags",  # pkg-config
    "--libs",  # pkg-config
    "--control-plane",  # kubeadm
    "--patches",  # kubeadm
    "--for-run",  # python -m needletail convert
    "--no-parallel",  # swift test
    "--sanitize",  # swift build
    "--silent",  # curl
    "--stdio",  # perf report
}
# Flags and metrics that no longer exist, which the changelog may still name.
REMOVED = {"--ask", "--json", "--experimental-lease-reads", "--store-format", "needletail_mvcc_store_format"}
# Top-level directories whose files the manual may name.
SOURCE_DIRECTORIES = ["Sources", "Tests", "Benchmarks", "Fuzz", "Plugins", "proto", "perf", "packaging", "python", "docs", ".ci"]
# Files that the manual tells its reader to create.
READER_FILES = {"Sources/shop/main.swift", "visits.py"}
# Phrases that the manual and the help must not use, with the standard term for each.
DIALECT = {
    r"users (are|aren't|are not) asked for|asks? for users": "authentication is enabled",
    r"most members": "a quorum",
    r"port for others": "peer port",
    r"own frames": "native protocol",
    r"processor time": "CPU time",
    r"encipher(s|ed|ing)?": "encrypt",
    r"(shakes?|shaking|shook) hands": "handshake",
    r"untaken": "unread",
    r"under way|on (its|their) way": "in flight",
    r"in turns": "interleaved",
    r"founds|founding|founders?": "bootstrap",
    r"strangers?": "unauthenticated client",
    r"lone (member|server)s?": "single-member",
    r"whoever": "a noun, such as client or user",
}

# `make` only checks that its target exists, except that `serve` and `cluster` start the binary under test in the background.
# `kill` waits for the server to start, as a reader would. The first failure ends the page, and no server outlives it.
PRELUDE = r"""
make() {
  command make --dry-run --directory "$MANUAL_ROOT" "$@" > make.log || return
  local word target data=./default.needletail flags=
  for word; do
    case $word in
      serve | cluster) target=$word ;;
      DATA=*) data=${word#*=} ;;
      SERVE=*) flags=${word#*=} ;;
    esac
  done
  [ "$target" ] || return 0
  # Both targets use the same port, so the reader has pressed Ctrl-C in between.
  if [ "$served" ] && builtin kill "$served" 2> /dev/null; then wait "$served"; fi
  if [ "$target" = serve ]; then
    needletail --data-dir "$data" $flags > serve.log 2>&1 &
  else
    needletail cluster --port "$MANUAL_PORT" $flags > serve.log 2>&1 &
  fi
  served=$!
  until needletailctl endpoint health > /dev/null 2>&1; do
    builtin kill -0 "$served" || { cat serve.log; return 1; }
    sleep 0.1
  done
}
sudo() { if [ "$1" = make ]; then "$@"; fi; }
systemctl() { :; }
kill() {
  # A page with several endpoints waits by itself, and some of its members are down.
  [[ $ETCDCTL_ENDPOINTS = *,* ]] || needletailctl endpoint health > /dev/null 2>&1 || true
  builtin kill "$@"
}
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
FENCED = re.compile(r"^ *```(\w*)\n(.*?)^ *```$", re.M | re.S)


def read(path):
    with open(os.path.join(ROOT, path), encoding="utf-8", errors="replace") as file:
        return file.read()


def blocks(page, language):
    return [body for kind, body in FENCED.findall(read(page)) if kind == language]


def prose(page):
    return FENCED.sub("", read(page))


def code_spans(page):
    return re.findall(r"`([^`]+)`", prose(page))


def check_pages(report, name, find_problems, pages=PAGES):
    """One check per page, so that a failure names its page. `find_problems(page)` returns strings."""
    with report.part(name):
        for page in pages:
            problems = sorted(set(find_problems(page)))
            report.check(not problems, f"{page}: {name}", "\n".join(problems))


# Commands


def stop_group(shell):
    """Stops the shell and its descendants. SIGTERM comes first, because `needletail cluster` must stop its members."""
    with contextlib.suppress(ProcessLookupError):
        os.killpg(shell.pid, signal.SIGTERM)
        with contextlib.suppress(subprocess.TimeoutExpired):
            shell.wait(15)
        os.killpg(shell.pid, signal.SIGKILL)
    shell.wait()


def run_page(report, binaries, folder, page):
    commands = "".join(blocks(page, "sh"))
    if not commands and page not in EXPECTED_OUTPUT:
        return
    for tool in ("etcd", "etcdctl"):
        if re.search(rf"(^| ){tool} ", re.sub("#.*", "", commands), re.M) and not shutil.which(tool):
            return report.skip(page, f"{tool} is not installed")
    place = os.path.join(folder, page.replace("/", "-"))
    os.makedirs(os.path.join(place, ".build"))
    os.mkdir(os.path.join(place, "fast"))
    os.symlink(binaries, os.path.join(place, ".build", "release"))
    port = free_port(len(PORTS))
    ports = {str(old): str(port + offset) for offset, old in enumerate(PORTS)}
    commands = re.sub(r"\b\d{4}\b", lambda found: ports.get(found[0], found[0]), commands)
    commands = commands.replace("/mnt/fast", os.path.join(place, "fast"))
    if page == "README.md":
        # Its benchmarks have their full size, unlike the manual's.
        commands = commands.replace("needletail-bench server", "needletail-bench server --n 1k --seconds 0.2")
        commands = commands.replace("needletail-bench engine", "needletail-bench engine --thin 100 --reps 1")
    variables = {name: value for name, value in environment().items() if not name.startswith("ETCDCTL_")} | {
        "PATH": binaries + os.pathsep + os.environ["PATH"],
        "PYTHONPATH": os.environ.get("NEEDLETAIL_SITE") or os.path.join(ROOT, ".build-test/python/site"),
        "MANUAL_ROOT": ROOT,
        "MANUAL_PORT": str(port),
        # For commands that rely on the default port.
        "ETCD_LISTEN_CLIENT_URLS": f"http://127.0.0.1:{port}",
        "ETCDCTL_ENDPOINTS": f"127.0.0.1:{port}",
        # A command may directly follow the start of its server.
        "ETCDCTL_DIAL_TIMEOUT": "30s",
        "ETCDCTL_COMMAND_TIMEOUT": "30s",
    }
    started = time.monotonic()
    # A pipe would stay open as long as any leaked server runs.
    with open(place + ".log", "a+", errors="replace") as log:
        shell = subprocess.Popen(
            ["bash", "-c", PRELUDE + commands], cwd=place, env=variables, stdin=subprocess.DEVNULL, stdout=log,
            stderr=subprocess.STDOUT, start_new_session=True)
        try:
            status = shell.wait(TIME_LIMIT_SECONDS)
        except subprocess.TimeoutExpired:
            status = f"still running after {TIME_LIMIT_SECONDS} s"
        finally:
            stop_group(shell)
        log.seek(0)
        output = log.read()
    name = f"{page}: its commands succeed ({time.monotonic() - started:.0f} s)"
    if report.check(status == 0, name, f"{output}\nstatus: {status}") and page in EXPECTED_OUTPUT:
        text, count = EXPECTED_OUTPUT[page]
        report.check(output.count(text) >= count, f"{page}: they print the stored value", output)


# Flags


def help_texts(binaries):
    """The help of the four binaries and of all their subcommands, by command line."""
    texts = {}

    def visit(command, flag="--help"):
        program, *words = command.split()
        texts[command] = subprocess.run(
            [os.path.join(binaries, program), *words, flag], capture_output=True, encoding="utf-8", check=True, timeout=60
        ).stdout
        return texts[command]

    for command in re.findall(r"^  (needletail [a-z]+)", visit("needletail"), re.M):
        for subcommand in re.findall(rf"^  ({command} [a-z-]+)", visit(command), re.M):
            visit(subcommand)
    for name in re.findall(r"^  ([a-z-]+(?: [a-z-]+)?)  ", visit("needletailctl").partition("COMMANDS:")[2], re.M):
        visit(f"needletailctl {name}")
    for program in ("needletail-bench", "needletail-sim"):
        for name in re.findall(r"^  ([a-z][a-z-]*)", visit(program).partition("SUBCOMMANDS:")[2], re.M):
            visit(f"{program} {name}", "--help-hidden")
    return texts


def flags_in(text):
    return set(re.findall(r"(?<![\w-])--[a-z][a-z0-9-]*", text))


def exists(name, known, page):
    """A name that ends in a separator, as in `--peer-*` or `etcd_disk_*`, is a prefix."""
    if name in REMOVED and page == "CHANGELOG.md":
        return True
    return any(other.startswith(name) for other in known) if name[-1] in "-_" else name in known


def check_flags(report, helps, files):
    known = flags_in("\n".join(helps.values())) | FOREIGN_FLAGS

    def unknown(page):
        # A page may also use the flags of the repository's scripts that it names.
        text = "\n".join(code_spans(page) + blocks(page, "console"))
        words = set(re.findall(r"[\w./-]+", text))
        scripts = [path for path in files if path in words or (path.endswith(".py") and os.path.basename(path) in words)]
        allowed = known.union(*(flags_in(read(path)) for path in scripts if read(path).startswith(("#!", '"""'))))
        return [flag for flag in flags_in(text) if not exists(flag, allowed, page)]

    check_pages(report, "flags exist", unknown)


def check_flags_page(report, programs):
    generated = subprocess.run(
        [sys.executable, os.path.join(ROOT, "packaging/pages"), "--flags", programs.server], capture_output=True,
        encoding="utf-8", check=True).stdout
    difference = "\n".join(difflib.unified_diff(read(FLAGS_PAGE).splitlines(), generated.splitlines(), lineterm="", n=0))
    report.check(not difference, f"{FLAGS_PAGE} matches the help", f"{difference}\nRun `make generate`.")


# Metrics, links, paths and terms


def check_metrics(report, programs, folder):
    with start_server(programs.server, os.path.join(folder, "data"), more=["--metrics=extensive"]) as server:
        # Some metrics exist only on a replica.
        with plan_server(programs.server, f"{folder}/replica").replicate(server.url).start() as replica:
            text = server.page("/metrics") + wait_for("the replica's metrics", lambda: replica.page("/metrics"))
    known = set(re.findall(r"^(?:# TYPE )?(\w+)", text, re.M))

    def named(page):
        return re.findall(r"(?<![\w./-])(?:etcd|needletail|grpc_server|process)_[a-z0-9_]+", read(page))

    report.check(len(named("docs/operate/monitoring.md")) > 5, "metric names are recognized in the pages")
    check_pages(report, "metrics exist", lambda page: [name for name in named(page) if not exists(name, known, page)])


def anchors(page):
    """The anchors that GitHub derives from the page's headings."""
    found = set()
    for heading in re.findall(r"^#+ (.*)$", prose(page), re.M):
        anchor = first = re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-")
        repeats = 0
        while anchor in found:
            repeats += 1
            anchor = f"{first}-{repeats}"
        found.add(anchor)
    return found


def is_target(path, anchor):
    return os.path.exists(os.path.join(ROOT, path)) and (not anchor or anchor in anchors(path))


def broken_links(page):
    text = re.sub(r"`[^`]+`", "", prose(page))
    for link in re.findall(r"\]\(([^)\s]+)\)", text) + re.findall(r"^\[[^]]+\]: (\S+)", text, re.M):
        path, _, anchor = link.partition("#")
        target = os.path.normpath(os.path.join(os.path.dirname(page), path)) if path else page
        if ":" not in path and not is_target(target, anchor):
            yield link


def source_files():
    """The files in SOURCE_DIRECTORIES, without build products."""
    files = []
    for top in SOURCE_DIRECTORIES:
        for directory, children, names in os.walk(os.path.join(ROOT, top)):
            children[:] = [child for child in children if not child.startswith((".", "__pycache__"))]
            files += [os.path.relpath(os.path.join(directory, name), ROOT) for name in names]
    return files


def check_source_paths(report, files):
    """A path may be relative to any directory, as in `Replica/Log/`. It may contain * and NAME."""
    paths = {"/" + path for path in files + os.listdir(ROOT)}
    paths |= {path[:at] for path in paths for at, character in enumerate(path) if character == "/"}
    # Not the folders of the binaries, because `needletail/1` is a protocol's name.
    modules = [part for path in files if path.startswith("Sources/") for part in path.split("/")[1:3] if part[0].isupper()]

    def missing(page):
        for word in " ".join(code_spans(page) + blocks(page, "console")).split():
            top, slash, _ = word.partition("/")
            if re.fullmatch(r"[\w.+*/-]+", word) and (
                    (slash and top in SOURCE_DIRECTORIES + modules) or re.search(r"\w\.(swift|py|proto)$", word)):
                pattern = ("/" if top in SOURCE_DIRECTORIES else "*/") + word.rstrip("/").replace("NAME", "*")
                if word not in READER_FILES and not fnmatch.filter(paths, pattern):
                    yield word

    # The changelog also names files that were removed.
    check_pages(report, "source paths exist", missing, [page for page in PAGES if page != "CHANGELOG.md"])


def check_page_references(report, files):
    """Comments, help texts and scripts name pages too. The files in Tests/Released are frozen."""
    broken = [
        f"{path}: {found[0]}"
        for path in [*files, "Makefile", "Package.swift"] if not path.startswith("Tests/Released/")
        for found in re.finditer(r"(?<![\w/.-])((?:docs|Tests)/[\w/-]+\.md)(?:#([\w-]+))?", read(path))
        if not is_target(*found.groups())
    ]
    report.check(not broken, "pages that the source names exist", "\n".join(broken))


def dialect(text):
    text = " ".join(re.sub(r"`[^`]+`", "", text).split())
    return [
        f'"{found[0]}": write {term}'
        for phrase, term in DIALECT.items() for found in re.finditer(rf"\b(?:{phrase})\b", text, re.I)
    ]


def old_releases(page: str) -> list[str]:
    """Published figures name the release that was measured."""
    text = re.sub(r"<!-- figure\b.*?<!-- /figure -->", "", read(page), flags=re.S)
    if page in ("README.md", "docs/performance.md"):
        text = re.sub(r"figures\s+are\s+(?:those\s+)?of\s+(?:release\s+)?[\d.]+", "", text)
    return re.findall(r"(?<![\d.])0\.[1-7]\.(?:\d+|x)\b(?!\.\d)", text)


def link_binaries(programs, tools, folder):
    """Returns a directory with all four binaries."""
    binaries = os.path.join(folder, "bin")
    os.mkdir(binaries)
    directory = os.path.abspath(tools or os.path.dirname(programs.server))
    for path in (programs.server, programs.ctl, f"{directory}/needletail-bench", f"{directory}/needletail-sim"):
        if not os.access(path, os.X_OK):
            raise Failure(f"{path} is missing; run `make build-tests` and pass --tools .build-test/release")
        os.symlink(path, os.path.join(binaries, os.path.basename(path)))
    return binaries


def run(report, programs, folder, options, rng):
    binaries = link_binaries(programs, options.tools, folder)
    for page in PAGES:
        if re.search(options.run, page):
            run_page(report, binaries, folder, page)
    helps, files = help_texts(binaries), source_files()
    check_flags(report, helps, files)
    check_flags_page(report, programs)
    check_metrics(report, programs, folder)
    check_pages(report, "links resolve", broken_links)
    check_source_paths(report, files)
    check_page_references(report, files)
    check_pages(report, "names no old release", old_releases,
                [page for page in PAGES if page.startswith(("README.md", "docs/")) and page != "docs/upgrading.md"])
    check_pages(report, "uses standard terms", lambda page: dialect(prose(page)))
    problems = sorted({f"{command.split()[0]}: {problem}" for command, text in helps.items() for problem in dialect(text)})
    report.check(not problems, "the help uses standard terms", "\n".join(problems))


def arguments(parser):
    parser.add_argument("--tools", help="directory of needletail-bench and needletail-sim (default: --programs)")
    parser.add_argument("--run", default="", metavar="REGEX", help="run the commands only of pages whose path matches")


if __name__ == "__main__":
    main("the manual", run, arguments)
