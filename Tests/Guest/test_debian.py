"""The Debian package on Debian's kernels; `make test-kernels` runs this. The guest is emulated, so no test measures speed."""

import os
import random
import re
import time
from pathlib import Path

import pytest
from machine import Machine, bootstrap, device, pack

SEED = int(os.environ.get("NEEDLETAIL_SEED", "1"))
# Each file system has one server, whose unit and mount point bear its name.
PORTS = {"ext4": 3000, "xfs": 4000}
HUGE_PAGES_SINCE = {"ext4": (6, 16), "xfs": (6, 6)}
IORING_FEAT_NO_IOWAIT = 1 << 17
CTL = "needletailctl --dial-timeout 2m --command-timeout 2m"

# A kernel's first test also installs Debian.
pytestmark = pytest.mark.timeout(1200)


@pytest.fixture(scope="session")
def archive(tmp_path_factory):
    return pack(Path(os.environ["NEEDLETAIL_PROGRAMS"]), tmp_path_factory.mktemp("package"))


@pytest.fixture(scope="session", params=os.environ.get("NEEDLETAIL_KERNELS", "").split())
def machine(request, archive, tmp_path_factory):
    machine = Machine(bootstrap(request.param), archive, tmp_path_factory.mktemp("guest"))
    request.addfinalizer(machine.cut_power)
    machine.power_on()
    machine.run(f"tar -xf {device('archive')} -C /usr/local; ldconfig; dpkg -i /usr/local/current.deb; sync")
    return machine


@pytest.fixture
def guest(machine):
    print(f"Linux {machine.run('uname -r')}, NEEDLETAIL_SEED={SEED}")
    yield machine
    machine.run("systemctl stop needletail 'test-*'")


@pytest.fixture(scope="session")
def store(machine):
    """A data directory in the guest. Frequent checkpoints scatter its free pages, as long use does."""
    erase(machine, "ext4")
    start(machine, "ext4", "--checkpoint-mib 1")
    machine.run(f"{client('ext4', 'fill')}; systemctl stop test-ext4; cp -a /ext4/data /srv/store; sync")
    return "/srv/store"


def linux(guest):
    return tuple(map(int, guest.run("uname -r").split(".")[:2]))


def client(fs, action):
    return f"python3 /usr/local/client.py {PORTS[fs]} {SEED} {action}"


def erase(guest, fs, store=None):
    """Mounts a new file system. A copy of `store` on it is not in the page cache."""
    mount = f"mount --mkdir -t {fs} {device(fs)} /{fs}"
    guest.run(f"! mountpoint /{fs} || umount /{fs}; wipefs -a {device(fs)}; mkfs -t {fs} {device(fs)}; {mount}; chown nobody /{fs}")
    if store:
        guest.run(f"cp -a {store} /{fs}/data; umount /{fs}; {mount}")


def start(guest, fs, flags=""):
    """Returns the server's directory in /proc, once it has warmed the page cache."""
    pid = guest.run(f"""
        systemd-run --unit test-{fs} --collect --uid nobody --service-type notify -p StandardError=truncate:/run/{fs}.log \
          needletail --data-dir /{fs}/data {flags} --listen-client-urls http://127.0.0.1:{PORTS[fs]} \
          --listen-peer-urls http://127.0.0.1:{PORTS[fs] + 1} || {{ cat /run/{fs}.log; false; }}
        systemctl show --value -p MainPID test-{fs}""")
    guest.run(f"while grep -qs warm /proc/{pid}/task/*/comm; do sleep 0.5; done")
    return f"/proc/{pid}"


def memory_mib(guest, process, field):
    mib = int(re.search(rf"{field}: +(\d+)", guest.run(f"cat {process}/smaps_rollup"))[1]) / 1024
    print(f"{field}: {mib:.0f} MiB")
    return mib


def latest_log(guest):
    """What the running service has logged since its start."""
    return guest.run("journalctl --sync; journalctl -o cat _SYSTEMD_INVOCATION_ID=$(systemctl show --value -p InvocationID needletail)")


def test_the_service_is_enabled_and_keeps_its_data_over_a_restart(guest):
    guest.run(f"systemctl is-enabled needletail; systemctl start needletail; {CTL} put bird swift; systemctl restart needletail")
    assert guest.run(f"{CTL} get bird").split() == ["bird", "swift"]


