"""A virtual machine with emulated network cards, in which ringbus drives them by DPDK's real drivers.

The guest has Debian's kernel, an emulated IOMMU and a shell on its serial line. Its files are copies of this machine's. The other end of each
card is a tap on a bridge in this process's network (network.py), or another card of the guest.
"""

import contextlib
import glob
import os
import pathlib
import re
import select
import shutil
import socket
import subprocess

from harness import TESTS, network, timing
from harness.network import ip

QEMU = "qemu-system-x86_64"
LINUX = TESTS.parent / "build-cards/linux"
SLOTS = range(4, 14, 2)  # igb's virtual functions take two more each, 16 further on
MODULES = ["vfio-pci", "vfio_iommu_type1", "bonding", "8021q", "bridge", "e1000"]
DRIVERS = ["bus_pci", "bus_vdev", "mempool_ring", "net_e1000", "net_virtio", "net_vmxnet3"]
DEVICES = {"e1000": "e1000", "e1000e": "e1000e", "igb": "igb", "vmxnet3": "vmxnet3",
           "virtio": "virtio-net-pci,disable-legacy=on,iommu_platform=on,mq=on,rss=on,hash=on,vectors=10"}
INIT = """#!/bin/busybox sh
/bin/busybox --install -s /bin
mount -t proc proc /proc && mount -t sysfs sysfs /sys && mount -t devtmpfs dev /dev
modprobe vfio_iommu_type1 allow_unsafe_interrupts=1 && modprobe vfio-pci
echo 400 >/proc/sys/vm/nr_hugepages
ip link set lo up
stty -echo
echo "<<<0>>>"
PS1= PS2= exec sh -s +i
"""


def output_of(*words):
    return subprocess.run(list(map(str, words)), capture_output=True, text=True, check=True).stdout


def qemu_has(kind):
    return 'name "%s"' % DEVICES[kind].split(",")[0] in output_of(QEMU, "-device", "help")


def release() -> str:
    return next((LINUX / "lib/modules").iterdir()).name


def module_files(names: list[str]) -> dict[str, str]:
    """Of these kernel modules and those that they need: the path here, and that in a guest."""
    paths = re.findall(r"insmod (\S+)", output_of("modprobe", "-d", LINUX, "-S", release(), "--show-depends", "-a", *names))
    return {path: os.path.relpath(path, LINUX) for path in paths}


def pack_image(root: pathlib.Path, init: str) -> pathlib.Path:
    (root / "init").write_text(init)
    (root / "init").chmod(0o755)
    output_of("depmod", "-b", root, release())
    subprocess.run("find . | cpio --quiet -o -H newc >../image", shell=True, cwd=root, check=True)
    return root.parent / "image"


def make_image(binary, folder):
    """The guest's root file system, as an initramfs."""
    root = folder / "root"
    plugins = glob.glob(output_of("pkg-config", "--variable=libdir", "libdpdk").strip() + "/dpdk/pmds-*")[0]
    drivers = [path for name in DRIVERS for path in glob.glob("%s/librte_%s.so.%s" % (plugins, name, "[0-9]*.[0-9]*"))]
    libraries = re.findall(r"(?:=> |\t)(/\S+)", output_of("ldd", binary, *drivers))
    copies = {os.path.realpath(path): os.path.realpath(path) for path in drivers + libraries} | module_files(MODULES)
    for source, target in (copies | {binary: "bin/ringbus", shutil.which("busybox"): "bin/busybox"}).items():
        (root / target.lstrip("/")).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(source, root / target.lstrip("/"))
    for path in {*drivers, *libraries} - copies.keys():  # a driver must not be loaded twice, under two names
        (root / path[1:]).parent.mkdir(parents=True, exist_ok=True)
        (root / path[1:]).symlink_to(os.path.realpath(path))
    for name in ("proc", "sys", "dev", "tmp", "var/run"):
        (root / name).mkdir(parents=True)
    return pack_image(root, INIT)


def pci_name(index):
    return "0000:00:%02x.0" % (SLOTS[index])


class Shell:
    """On the serial line of the QEMU in `process`."""

    process: subprocess.Popen

    def outcome(self):
        text = ""
        while not (found := re.search(r"<<<(\d+)>>>", text)):
            ready = select.select([self.process.stdout], [], [], timing.LIMIT)[0]
            more = os.read(self.process.stdout.fileno(), 65536) if ready else b""
            assert more, "the guest does not answer:\n" + text
            text += more.decode(errors="replace").replace("\r", "")
        return int(found.group(1)), text[:found.start()]

    def attempt(self, command):
        """The exit code and the output of a command of the guest's shell."""
        self.process.stdin.write(b'%s\necho "<<<$?>>>"\n' % command.encode())
        self.process.stdin.flush()
        return self.outcome()

    def run(self, command):
        code, text = self.attempt(command)
        assert code == 0, "%s: %s" % (command, text)
        return text


