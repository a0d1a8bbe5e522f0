"""Reads the TCP segments over IPv4 from a pcap file."""

import collections
import struct

FIN, SYN, RST, ACK = 1, 2, 4, 16
Segment = collections.namedtuple("Segment", "seconds vlan source_port target_port seq flags window options payload may_fragment target_ip")


def frames(path):
    """(time, length on the wire, the bytes that were kept) of each whole record."""
    with open(path, "rb") as file:
        data = file.read()
    magic, *_, link = struct.unpack_from("IHHIIII", data)
    assert (magic, link) == (0xA1B23C4D, 1), "no pcap file of Ethernet with nanoseconds"
    at = 24
    while at + 16 <= len(data):
        seconds, nanoseconds, kept, length = struct.unpack_from("IIII", data, at)
        at += 16 + kept
        if at <= len(data):
            yield seconds + nanoseconds / 1e9, length, data[at - kept:at]


def segments(path):
    for seconds, _, frame in frames(path):
        vlan = struct.unpack_from("!H", frame, 14)[0] if frame[12:14] == b"\x81\x00" else 0
        packet = frame[16:] if vlan else frame[12:]
        if packet[:3] == b"\x08\x00\x45" and packet[11] == 6:
            tcp = packet[22:2 + struct.unpack_from("!H", packet, 4)[0]]
            end = (tcp[12] >> 4) * 4
            yield Segment(seconds, vlan, *struct.unpack_from("!HHI", tcp), *struct.unpack_from("!BH", tcp, 13), tcp[20:end], tcp[end:],
                          packet[8] & 0x40 == 0, packet[18:22])
