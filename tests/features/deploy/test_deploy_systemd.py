"""The Debian packages of build/package, in a virtual machine with systemd and without a network card ("./dev sweep systemd")."""

import pathlib
import re
import shutil
import subprocess
from collections.abc import Iterator

import pytest

from harness import ROOT, memory_loads, timing
from harness.guest import LINUX, QEMU, Shell, module_files, output_of, pack_image

pytestmark = pytest.mark.part("systemd")

DISK = ROOT / "build-systemd/disk-2"
PACKAGES = ROOT / "build/package"
MODULES = ["virtio_pci", "virtio_blk", "crc32c_generic", "ext4"]
INIT = f"""#!/bin/busybox sh
/bin/busybox --install -s /bin
mkdir -p /dev /disk && mount -t devtmpfs dev /dev && modprobe -a {" ".join(MODULES)} && mount -t ext4 /dev/vda /disk
cp /*.deb /*.py /disk
cat >/disk/etc/systemd/system/shell.service <<'END'
[Unit]
Wants=basic.target
[Service]
Environment=SYSTEMD_PAGER= TERM=dumb
ExecStart=/bin/sh -c 'stty -echo; echo "<<<0>>>"; cat | sh 2>&1 | cat'
StandardInput=tty
TTYPath=/dev/ttyS0
END
exec switch_root /disk /lib/systemd/systemd --unit=shell.service
"""
DROP_IN = "/etc/systemd/system/ringbus.service.d"


def make_single_package(root: pathlib.Path, tree: pathlib.Path) -> None:
    """Has the layout of 0.4.0: one package for server and library, and the default store in the unit's private /tmp."""
    output_of("dpkg-deb", "-R", root / "ringbus.deb", tree)
    output_of("dpkg-deb", "-x", root / "libringbus.deb", tree)
    output_of("sed", "-i", "s/^Version:.*/Version: 0.4.0/", tree / "DEBIAN/control")
    output_of("sed", "-i", "/^Restart=/a ExecStopPost=\\nUnsetEnvironment=STATE_DIRECTORY RUNTIME_DIRECTORY\\n"
              "ExecStartPre=/usr/bin/install -D -m 0640 /dev/null /tmp/nats/jetstream/lock",  # the server begins no store there by itself
              tree / "usr/lib/systemd/system/ringbus.service")
    output_of("dpkg-deb", "--root-owner-group", "-Znone", "--build", tree, root / "single.deb")


class Machine(Shell):
    def write_config(self, text: str) -> None:
        self.run("echo '%s' >/etc/ringbus/ringbus.conf" % text)

    def restart(self, config: str) -> None:
        self.write_config(config)
        self.run("systemctl reset-failed; systemctl restart ringbus")

    def request(self, subject: str, body: str = "") -> str:
        return self.run(r"""bash -c 'exec 3<>/dev/tcp/127.0.0.1/4222; printf "$0" >&3; grep -m 1 "^{" <&3' """
                        r"'CONNECT {}\r\nSUB r 1\r\nPUB %s r %d\r\n%s\r\n'" % (subject, len(body), body))

    def store_message(self) -> int:
        """Returns its sequence."""
        self.request("$JS.API.STREAM.CREATE.S", '{"name": "S"}')
        return int(re.findall(r'"seq": ?(\d+)', self.request("S"))[0])

    def journal(self, priority: str) -> str:
        return self.run("journalctl --sync; journalctl -t ringbus -o cat -n 30 -p " + priority)

    def purge(self) -> None:
        self.run(f"dpkg --purge ringbus libringbus && rm -rf /var/lib/ringbus {DROP_IN} && systemctl reset-failed")


