"""needletailctl beside Debian's etcdctl: the same commands, each on a server of its own.

usage: commandline.py [--programs .build/release]

Standard output and exit codes are compared, but for ids, ports, times and sizes; of errors, that there is one. Then comes what
etcdctl does not have, or does otherwise. The client runs under the name etcdctl, as scripts call it.
"""

import os
import re
import shutil
import signal
import subprocess
import time

from harness import eventually, main, optional_packages, skip_script

with optional_packages():
    from etcd.ctl import Both

TRANSACTION = b'mod("a") > "0"\n\nput a 2\nget a\n\nput a 3\n\n'
# What a line asks for, and its standard input.
SAME = [
    ("put a 1", None), ("put a 2 --prev-kv", None), ("put a", b"of the input\n"), ("put a", b""), ("put a", None), ("put", None),
    ("get a", None), ("get a -w json", None), ("get a -w fields", None), ("get a -w protobuf", None),
    ("get", None), ("get a -w nothing", None), ("get a --sort-by=nothing", None), ("get a --order=nothing", None),
    ("get a --consistency=x", None), ("get a b --prefix", None), ("get a --prefix --from-key", None), ("get a --rev=99", None),
    ("get a --command-timeout=0s", None), ("get a --command-timeout=1us", None), ("get a --dial-timeout=0s", None),
    ("get a --keepalive-time=1s --keepalive-timeout=2s --insecure-transport --insecure-skip-tls-verify", None),
    ("put a b --lease=zz", None), ("put a b --lease=77", None), ("put a b --ignore-value", None),
    ("txn", TRANSACTION), ("txn", TRANSACTION.replace(b"\n", b"\r\n")), ("txn -w json", TRANSACTION), ("txn -w protobuf", TRANSACTION),
    ("txn", b""), ("txn", b"nothing\n\n\n\n"), ("txn", b"\nnothing x\n\n\n"), ("txn", b"\nput x\n\n\n"), ("txn x", None),
    ("del", None), ("del a b c", None), ("del a", None), ("del a -w protobuf", None),
    ("watch", None), ("watch a b --prefix", None), ("watch -i", b""),
    ("compact 2", None), ("compact 2", None), ("compaction", None), ("compaction x", None), ("comp 3", None),
    ("le li", None), ("lease grant", None), ("lease grant x", None), ("lease revoke 77", None), ("lease timetolive zz", None),
    ("lease grant 100 -w protobuf", None), ("lease list -w protobuf", None), ("lease timetolive 77 --keys -w protobuf", None),
    ("lease keep-alive --once 77 -w protobuf", None),
    ("alarm disarm -w protobuf", None), ("watch a --rev=1 -w protobuf", None),
    ("lock", None), ("lock door true", None), ("lock door -- sh -c true", None), ("lock door nothing-of-this-name", None),
    ("elect", None), ("elect crown", None), ("elect -l crown me", None),
    ("member list", None), ("member list -w json", None), ("member add", None), ("member add x", None), ("member remove", None),
    ("member remove zz", None), ("member remove 5", None), ("member remove 5 -w protobuf", None), ("move-leader", None), ("move-leader zz", None), ("move-leader 5", None),
    ("endpoint status --cluster", None), ("endpoint health --cluster -w protobuf", None), ("endpoint hashkv --rev=99", None),
    ("defrag --cluster", None), ("alarm list", None), ("alarm list x", None), ("alarm disarm x", None),
    ("check perf --load=x", None), ("check datascale --load=x", None),
    ("snapshot save", None), ("snapshot status", None), ("snapshot restore", None), ("snapshot status /nonexistent/file", None),
]
# The same of users and roles, in this order.
USERS = [
    ("user list", None), ("role list", None), ("user add", None), ("user add :x", None), ("user add root:top", None),
    ("user add root:top", None), ("user add anna", b"one\none\n"), ("user add bert", b"one\ntwo\n"), ("user add bert", b"\n"),
    ("user add bert --interactive=false", b"secret\n"), ("user add carl --no-password", None),
    ("user add dora:x --new-user-password=pw", None), ("user list", None), ("user list -w json", None), ("user list -w fields", None),
    ("role add", None), ("role add r", None), ("role add r", None), ("role add s -w json", None), ("role list", None),
    ("role list -w json", None), ("role list -w fields", None), ("role list -w protobuf", None), ("role get none", None),
    ("role grant-permission r", None), ("role grant-permission r some k", None), ("role grant-permission none read k", None),
    ("role grant-permission r read k", None), ("role grant-permission r readwrite a b", None), ("role grant r write p --prefix", None),
    ("role grant-permission r READ from --from-key", None), ("role grant-permission r read k l --prefix", None),
    ("role grant-permission r read k --prefix --from-key", None), ("role grant-permission s readwrite {} --prefix", None),
    *((f"role get {role} -w {form}", None) for role in "rs" for form in ("simple", "json", "fields", "protobuf")),
    ("role revoke-permission r", None), ("role revoke-permission r none", None), ("role revoke-permission r k", None),
    ("role revoke-permission r a b", None), ("role revoke-permission r p --prefix", None),
    ("role revoke-permission r from --from-key", None), ("role revoke-permission s {} --from-key", None), ("role get r", None),
    ("role grant-permission r readwrite a --prefix", None),
    ("user grant-role anna", None), ("user grant-role anna none", None), ("user grant-role anna r", None), ("user grant-role anna s", None),
    ("user get none", None), ("user get anna", None), ("user get anna --detail", None), ("user get anna -w json", None),
    ("user get anna -w fields", None), ("user get anna -w protobuf", None), ("user revoke-role anna s", None),
    ("user revoke-role anna s", None), ("user passwd none --interactive=false", b"x\n"), ("user passwd anna", b"two\ntwo\n"),
    ("auth enable x", None), ("get a --user anna:wrong", None), ("auth enable", None), ("auth enable", None),
    ("get a", None), ("get a --user anna:wrong", None), ("get a --user none:x", None), ("get a --user anna:two", None),
    ("get a --user anna --password two", None), ("get a --user anna", b"two\n"), ("get b --user anna:two", None),
    ("put a 5 --user anna:two", None), ("put b 5 --user anna:two", None), ("user get anna --user anna:two", None),
    ("user get root --user anna:two", None), ("user list --user anna:two", None), ("endpoint health --user anna:two -w json", None),
    ("endpoint health", None), ("endpoint status --user none:x", None), ("watch b --user anna:two", None), ("watch a --user none:x", None),
    ("user delete root --user root:top", None), ("user delete carl --user root:top", None), ("role delete s --user root:top", None),
    ("role get root --user root:top -w json", None), ("auth disable --user anna:two", None), ("auth disable --user root:top", None),
    ("user delete anna", None), ("role delete r", None),
]
# Of these only the exit codes: etcdctl shows its help beside the error, or its own name, or has put already what it can't show.
ALIKE = ["put a b -w table", "get a --limit=x", "get a --bogus", "get a --command-timeout=5", "nothing", "ver", "version", "lease", "help", "get --help"]


