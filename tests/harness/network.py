"""A network of the test's own: this process at one end, a server at the other, a cable between them.

Both ends are network namespaces without a name: they, the cable and all it carried end with the processes in them, also when
a test is killed. Needs root and iproute2.
"""

import contextlib
import ctypes
import fcntl
import functools
import json
import os
import re
import socket
import struct
import subprocess
import sys
import threading

from harness import TESTS
from harness import server as servers

CLIENT, SERVER, BITS = "10.99.0.1", "10.99.0.2", 24
CLIENT6, SERVER6, ROUTER6 = "fd99::1", "fd99::2", "fe80::1"  # the last is also this end's
OTHER = "10.98.0.1"  # an interface of the server's kernel that the port is not
KINDS = ("af_packet", "tap", "af_xdp")  # virtual ports of DPDK
EAL = ["--no-huge", "-m", "512", "--no-pci", "--no-telemetry", "-l", "0"]

CLONE_NEWNET = 0x40000000
SIOCETHTOOL = 0x8946
OFFLOADS = (0x17, 0x1f, 0x24, 0x2c)  # checksums, segmentation by the card, by the kernel, the reverse of it

_libc = ctypes.CDLL(None, use_errno=True)


class NoNetworkError(Exception):
    """Why there can be no namespace."""


def enter():
    """Moves this process, which has no threads yet, to an empty network."""
    if _libc.unshare(CLONE_NEWNET) != 0:
        raise NoNetworkError("a network namespace is refused: " + os.strerror(ctypes.get_errno()))
    ip("link", "set", "lo", "up")


def ip(*words, of=None):
    """iproute2's command, in the network of the process `of`."""
    where = [] if of is None else ["nsenter", "--net=/proc/%d/ns/net" % of]
    done = subprocess.run(where + ["ip", *map(str, words)], capture_output=True, text=True, timeout=10, check=False)
    if done.returncode != 0:
        raise NoNetworkError("ip %s: %s" % (" ".join(map(str, words)), done.stderr.strip()))


def inside(pid, call):
    """What call() gives in the network of another process; sockets that it makes stay there."""
    result = []

    def work():
        with open("/proc/%d/ns/net" % pid, "rb") as there:
            if _libc.setns(there.fileno(), CLONE_NEWNET) != 0:
                result.append((None, OSError(ctypes.get_errno(), "setns")))
                return
        try:
            result.append((call(), None))
        except Exception as error:  # pylint: disable=broad-except
            result.append((None, error))

    thread = threading.Thread(target=work)
    thread.start()
    thread.join()
    value, error = result[0]
    if error is not None:
        raise error
    return value


def drop_offloads(name):
    """Else the kernel leaves checksums and the cutting of long segments to a card that is not there."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
        for command in OFFLOADS:
            value = ctypes.create_string_buffer(struct.pack("II", command, 0))
            request = struct.pack("16sP", name.encode(), ctypes.addressof(value)).ljust(40, b"\0")
            fcntl.ioctl(sock, SIOCETHTOOL, request)


def cable(one, other, queues=1):
    counts = ("numtxqueues", queues, "numrxqueues", queues)
    ip("link", "add", one, *counts, "type", "veth", "peer", "name", other, *counts)
    drop_offloads(one)
    drop_offloads(other)


@contextlib.contextmanager
def switch(names, *options):
    """Joins this process to these interfaces by switch.py, which takes `options`."""
    cable("jack", "client")
    try:
        for name in ("jack", *names):  # else this kernel answers there, past the switch
            ip("link", "set", name, "arp", "off", "addrgenmode", "none")
            ip("link", "set", name, "up")
            ip("address", "flush", "dev", name)
        plug("client")
        with subprocess.Popen([sys.executable, TESTS / "harness/switch.py", *map(str, options), "jack", *names],
                              stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
            process.stdout.readline()
            yield
    finally:
        ip("link", "delete", "jack")


def plug(name):
    """Gives this process its addresses."""
    ip("address", "add", "%s/%d" % (CLIENT, BITS), "dev", name)
    for address in (CLIENT6, ROUTER6):
        ip("address", "add", address + "/64", "dev", name, "nodad")
    ip("link", "set", name, "up")


@contextlib.contextmanager
def namespace():
    """The id of a process in an empty network."""
    with subprocess.Popen(["unshare", "--net", "sh", "-c", "ip link set lo up && echo && exec cat"],
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        holder.stdout.readline()
        yield holder.pid


def port_metrics(page, shard=r"\d+"):
    """name -> value of the port's series: of one shard, or the sum of all."""
    found: dict[str, int] = {}
    for name, value in re.findall(r'^ringbus_port_(\w+)\{shard="%s"\} (\d+)' % shard, page, re.M):
        found[name] = found.get(name, 0) + int(value)
    return found