@pytest.fixture(scope="module")
def machine(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Machine]:
    if not (DISK.exists() and LINUX.exists() and shutil.which(QEMU)):
        pytest.skip('needs QEMU, and the kernel and disk that "./dev sweep systemd" makes on a Debian for x86-64')
    folder = tmp_path_factory.mktemp("guest")
    root = folder / "root"
    packages = {next(PACKAGES.glob(name + "_*.deb")): name + ".deb" for name in ("ringbus", "libringbus")}
    for source, target in (module_files(MODULES) | packages | {shutil.which("busybox"): "bin/busybox", memory_loads.__file__: "loads.py"}).items():
        (root / target).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(source, root / target)
    make_single_package(root, folder / "single")
    argv = [QEMU, "-m", "2G", "-nodefaults", "-nic", "none", "-display", "none", "-no-reboot", "-serial", "stdio",
            "-kernel", next(LINUX.glob("boot/vmlinuz-*")), "-initrd", pack_image(root, INIT),
            "-append", "console=ttyS0 quiet panic=-1 no_timer_check systemd.show_status=yes", "-drive", f"file={DISK},format=raw,if=virtio,snapshot=on"]
    made = Machine()
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as made.process:
        try:
            made.outcome()
            yield made
        finally:
            made.process.kill()


@pytest.fixture
def installed(machine: Machine) -> Machine:
    machine.run("[ -e /usr/bin/ringbus ] || dpkg -i /ringbus.deb")
    return machine


def test_library_starts_nothing(machine: Machine) -> None:
    machine.purge()
    machine.run("dpkg -i /libringbus.deb && ldconfig -p | grep libringbus.so.0")
    machine.run("(cd /usr && ls lib/libringbus.so lib/libringbus.a lib/pkgconfig/ringbus.pc lib/cmake/ringbus include/ringbus/ringbus.h share/ringbus/go)")
    machine.run("! ls /usr/bin/ringbus && ! systemctl cat ringbus && ! busybox netstat -lnt | grep LISTEN")


def test_server_alone_starts(machine: Machine) -> None:
    machine.purge()
    machine.run("dpkg -i /ringbus.deb && systemctl is-enabled ringbus && systemctl is-active ringbus && ! ls /usr/lib/libringbus*")
    assert machine.store_message() == 1 and "transport uring" in machine.journal("info"), machine.journal("info")


def test_restart_keeps_the_default_store(installed: Machine) -> None:
    installed.restart("jetstream {}")
    sequence = installed.store_message()
    installed.restart("jetstream {}")
    assert installed.store_message() == sequence + 1, "the stream was lost"


def test_reload_fails_with_its_reason(installed: Machine) -> None:
    installed.restart("port: 4222")
    installed.run("install -m 0600 /dev/null /etc/ringbus/closed.conf")
    for text, reason in (("nonsense: 1", "nonsense"), ("port: 4223", "not supported"), ("include closed.conf", "closed.conf")):
        installed.write_config(text)
        installed.run("! systemctl reload ringbus && systemctl is-active ringbus")
        errors = installed.journal("err")
        assert re.search(r"\[ERR\].*" + reason, errors) and "[INF]" not in errors, errors
    installed.write_config("max_payload: 1000")
    installed.run("systemctl reload ringbus")


def test_store_elsewhere_names_its_remedy(installed: Machine) -> None:
    config = 'jetstream { store_dir: "/srv/ringbus" }'
    installed.write_config(config)
    installed.run("install -d -o ringbus /srv/ringbus && systemctl reset-failed && ! systemctl restart ringbus && systemctl stop ringbus")
    assert "ReadWritePaths=" in installed.journal("err"), installed.journal("info")
    drop_in, = re.findall(r"(?s)```ini\n(.*?)```", (ROOT / "docs/operations.md").read_text())
    installed.run(f"mkdir -p {DROP_IN} && echo '{drop_in}' >{DROP_IN}/store.conf && systemctl daemon-reload")
    installed.restart(config)
    assert installed.store_message() == 1, "another store"


