"""A learning switch between interfaces that loses, reorders and delays frames. It ends with its standard input."""

import argparse
import collections
import contextlib
import random
import select
import socket
import struct
import sys
import time

ETH_P_ALL, SOL_PACKET, PACKET_AUXDATA, PACKET_IGNORE_OUTGOING, SO_RCVBUFFORCE = 3, 263, 8, 23, 33
LATE_FRAMES, LATE_SECONDS = 5, 0.002  # a late frame leaves after so many others, or after such a pause
FRAME_BYTES, BURST = 16384, 64
LACP = b"\x88\x09\x01"
SYSTEM = bytes([2, 0, 0, 0, 0, 1])


class Jack:
    """One interface. `vlan`: its frames have that tag, and others are dropped."""

    def __init__(self, name, vlan, in_bond):
        self.vlan, self.in_bond = vlan, in_bond
        self.number = socket.if_nametoindex(name)
        self.forwards = not in_bond  # in a bond: once LACP has agreed
        self.sock = socket.socket(socket.AF_PACKET, socket.SOCK_RAW | socket.SOCK_NONBLOCK, 0)
        self.sock.setsockopt(SOL_PACKET, PACKET_IGNORE_OUTGOING, 1)
        self.sock.setsockopt(SOL_PACKET, PACKET_AUXDATA, 1)  # the kernel takes tags off
        self.sock.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 32 << 20)
        self.sock.bind((name, ETH_P_ALL))

    def fileno(self):
        return self.sock.fileno()

    def receive(self):
        """The frames that wait, without their tags."""
        try:
            for _ in range(BURST):
                frame, details, _, _ = self.sock.recvmsg(FRAME_BYTES, 64)
                if self.in_bond and frame[12:15] == LACP:
                    self.answer_lacp(frame)
                elif self.forwards and struct.unpack_from("H", details[0][2], 16)[0] & 0xFFF == self.vlan:
                    yield frame
        except BlockingIOError:
            pass
        except OSError:  # the link is down
            self.forwards = not self.in_bond

    def answer_lacp(self, frame):
        """As a partner that agrees to everything, with a short timeout. Source: IEEE 802.1AX, 6.4.2."""
        actor = struct.pack("!BBH6sHHHB3x", 1, 20, 1, SYSTEM, 1, 1, self.number, 0x3F)
        self.sock.send((frame[:6] + SYSTEM + LACP + b"\x01" + actor + b"\x02\x14" + frame[18:36] + b"\x03\x10").ljust(124, b"\0"))
        self.forwards = frame[32] & 0x10 != 0  # the other side collects

    def send(self, frame):
        with contextlib.suppress(OSError):  # a full queue loses it
            self.sock.send(frame[:12] + struct.pack("!HH", 0x8100, self.vlan) + frame[12:] if self.vlan else frame)


def parse():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--lost", type=float, default=0, help="percent")
    parser.add_argument("--late", type=float, default=0, help="percent")
    parser.add_argument("--delay", type=float, default=0, help="milliseconds, each way")
    parser.add_argument("--mtu", type=int, default=FRAME_BYTES, help="longer packets vanish")
    parser.add_argument("--vlan", type=int, default=0, help="of all interfaces but the first")
    parser.add_argument("--lacp", action="store_true", help="all interfaces but the first are one bond")
    parser.add_argument("names", nargs="+", metavar="INTERFACE")
    return parser.parse_args()


def main():
    options = parse()
    jacks = [Jack(name, options.vlan if index else 0, options.lacp and index > 0) for index, name in enumerate(options.names)]
    known, held, delayed, dice, count = {}, [], collections.deque(), random.Random(1), 0

    def forward(source, frame):
        if options.lacp:
            bond = [jack for jack in jacks[1:] if jack.forwards]
            targets = jacks[:1] if source.in_bond else bond and [bond[frame[35] % len(bond)]]  # by the source's port
        else:
            targets = [known[frame[:6]]] if frame[:6] in known else jacks
        for jack in targets:
            if jack is not source:
                jack.send(frame)

    def patience():
        return max(0, delayed[0][0] - time.monotonic()) if delayed else LATE_SECONDS if held else None

    print("ready", flush=True)
    while sys.stdin not in (ready := select.select([sys.stdin, *jacks], [], [], patience())[0]):
        for jack in ready:
            due = time.monotonic() + options.delay / 1000
            for frame in jack.receive():
                roll = dice.random() * 100
                known[frame[6:12]] = jack
                count += 1
                if roll < options.late:
                    held.append((count + LATE_FRAMES, jack, frame))
                elif roll >= options.late + options.lost and len(frame) - 14 <= options.mtu:
                    delayed.append((due, jack, frame))
                while held and held[0][0] <= count:
                    delayed.append((due, *held.pop(0)[1:]))
        while held and not ready:
            forward(*held.pop(0)[1:])
        now = time.monotonic()
        while delayed and delayed[0][0] <= now:
            forward(*delayed.popleft()[1:])


if __name__ == "__main__":
    main()