class Monitored(servers.Server):
    """A server in another network."""

    def fetch(self, path, seconds=5):
        """The monitor is on the loopback over there."""
        return inside(self.pid, functools.partial(super().fetch, path, seconds))

    def metrics(self, shard=r"\d+"):
        return port_metrics(self.page_text("/metrics"), shard)


class Cabled(Monitored):
    """A server at the other end. kind: "uring", "epoll", "nats" (kernel's TCP), or a port of DPDK, see KINDS.

    With `switched`, a switch with these options lies between.
    """

    def __init__(self, binary, kind, config="", dpdk="", port=4222, args=(), queues=1, switched=None):
        self.kind, self.queues, self.switched, self.wiring = kind, queues, switched, contextlib.ExitStack()
        if kind == "tap":
            dpdk += "\nqueues: %d" % queues
        text = 'port: %d\nhttp_port: 8222\n%s\n' % (port, config)
        if kind in KINDS:
            text += 'transport { dpdk {\n address: ["%s/%d", "%s/64"]\n eal: %s\n %s\n} }\n' % (
                SERVER, BITS, SERVER6, json.dumps([*EAL, self.device()]), dpdk)
        elif kind != "nats":
            text += "transport: %s\n" % kind
        super().__init__(binary, args=args, config=text, base_args=())

    def device(self):
        # The kernel's ring of 512 frames overflows when hundreds of clients leave at once.
        return {"af_packet": "--vdev=net_af_packet0,iface=port,framecnt=8192,qpairs=%d" % self.queues,
                "tap": "--vdev=net_tap0,iface=port",
                "af_xdp": "--vdev=net_af_xdp0,iface=port"}[self.kind]

    def run(self, argv):
        """The process waits in its own network until the cable is there."""
        process = subprocess.Popen(["unshare", "--net", "sh", "-c", 'read go && exec "$@"', "sh", *argv],
                                   stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        try:
            self.connect(process)
        except BaseException:
            process.kill()
            process.wait()
            raise
        process.stdin.write(b"go\n")
        process.stdin.close()
        return process

    def connect(self, process):
        own = os.readlink("/proc/self/ns/net")
        while os.readlink("/proc/%d/ns/net" % process.pid) == own:  # unshare is about to
            if process.poll() is not None:
                raise NoNetworkError("unshare --net ended with %d" % process.returncode)
        ip("link", "set", "lo", "up", of=process.pid)
        ip("link", "add", "other", "type", "veth", "peer", "name", "nobody", of=process.pid)
        ip("address", "add", OTHER + "/24", "dev", "other", of=process.pid)
        ip("link", "set", "other", "up", of=process.pid)
        if self.kind == "tap":
            return  # DPDK makes the interface, see start()
        cable("net0", "port", self.queues)
        ip("link", "set", "port", "netns", process.pid)
        if self.kind not in KINDS:
            ip("address", "add", "%s/%d" % (SERVER, BITS), "dev", "port", of=process.pid)
        ip("link", "set", "port", "up", of=process.pid)
        self.plug("net0")

    def plug(self, name):
        if self.switched is None:
            plug(name)
        else:
            self.wiring.enter_context(switch([name], *self.switched))

    def start(self):
        super().start()
        if self.kind == "tap":
            ip("link", "set", "port", "netns", os.getpid(), of=self.pid)
            drop_offloads("port")
            self.plug("port")
        self.host = SERVER  # the log names 0.0.0.0 with the kernel's TCP
        return self

    def stop(self, *args):
        with self.wiring:
            code = super().stop(*args)
        # The namespace goes a little later than its last process; the next server has the same names.
        subprocess.run(["ip", "link", "delete", "port" if self.kind == "tap" else "net0"], capture_output=True, check=False)
        return code