class Tools(Both):
    """Two clients whose errors differ in their words."""

    def plain(self, args, side, code, out, err, unordered):
        code, lines, errors = super().plain(args, side, code, out, err, unordered)
        return code, lines, "an error" if "Error" in errors else ""


class Client:
    """needletailctl on one server."""

    def __init__(self, side):
        self.side = side

    def __call__(self, *args, data=b""):
        return subprocess.run(self.side.command(args), input=data, capture_output=True, timeout=30)

    def keys(self, prefix=""):
        return self("get", prefix, "--prefix").stdout.decode()

    def count(self, prefix):
        return int(self("get", prefix, "--prefix", "--count-only").stdout)


def compare(both):
    for line, data in SAME:
        both(line.split(), data)
    for line, data in USERS:
        both([word.replace("{}", "") for word in line.split()], data)
    for line in ALIKE:
        codes = [code for code, _, _ in both.run(line.split())]
        both.report.check(codes[0] == codes[1], line, codes)


def locks(report, client):
    done = client("lock", "door", "--", "sh", "-c", "exit 7")
    report.check(done.returncode == 7, "lock ends with the command's exit code", done)
    done = client("lock", "door", "--", "sh", "-c", "kill -TERM $$")
    report.check(done.returncode == 128 + signal.SIGTERM, "… and with a shell's for a signal", done)
    report.check(client.keys("door") == "", "… and leaves no key", client.keys("door"))