class Guest(Shell):
    """`cards`: (kind, hub) each. Cards with the same hub are cabled to each other, and one without is on the bridge."""

    def __init__(self, image, folder, cards, more=()):
        self.monitor, self.process, self.stack = str(folder / "monitor"), None, contextlib.ExitStack()
        self.taps = ["card%d" % index for index, (_, hub) in enumerate(cards) if hub is None]
        self.argv = [QEMU, "-M", "q35", "-cpu", "Westmere", "-smp", "2", "-m", "2G", "-nodefaults", "-display", "none", "-no-reboot",
                     "-serial", "stdio", "-monitor", "unix:%s,server,nowait" % self.monitor, "-device", "intel-iommu,intremap=off",
                     "-kernel", next(LINUX.glob("boot/vmlinuz-*")), "-initrd", image, "-append", "console=ttyS0 quiet panic=-1 intel_iommu=on", *more]
        for index, (kind, hub) in enumerate(cards):
            cable = "tap,ifname=card%d,script=no,downscript=no%s" % (index, ",queues=4" * (kind == "virtio")) if hub is None else "hubport,hubid=%d" % hub
            self.argv += ["-netdev", "%s,id=cable%d" % (cable, index), "-device",
                          "%s,netdev=cable%d,id=card%d,addr=%x,romfile=,mac=52:54:00:00:00:%02x" % (DEVICES[kind], index, index, SLOTS[index], index + 1)]

    def __enter__(self):
        with contextlib.ExitStack() as stack:
            ip("link", "add", "bridge0", "type", "bridge")
            stack.callback(ip, "link", "delete", "bridge0")
            self.process = stack.enter_context(subprocess.Popen(self.argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT))
            stack.callback(self.process.kill)
            self.outcome()
            for tap in self.taps:
                ip("link", "set", tap, "master", "bridge0", "up")
            network.plug("bridge0")
            self.stack = stack.pop_all()
        return self

    def __exit__(self, *unused):
        self.stack.close()

    def bind(self, name):
        self.run("cd /sys/bus/pci/devices/{0} && echo vfio-pci >driver_override && {{ [ ! -e driver ] || echo {0} >driver/unbind; }} && cd / &&"
                 "echo {0} >/sys/bus/pci/drivers_probe".format(name))

    def set_link(self, index, up):
        with socket.socket(socket.AF_UNIX) as sock, sock.makefile("rb") as answers:
            sock.connect(self.monitor)
            sock.sendall(b"set_link card%d %s\ninfo status\n" % (index, b"on" if up else b"off"))
            while b"VM status" not in answers.readline():
                pass


class Ringbus:
    """A server in the guest. `number` tells it from the others there."""

    def __init__(self, guest, number, config):
        self.guest, self.number, self.config = guest, number, config

    def __enter__(self):
        self.guest.run("cat >/tmp/%d.conf <<'END'\nserver_name: n%d\nhttp: 127.0.0.1:%d\n%s\nEND" % (self.number, self.number, 8222 + self.number, self.config))
        self.guest.run("ringbus -c /tmp/{0}.conf >/tmp/{0}.log 2>&1 & server{0}=$!".format(self.number))
        assert timing.until(lambda: re.search(r"Server is ready|\[FTL\]", self.log())) and "[FTL]" not in self.log(), self.log()
        return self

    def __exit__(self, kind, *unused):
        code, _ = self.guest.attempt("kill $server{0} && wait $server{0}".format(self.number))
        if kind is not None:
            print(self.log())
        assert kind is not None or code == 0, "the exit code is %d:\n%s" % (code, self.log())

    def log(self):
        return self.guest.attempt("cat /tmp/%d.log" % self.number)[1]

    def page(self, path, pattern=""):
        """Only the lines with `pattern`, since the serial line is slow."""
        return self.guest.attempt("wget -q -O - 'http://127.0.0.1:%d%s' | grep '%s'" % (8222 + self.number, path, pattern))[1]

    def metrics(self, shard=r"\d+"):
        return network.port_metrics(self.page("/metrics", "^ringbus_port_"), shard)
