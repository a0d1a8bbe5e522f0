"""Servers of a cluster, each with a network and a disk of its own, and what can happen to them; used by js_cluster.py and js_matrix.py.

Every server lives in a network namespace that a process of ours keeps, so that it outlives the server; all of them end with that process.
Between each two there is one cable, and one to the clients. A direction of a cable is cut by a wrong address at the sender: frames leave, and
nobody takes them.
"""

import contextlib
import ctypes
import fcntl
import glob
import math
import multiprocessing
import os
import pathlib
import shutil
import signal
import struct
import subprocess
import time
import traceback

from harness import server as servers
from harness import timing
from harness.checks import Skipped

NEW_MOUNTS, NEW_USERS, NEW_NETWORK = 0x20000, 0x10000000, 0x40000000  # flags of unshare(2)
CLIENTS = 9
DISK_BYTES = 1500 << 20
READY_SECONDS = timing.LIMIT
EXT4_SHUTDOWN, WITHOUT_FLUSH = 0x8004587D, 2
GET_FLAGS, SET_FLAGS, IMMUTABLE = 0x80086601, 0x40086602, 0x10 # as chattr(1)


def run(*command):
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False)
    if done.returncode != 0:
        raise Skipped("%s: %s" % (" ".join(command[:4]), done.stdout.decode("utf-8", "replace").strip() or done.returncode))


def enter():
    """Gives this process, which has no threads, a network and mounts of its own: as root, or else as root of a namespace of users."""
    unshare, uid, gid = ctypes.CDLL(None).unshare, os.getuid(), os.getgid()
    if unshare(NEW_NETWORK | NEW_MOUNTS) != 0:
        if unshare(NEW_USERS | NEW_NETWORK | NEW_MOUNTS) != 0:
            raise Skipped("no right to make a network namespace")
        for name, text in (("setgroups", "deny"), ("uid_map", "0 %d 1" % uid), ("gid_map", "0 %d 1" % gid)):
            pathlib.Path("/proc/self", name).write_text(text, encoding="ascii")
    run("mount", "--make-rprivate", "/")
    run("ip", "link", "set", "lo", "up")
    run("ip", "link", "add", "probe", "type", "veth", "peer", "name", "other")
    run("ip", "link", "delete", "probe")


def in_own_network(work):
    """Calls `work` in a child process after enter(), and fails or skips as it does."""
    def child():
        try:
            enter()
            work()
            outcome = None
        except Skipped as why:
            outcome = why
        except BaseException:
            outcome = AssertionError(traceback.format_exc())
        servers.kill_running()
        outcomes.put(outcome)

    context = multiprocessing.get_context("fork")
    outcomes, process = context.Queue(), context.Process(target=child)
    process.start()
    timing.until(lambda: not outcomes.empty() or not process.is_alive(), math.inf)
    outcome = AssertionError("its process has ended without a result") if outcomes.empty() else outcomes.get()
    process.join()
    if outcome is not None:
        raise outcome


def keep_namespace():
    """A process that ends with this one."""
    return subprocess.Popen(["setpriv", "--pdeathsig", "KILL", "unshare", "-n", "--", "sleep", "infinity"], stdin=subprocess.DEVNULL,
                            stdout=subprocess.DEVNULL)


def address(number):
    return "10.77.0.%d" % number


def mac(number, other):
    return "02:00:00:00:%02x:%02x" % (number, other)


def faked_clock():
    """Variables with which libfaketime changes a program's time of day, and nothing else."""
    found = glob.glob("/usr/lib/*/faketime/libfaketimeMT.so.1")
    if not found:
        raise Skipped("libfaketime is not installed")
    return ["LD_PRELOAD=" + found[0], "DONT_FAKE_MONOTONIC=1", "FAKETIME_FORCE_MONOTONIC_FIX=0"]


class Net:
    """The namespaces of servers 1 to `count`, and their cables."""

    def __init__(self, count):
        self.keepers = {number: keep_namespace() for number in range(1, count + 1)}
        self.ends = [*self.keepers, CLIENTS]
        limit = time.monotonic() + READY_SECONDS
        while any(os.readlink("/proc/%d/ns/net" % keeper.pid) == os.readlink("/proc/self/ns/net") for keeper in self.keepers.values()):
            if time.monotonic() > limit:
                raise Skipped("unshare makes no network namespace")
            timing.pause(0.01)
        for number in self.ends:
            self.ip(number, "link set lo up", "address add %s/32 dev lo" % address(number))
        for number in self.ends:
            for other in self.ends:
                if number < other:
                    self.lay(number, other)

    def inside(self, number):
        return [] if number == CLIENTS else ["nsenter", "--net=/proc/%d/ns/net" % self.keepers[number].pid, "--"]

    def ip(self, number, *lines):
        subprocess.run([*self.inside(number), "ip", "-batch", "-"], input="\n".join(lines).encode(), check=True)

    def lay(self, one, other):
        run("ip", "link", "add", "name", "near", "address", mac(one, other), "type", "veth", "peer", "name", "away", "address", mac(other, one))
        for number, far, name in ((one, other, "near"), (other, one, "away")):
            if number != CLIENTS:
                run("ip", "link", "set", name, "netns", str(self.keepers[number].pid))
            self.ip(number, "link set %s name to%d" % (name, far), "link set to%d up" % far,
                    "route add %s/32 dev to%d src %s" % (address(far), far, address(number)))
            self.open(number, far)

    def open(self, number, far):
        self.ip(number, "neighbour replace %s lladdr %s dev to%d nud permanent" % (address(far), mac(far, number), far))

    def cut(self, number, far):
        """What `number` sends to `far` is lost."""
        self.ip(number, "neighbour replace %s lladdr 02:00:00:00:ff:ff dev to%d nud permanent" % (address(far), far))

    def heal(self):
        for number in self.ends:
            for far in self.ends:
                if number != far:
                    self.open(number, far)

    def end(self):
        for keeper in self.keepers.values():
            keeper.kill()
            keeper.wait()