def test_installing_over_the_running_previous_release_keeps_its_data_and_settings(guest):
    guest.run(f"""dpkg -P needletail; dpkg -i /usr/local/previous.deb
        echo ETCD_NAME=chosen >>/etc/default/needletail; systemctl stop needletail; rm -rf /var/lib/needletail/*; systemctl start needletail
        {CTL} put bird swift; {CTL} put bird needletail
        systemd-run --unit test-upgrade --collect -p StandardOutput=truncate:/run/acknowledged -p StandardError=journal \
          python3 /usr/local/client.py 2379 {SEED} stream
        until [ -e /run/acknowledged ] && [ $(wc -l </run/acknowledged) -ge 200 ]; do systemctl is-active test-upgrade; sleep 1; done""")
    file_version = "od -An -j8 -N4 -tu4 /var/lib/needletail/data/member/db"
    assert int(guest.run(file_version)) < 4
    # The package's restart ends the client, and `start` waits for that restart.
    guest.run("""dpkg -i /usr/local/current.deb
        while systemctl is-active test-upgrade; do sleep 1; done; systemctl start needletail""")
    assert int(guest.run(file_version)) == 4
    intact = guest.run(f"python3 /usr/local/client.py 2379 {SEED} intact").split()
    assert set(guest.run("cat /run/acknowledged").split()) <= set(intact)
    assert guest.run(f"{CTL} get bird --rev 2; {CTL} get bird").split() == ["bird", "swift", "bird", "needletail"]
    assert guest.run("grep ^ETCD_NAME /etc/default/needletail") == "ETCD_NAME=chosen"
    guest.run("systemctl stop needletail; needletail db check /var/lib/needletail/data")


def test_the_units_filter_denies_no_call_that_the_kernel_has(guest):
    assert "mincore" in guest.run("systemctl start needletail; systemctl show --value -p SystemCallFilter needletail").split()
    lacking = re.findall(r"without optional system calls.* calls=(\S+)", latest_log(guest))
    assert lacking == ([] if linux(guest) >= (6, 5) else ["cachestat"])


def test_the_service_takes_data_and_restarts_with_systemds_plain_group_as_its_filter(guest):
    folder, data = "/run/systemd/system/needletail.service.d", "/var/lib/needletail/filtered"
    # The empty assignment removes any filter of the unit.
    settings = f"[Service] SystemCallFilter= SystemCallFilter=@system-service Restart=no Environment=ETCD_DATA_DIR={data}"
    guest.run(f"mkdir -p {folder}; printf '%s\\n' {settings} >{folder}/filter.conf; systemctl daemon-reload")
    try:
        guest.run(f"systemctl start needletail; python3 /usr/local/client.py 2379 {SEED} fill; systemctl stop needletail")
        guest.run("sync; echo 1 >/proc/sys/vm/drop_caches; systemctl start needletail")
        guest.run(f"python3 /usr/local/client.py 2379 {SEED} update")
        assert guest.run(f"{CTL} get 0 --prefix --keys-only | grep -c .") == "20000"
        assert re.search("without optional system calls.*mincore,cachestat", latest_log(guest))
    finally:
        guest.run(f"systemctl stop needletail; rm -rf {folder} {data}; systemctl daemon-reload")


def test_an_idle_service_shows_at_most_10_percent_iowait(guest):
    guest.run("systemctl start needletail; sync; sleep 5")
    _, names, _, latest = guest.run("vmstat 5 2").splitlines()
    percent = int(latest.split()[names.split().index("wa")])
    print(f"iowait: {percent}%")
    assert percent <= 10


def test_the_server_chooses_epoll_and_logs_why_if_rings_cause_iowait(guest):
    # The feature has been backported, so the version does not tell. This prints the features from io_uring_setup.
    probe = "import ctypes as c; p = (c.c_uint32 * 30)(); assert c.CDLL(None).syscall(425, 1, p) >= 0; print(p[5])"
    features = int(guest.run(f"python3 -c '{probe}'"))
    print(f"ring features: {features:#x}")
    erase(guest, "ext4")
    start(guest, "ext4")
    expected = "transport=io_uring" if features & IORING_FEAT_NO_IOWAIT else r'transport="epoll \(.*iowait'
    assert re.search(expected, guest.run("grep 'listening for client requests' /run/ext4.log"))