def test_the_named_signal_ends_a_stop(installed: Machine) -> None:
    installed.restart('lame_duck_grace_period: "10m", lame_duck_duration: "20m"')
    texts = installed.run("grep kill /usr/lib/systemd/system/ringbus.service /usr/share/doc/ringbus/operations.md")
    command, = set(re.findall(r"systemctl kill -s \w+ ringbus", texts))
    installed.run(r"""bash -c 'exec 3<>/dev/tcp/127.0.0.1/4222; printf "CONNECT {}\r\n" >&3; grep -m 1 +OK <&3; cat <&3 >/dev/null &'""")
    installed.run("systemctl stop --no-block ringbus")
    assert timing.until(lambda: "lame duck" in installed.run("systemctl show -p StatusText ringbus")), "no lame duck mode"
    installed.run(command)
    assert timing.until(lambda: installed.attempt("systemctl is-active ringbus")[1] == "inactive\n"), "the stop goes on"


def test_group_reads_the_log_but_not_the_store(installed: Machine) -> None:
    installed.restart('log_file: "/var/log/ringbus/log"')
    modes = installed.run("stat -c %a /var/log/ringbus/log /var/lib/ringbus")
    assert modes.split() == ["640", "700"], modes


def test_budget_is_that_of_the_manual(installed: Machine) -> None:
    (limit, budget), = re.findall(r"limit of (\d+) MiB gives (\d+) MiB", (ROOT / "docs/sizing.md").read_text())
    installed.run(f"systemctl set-property --runtime ringbus MemoryMax={limit}M")
    installed.restart("http_port: 8222")
    lines = installed.run("busybox wget -q -O - http://127.0.0.1:8222/metrics | grep ^ringbus_memory")
    assert str(int(budget) << 20) in lines


def test_unit_restarts_after_each_kill(installed: Machine) -> None:
    installed.restart("port: 4222")
    for count in range(1, 8):
        installed.run("kill -9 $(systemctl show -P MainPID ringbus)")
        wanted = {str(count), "active"}
        assert timing.until(lambda wanted=wanted: set(installed.run("systemctl show -P NRestarts,ActiveState ringbus").split()) == wanted), count


@pytest.mark.parametrize("load", ["subscribers 100 100 300", "subscribers 100 100 400 6000", "subscribers 100 1 40 6000", "memory_stream 150",
                                  "memory_stream 100 40", "unfinished 400", "publishers 20 8 3", "publishers 60 8 3", "workers 40 30", "consumers 100000"])
def test_refusal_instead_of_a_kill(installed: Machine, load: str) -> None:
    installed.run("systemctl stop ringbus; rm -rf /var/lib/ringbus/*; systemctl set-property --runtime ringbus MemoryMax=256M")
    installed.run("echo 400000 400000 400000 >/proc/sys/net/ipv4/tcp_mem")  # or the small guest itself would limit the sockets
    installed.restart('jetstream {}, http_port: 8222, max_payload: 8MB, ping_interval: "1h", write_deadline: "40s"')
    # The dots keep the serial line from timing out.
    outcome = installed.run(f"while sleep 20; do echo .; done & python3 /loads.py 4222 {load}; kill $!")
    installed.run("busybox wget -q -O /dev/null http://127.0.0.1:8222/metrics && busybox wget -q -O - http://127.0.0.1:8222/healthz")
    restarts, peak = installed.run("systemctl show -P NRestarts ringbus; cat /sys/fs/cgroup/system.slice/ringbus.service/memory.peak").split()
    print(load, *re.findall("refused .*", outcome), f"peak {int(peak) >> 20} MiB")
    assert restarts == "0" and re.search("refused [1-9]", outcome), outcome + installed.journal("info")


@pytest.mark.parametrize("library", ["/libringbus.deb", ""])
def test_upgrade_from_the_single_package(machine: Machine, library: str) -> None:
    machine.purge()
    machine.run("dpkg -i /single.deb")
    machine.restart("jetstream {}")
    machine.store_message()
    words = machine.run(f"apt-get install -y -q /ringbus.deb {library} </dev/null")
    assert ("install the package libringbus" in words) == (not library), words
    machine.run("ls /usr/lib/libringbus.so.0" if library else "dpkg -i /libringbus.deb")
    machine.run("systemctl reload ringbus && systemctl restart ringbus && ls /var/lib/ringbus/jetstream.~1~")
    assert machine.store_message() == 2, "the stream was lost"