def set_immutable(path, immutable):
    file = os.open(path, os.O_RDONLY)
    try:
        flags, = struct.unpack("I", fcntl.ioctl(file, GET_FLAGS, bytes(4)))
        fcntl.ioctl(file, SET_FLAGS, struct.pack("I", flags | IMMUTABLE if immutable else flags & ~IMMUTABLE))
    except PermissionError as error:
        raise Skipped("no right to make files immutable") from error
    finally:
        os.close(file)


class Isolated(servers.Server):
    """A server in one of the namespaces. Its store, on a file system of its own where that may be mounted, outlives its process."""

    def __init__(self, net, binary, number, count, directory, jetstream="", shards=None):
        self.net, self.number, name = net, number, "n%d" % number
        self.folder = os.path.join(directory, name)
        self.store = os.path.join(self.folder, "disk")
        self.ballast = os.path.join(self.store, "ballast")
        self.data = os.path.join(self.store, "store")
        self.past, self.environment, self.frozen = [], [], False
        os.makedirs(self.store)
        self.mounted = self.mount()
        routes = ", ".join('"nats://%s:6222"' % address(other) for other in range(1, count + 1))
        super().__init__(binary, base_args=("-a", address(number), "-p", "4222"), config="""
server_name: %s
shards: %d
jetstream { store_dir: "%s/store", max_mem: 256M, max_file: 8G, %s }
cluster { name: C, listen: "%s:6222", ping_interval: "2s", ping_max: 2, routes: [%s] }
accounts {
  $SYS { users: [{user: sys, password: sys}] }
  A { jetstream: enabled, users: [{user: a, password: a}] }
  B { jetstream: enabled, users: [{user: b, password: b}] }
}
""" % (name, shards or number, self.store, jetstream, address(number), routes))
        self.name = name

    def mount(self):
        image = os.path.join(self.folder, "image")
        with open(image, "wb") as file:
            file.truncate(DISK_BYTES)
        try:
            run("mkfs.ext4", "-q", "-m", "0", image)
            run("mount", "-o", "loop", image, self.store)
        except (Skipped, FileNotFoundError):
            os.remove(image)
            return False
        return True

    def run(self, argv):
        return super().run([*self.net.inside(self.number), "env", *self.environment, *argv])

    def spawn(self):
        self.past += self.lines[-2000:]
        return super().spawn()

    def suspend(self, does):
        self.process.send_signal(signal.SIGSTOP if does else signal.SIGCONT)

    def fill(self):
        """Leaves no room on the disk."""
        found = os.statvfs(self.store)
        with contextlib.suppress(OSError), open(self.ballast, "wb", buffering=0) as file:
            os.posix_fallocate(file.fileno(), 0, found.f_bavail * found.f_frsize - (1 << 20))
        with contextlib.suppress(OSError), open(self.ballast, "ab", buffering=0) as file:
            while True:
                file.write(b"x" * 65536)

    def drain(self):
        with contextlib.suppress(FileNotFoundError):
            os.remove(self.ballast)

    def wipe(self):
        """The process is gone: so is all that it had."""
        shutil.rmtree(self.data)

    def need_disk(self):
        if not self.mounted:
            raise Skipped("no right to mount")

    def freeze(self, does):
        """No write ends while the file system is frozen."""
        self.need_disk()
        run("fsfreeze", "--freeze" if does else "--unfreeze", self.store)
        self.frozen = does

    def refuse_writes(self, does):
        """Each write of the store fails meanwhile, also to open files."""
        self.need_disk()
        for folder, _, names in os.walk(self.data):
            for path in [folder, *(os.path.join(folder, name) for name in names)]:
                with contextlib.suppress(FileNotFoundError):
                    set_immutable(path, does)

    def break_disk(self):
        """Each write fails from here on, and what was not flushed is lost."""
        self.need_disk()
        folder = os.open(self.store, os.O_RDONLY)
        try:
            fcntl.ioctl(folder, EXT4_SHUTDOWN, struct.pack("I", WITHOUT_FLUSH))
        finally:
            os.close(folder)

    def repair_disk(self):
        """The process is gone; the kernel may still be closing its files."""
        limit = time.monotonic() + READY_SECONDS
        while subprocess.run(["umount", self.store], stderr=subprocess.DEVNULL, check=False).returncode != 0:
            if time.monotonic() > limit:
                raise servers.ServerError("%s: its disk stays busy" % self.name)
            timing.pause(0.05)
        subprocess.run(["mount", "-o", "loop", os.path.join(self.folder, "image"), self.store], check=True)

    def set_clock(self, offset):
        """The time of day, such as "+1d". The first call counts from the next start, later ones within a second."""
        path = os.path.join(self.folder, "clock")
        with open(path + ".new", "w", encoding="ascii") as file:
            file.write(offset + "\n")
        os.replace(path + ".new", path)
        self.environment = [*faked_clock(), "FAKETIME_TIMESTAMP_FILE=" + path, "FAKETIME_CACHE_DURATION=1"]

    def keep_log(self):
        with open(os.path.join(self.folder, "log"), "w", encoding="utf-8") as file:
            file.write("\n".join([*self.past, *self.lines]))

    def end(self):
        if self.frozen:
            self.freeze(False)
        with contextlib.suppress(servers.ServerCrashed): # it fails the program at its exit
            self.kill()
        self.keep_log()
        if self.mounted:
            subprocess.run(["umount", "--lazy", self.store], check=False)