@pytest.mark.parametrize("first_reader", ["server", "check"])
def test_small_puts_write_little_after_xfs_was_read_from_a_cold_cache(guest, store, first_reader):
    erase(guest, "xfs", store)
    if first_reader == "check":
        guest.run("runuser -u nobody needletail db check /xfs/data")
    start(guest, "xfs")
    statistics = f"sync; cat /sys/block/$(lsblk -no KNAME {device('xfs')})/stat"
    samples = guest.run(f"{statistics}; {client('xfs', 'update')}; systemctl stop test-xfs; {statistics}")
    before, after = (int(sample.split()[6]) * 512 / 2**20 for sample in samples.splitlines())
    print(f"written: {after - before:.1f} MiB; database: {guest.run('du -h /xfs/data/member/db')}")
    assert after - before <= 10


@pytest.mark.parametrize("fs, mode", [("ext4", "auto"), ("xfs", "auto"), ("xfs", "always"), ("xfs", "never")])
def test_huge_pages_follow_the_flag_and_the_kernel_as_the_log_says(guest, store, fs, mode):
    expected = mode == "always" or (mode == "auto" and linux(guest) >= HUGE_PAGES_SINCE[fs])
    erase(guest, fs, store)
    process = start(guest, fs, "" if mode == "auto" else f"--huge-pages {mode}")
    guest.run(f"{CTL} --endpoints 127.0.0.1:{PORTS[fs]} get 0 --prefix --limit 2000 >/dev/null")
    assert (memory_mib(guest, process, "FilePmdMapped") > 0) == expected
    line = guest.run(f"grep 'configured huge pages' /run/{fs}.log")
    assert f"requested={str(expected).lower()}" in line and "reason=" in line


def test_32_rings_serve_small_gets_in_60_mib(guest):
    assert "[always]" in guest.run("cat /sys/kernel/mm/transparent_hugepage/enabled")
    erase(guest, "ext4")
    process = start(guest, "ext4", "--reactors 32 --reactor io_uring")
    guest.run(f"""needletail-bench server --target 127.0.0.1:{PORTS["ext4"]} --protocol native --tests get --n 200 --value-size 100 \
        --loads 64x1 --reps 1 --seconds 10 --no-pin --no-pause-detection""")
    assert memory_mib(guest, process, "Anonymous") <= 60


def test_acknowledged_puts_survive_a_power_cut_that_loses_an_unflushed_write(guest):
    for fs in PORTS:
        erase(guest, fs)
        start(guest, fs, "--checkpoint-mib 1")
    # The control has its own disk, because a flush applies to a whole disk.
    write = f"dd of={device('control')} bs=4K oflag=direct conv=sync"
    read = f"dd if={device('control')} bs=4K iflag=direct count=1 | tr -d '\\0'"
    assert guest.run(f"echo flushed | {write},fsync; echo unflushed | {write}; {read}") == "unflushed"
    for fs in PORTS:
        guest.run(f"systemd-run --unit test-{fs}-client -p StandardOutput=file:/dev/ttyS1 {client(fs, 'stream')}")
    # More than 1 MiB, so that recovery needs both a checkpoint and the WAL.
    last = random.Random(SEED).randint(300, 600)
    while not {f"{port}:{last}" for port in PORTS.values()} <= set(guest.serial.read_text().split()):
        guest.run("; ".join(f"systemctl is-active test-{fs}-client" for fs in PORTS))
        time.sleep(3)
    guest.cut_power()
    acknowledged = set(re.findall(r"(\d+:\d+)\n", guest.serial.read_text()))

    guest.power_on()
    assert guest.run(read) == "flushed"
    intact = set()
    for fs in PORTS:
        guest.run(f"mount --mkdir {device(fs)} /{fs}")
        start(guest, fs)
        intact.update(guest.run(client(fs, "intact")).split())
        guest.run(f"systemctl stop test-{fs}; needletail db check /{fs}/data")
    print(f"puts: {len(acknowledged)} acknowledged, {len(intact)} intact")
    assert not acknowledged - intact