def mirror(report, client, other):
    """Pairs that are there, then changes, under another prefix."""
    client("del", "", "--prefix"), other("del", "", "--prefix")
    client("txn", data=b"\n" + b"".join(b"put from/%d old\n" % at for at in range(100)) + b"\n\n")
    client("put", "elsewhere", "x")
    command = client.side.command(["make-mirror", f"127.0.0.1:{other.side.store.port}", "--prefix=from/", "--dest-prefix=to/"])
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as running:
        copied = eventually(lambda: other.keys().count("old") == 100)
        client("put", "from/1", "new"), client("del", "from/2"), client("txn", data=b"\nput from/3 new\ndel from/4\n\n\n")
        wanted = client.keys("from/").replace("from/", "to/")
        followed = eventually(lambda: other.keys() == wanted)
        running.terminate()
        said = running.communicate()
    report.check(copied and followed, "make-mirror", f"{said} {other.keys()[:500]}")
    done = client("make-mirror")
    report.check(done.returncode == 128, "make-mirror without a destination", done)


def completions(report, client, folder):
    path = os.path.join(folder, "completion")
    with open(path, "wb") as file:
        file.write(client("completion", "bash").stdout)
    for line, wanted in (("needletailctl end", "endpoint"), ("needletailctl endpoint he", "health"),
                         ("needletailctl get key --print", "--print-value-only"), ("needletailctl lease grant 5 --dial", "--dial-timeout")):
        script = f'. {path}; COMP_WORDS=({line}); COMP_CWORD=$((${{#COMP_WORDS[@]}} - 1)); _needletailctl; echo "${{COMPREPLY[@]}}"'
        done = subprocess.run(["bash", "-c", script], capture_output=True, text=True, timeout=20)
        report.check(done.stdout.split() == [wanted], f"completion of '{line}'", done)
    report.check(client("completion", "fish").stdout.count(b"complete -c needletailctl") > 50, "completion for fish")
    report.check(client("completion", "csh").returncode == 128, "completion for an unknown shell")


def interrupted(report, client):
    """`check perf` that is stopped takes its keys along."""
    command = client.side.command(["check", "perf", "--prefix=/perf/"])
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as running:
        begun = eventually(lambda: client.count("/perf/"))
        running.send_signal(signal.SIGINT)
        said = running.communicate(timeout=20)
    report.check(begun and running.returncode == 5 and not client.count("/perf/"), "check perf cleans up when interrupted", said)


def snapshots(report, client, folder):
    path, data = os.path.join(folder, "s.snapshot"), os.path.join(folder, "restored")
    client("del", "", "--prefix")
    revision = client("put", "counted", "1", "-w", "fields").stdout.decode().split('"Revision" : ')[1].split()[0]
    client("compaction", revision, "--physical")
    client("put", "counted", "2"), client("put", "counted", "3"), client("del", "counted"), client("put", "other", "1")
    client("snapshot", "save", path)
    # As in etcd's bucket: three puts of one key, its deletion, and another key.
    done = client("snapshot", "status", path, "-w", "fields")
    report.check(b'"Keys" : 5\n' in done.stdout, "snapshot status counts versions", done)
    done = client("snapshot", "restore", path, "--data-dir", data, "--skip-hash-check", "--wal-dir", data + "-wal")
    report.check(done.returncode == 0, "snapshot restore takes etcdctl's flags", done)
    report.check(b"added member default [http://localhost:2380]" in done.stderr, "… and names the members", done)
    with open(path, "r+b") as file:
        file.seek(-40, os.SEEK_END)
        file.write(b"damage")
    done = client("snapshot", "restore", path, "--data-dir", data + "-2")
    told = re.search(rb"expected sha256 \w{64}, got \w{64}", done.stderr)
    report.check(done.returncode == 1 and told, "snapshot restore of a damaged file", done)
    with open(path, "r+b") as file:
        file.write(bytes(512))
    done = client("snapshot", "restore", path, "--data-dir", data + "-2")
    report.check(done.returncode == 1 and b"expected sha256" in done.stderr, "… and of one whose start is damaged", done)


def run(report, programs, folder, options, rng):
    if not shutil.which("etcdctl"):
        skip_script("etcdctl is not installed; `make deps-test` installs it")
    tool = os.path.join(folder, "etcdctl")
    os.symlink(os.path.abspath(programs.ctl), tool)
    begun = time.monotonic()
    with Tools(report, [programs.server] * 2, (tool, "etcdctl")) as both:
        with report.part("the same commands"):
            compare(both)
        client, other = (Client(side) for side in both.sides)
        other.side.tool = tool
        locks(report, client)
        mirror(report, client, other)
        completions(report, client, folder)
        interrupted(report, client)
        snapshots(report, client, folder)
    print(f"  {time.monotonic() - begun:.1f} s", flush=True)


if __name__ == "__main__":
    main("needletailctl beside etcdctl", run)
