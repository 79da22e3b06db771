"""An emulated Debian machine without a network device, whose data disks forget unflushed writes in a power cut."""

import base64
import hashlib
import json
import re
import shutil
import socket
import subprocess
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from harness.released import PREVIOUS_COMMIT, previous_server

CHECKOUT = Path(__file__).resolve().parents[2]
CACHE = CHECKOUT / ".build-guest"
# The guest cannot download anything, so the libraries are those that the package depends on.
PACKAGES = "systemd-sysv,dbus,udev,mount,procps,qemu-guest-agent,e2fsprogs,xfsprogs,python3,libnghttp2-14,libssl3,libstdc++6,liburing2,libyaml-0-2"
# The timer check can fail on a busy host, the self-tests are slow, and periodic jobs would disturb the counts.
BOOT_OPTIONS = "rw quiet console=ttyS0 panic=-1 no_timer_check cryptomgr.notests systemd.mask=timers.target"
PROGRAMS = ("needletail", "needletailctl", "needletail-bench")
DISKS = ("ext4", "xfs", "control")


def host(*command: str | Path) -> str:
    return subprocess.check_output(command, text=True).strip()


def device(disk: str) -> str:
    return f"/dev/disk/by-id/virtio-{disk}"


def bootstrap(kernel: str) -> Path:
    """Returns a cached directory with the boot files and the root disk of the host's Debian release, from the host's mirrors."""
    # With the kernel's current dependency in the key, a new upload replaces the cached one.
    key = hashlib.sha256((PACKAGES + host("apt-cache", "depends", kernel)).encode()).hexdigest()[:12]
    system = CACHE / kernel / key
    if not system.exists():
        shutil.rmtree(system.parent, ignore_errors=True)
        system.parent.mkdir(parents=True)
        sources = host("apt-get", "indextargets", "--format", "deb $(REPO_URI) $(RELEASE) main", "Origin: Debian")
        with tempfile.TemporaryDirectory(dir=system.parent) as scratch:
            tree, result = Path(scratch, "tree"), Path(scratch, "result")
            host("mmdebstrap", "--variant=essential", f"--include={PACKAGES},{kernel}", "", tree, *sorted(set(sources.splitlines())))
            (tree / "etc/hosts").write_text("127.0.0.1 localhost\n")
            result.mkdir()
            host("cp", tree / "vmlinuz", tree / "initrd.img", result)
            host("mke2fs", "-t", "ext4", "-d", tree, result / "root", "2G")
            result.rename(system)
    return system


def build_package(checkout: Path, programs: Path, package: Path) -> None:
    """Also copies the Swift libraries that dynamic binaries need, into `lib` beside the package."""
    Path(host("env", "DPKG_DEB_COMPRESSOR_TYPE=none", checkout / "packaging/deb", programs, package.parent)).rename(package)
    for program in PROGRAMS:
        for library in re.findall(r"\S+/lib/swift/\S+", host("ldd", programs / program)):
            shutil.copy(library, package.with_name("lib"))


def previous_checkout(programs: Path, directory: Path) -> Path:
    """The previous release's packaging, with its server. The other programs are today's, because only the server has been built."""
    host("git", "-C", CHECKOUT, "archive", "--prefix=previous/", "-o", directory / "previous.tar", PREVIOUS_COMMIT, "packaging", "LICENSE")
    host("tar", "-xf", directory / "previous.tar", "-C", directory)
    for program in PROGRAMS:
        (directory / "previous" / program).symlink_to(previous_server() if program == "needletail" else programs.absolute() / program)
    return directory / "previous"


def pack(programs: Path, directory: Path) -> Path:
    """Returns an archive with the client, and the Debian packages of this release and the previous one."""
    files, previous = directory / "files", previous_checkout(programs, directory)
    (files / "lib").mkdir(parents=True)
    build_package(CHECKOUT, programs, files / "current.deb")
    build_package(previous, previous, files / "previous.deb")
    shutil.copy(Path(__file__).with_name("client.py"), files)
    host("tar", "-cf", directory / "files.tar", "-C", files, ".")
    return directory / "files.tar"


class Machine:
    """`directory` holds the disks, the kernel's console, and what the guest writes to /dev/ttyS1."""

    def __init__(self, system: Path, archive: Path, directory: Path) -> None:
        self.system, self.archive, self.directory = system, archive, directory
        self.serial = directory / "serial"
        self._powered = ExitStack()
        host("cp", system / "root", directory)
        host("truncate", "--size=1G", *(directory / disk for disk in DISKS))

    def _spawn(self, command: list[str], **options: Any) -> None:
        process = self._powered.enter_context(subprocess.Popen(command, cwd=self.directory, **options))
        self._powered.callback(process.kill)

    def power_on(self) -> None:
        qemu = "qemu-system-x86_64 -accel tcg -smp 2 -m 1G -nodefaults -nic none -display none -no-reboot".split()
        qemu += ["-kernel", f"{self.system}/vmlinuz", "-initrd", f"{self.system}/initrd.img"]
        qemu += ["-append", f"root={device('root')} {BOOT_OPTIONS}"]
        qemu += ["-serial", "file:console", "-serial", f"file:{self.serial}"]
        drives = {"root": "file=root,cache=unsafe", "archive": f"file={self.archive},readonly=on"}
        agent, port = socket.socketpair()
        inherited = [port]
        for disk in DISKS:
            server, client = socket.socketpair()
            inherited.append(client)
            # The filter passes writes to the file only when the guest flushes them.
            with server:
                self._spawn(f"nbdkit --single --filter=cache file {disk} cache-min-block-size=4K".split(), stdin=server, stdout=server)
            drives[disk] = f"file.driver=nbd,file.server.type=fd,file.server.str={client.fileno()}"
        for disk, source in drives.items():
            qemu += ["-drive", f"id={disk},if=none,format=raw,{source}", "-device", f"virtio-blk,drive={disk},serial={disk}"]
        qemu += ["-chardev", f"socket,id=agent,fd={port.fileno()}", "-device", "virtio-serial"]
        qemu += ["-device", "virtserialport,chardev=agent,name=org.qemu.guest_agent.0"]
        self._spawn(qemu, pass_fds=[end.fileno() for end in inherited])
        for end in inherited:
            end.close()
        self._agent = self._powered.enter_context(agent)
        self._replies = self._powered.enter_context(agent.makefile())
        self.run("udevadm settle")

    def cut_power(self) -> None:
        self._powered.close()

    def _ask(self, command: str, arguments: dict[str, object]) -> Any:
        self._agent.sendall(json.dumps({"execute": command, "arguments": arguments}).encode())
        reply = json.loads(self._replies.readline() or "{}")
        assert "return" in reply, f"{command} failed: {reply or 'the guest is off'}; see {self.directory}/console"
        return reply["return"]

    def run(self, script: str) -> str:
        """Runs a bash script as root, and returns its output. Raises if one of its commands fails."""
        process = self._ask("guest-exec", {"path": "bash", "arg": ["-euo", "pipefail", "-c", script], "capture-output": True})
        while not (status := self._ask("guest-exec-status", process))["exited"]:
            time.sleep(0.2)
        output, errors = (base64.b64decode(status.get(stream, "")).decode() for stream in ("out-data", "err-data"))
        assert status.get("exitcode") == 0, f"failed in the guest: {script}\n{output}{errors}"
        return output.strip()
