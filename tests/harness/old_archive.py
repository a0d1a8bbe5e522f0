"""Writes stream backups as nats-server did before 2.15: a tar of the files of its store, in an S2 stream (docs/internals/jetstream.md).

    archive = Archive("S", {"name": "S", "subjects": ["s.>"]})
    archive.message(1, 1700000000 * 10**9, "s.x", b"body")
    archive.removed(1)
    data = archive.bytes()
"""

import hashlib
import io
import json
import struct
import tarfile

MASK = (1 << 64) - 1
MUL0 = (0xdbe6d5d5fe4cce2f, 0xa4093822299f31d0, 0x13198a2e03707344, 0x243f6a8885a308d3)
MUL1 = (0x3bd39e10cb0ef593, 0xc0acf169b5f18a8c, 0xbe5466cf34e90c6c, 0x452821e638d01377)
LOW, HIGH = (3, 12, 2, 5, 14, 1, 15, 0), (11, 4, 10, 13, 9, 6, 8, 7)


def half_turn(value):
    return value >> 32 | value << 32 & MASK


class Highway:
    """HighwayHash, 64 bits."""

    def __init__(self, key):
        lanes = struct.unpack("<4Q", key)
        self.mul0, self.mul1 = list(MUL0), list(MUL1)
        self.v0 = [a ^ b for a, b in zip(MUL0, lanes)]
        self.v1 = [a ^ half_turn(b) for a, b in zip(MUL1, lanes)]

    def mix(self, lanes):
        v0, v1, mul0, mul1 = self.v0, self.v1, self.mul0, self.mul1
        for i in range(4):
            v1[i] = v1[i] + mul0[i] + lanes[i] & MASK
            mul0[i] ^= (v1[i] & 0xffffffff) * (v0[i] >> 32)
            v0[i] = v0[i] + mul1[i] & MASK
            mul1[i] ^= (v0[i] & 0xffffffff) * (v1[i] >> 32)
        for source, target in ((v1, v0), (v0, v1)):
            for at in (0, 2):
                pair = struct.pack("<2Q", source[at], source[at + 1])
                for lane, order in ((at, LOW), (at + 1, HIGH)):
                    target[lane] = target[lane] + int.from_bytes(bytes(pair[i] for i in order), "little") & MASK

    def digest(self, data):
        whole = len(data) // 32 * 32
        for at in range(0, whole, 32):
            self.mix(struct.unpack_from("<4Q", data, at))
        rest = data[whole:]
        if rest:
            self.mix_rest(rest)
        for _ in range(4):
            self.mix([half_turn(self.v0[i]) for i in (2, 3, 0, 1)])
        return struct.pack("<Q", self.v0[0] + self.v1[0] + self.mul0[0] + self.mul1[0] & MASK)

    def mix_rest(self, rest):
        size, odd = len(rest), len(rest) % 4
        packet = bytearray(rest[:size - odd].ljust(32, b"\0"))
        if size >= 16:
            packet[28:] = rest[-4:]
        elif odd:
            packet[16:19] = bytes((rest[size - odd], rest[size - odd + odd // 2], rest[-1]))
        for i in range(4):
            self.v0[i] = self.v0[i] + (size << 32) + size & MASK
            halves = [(half << size | half >> 32 - size) & 0xffffffff for half in (self.v1[i] & 0xffffffff, self.v1[i] >> 32)]
            self.v1[i] = halves[1] << 32 | halves[0]
        self.mix(struct.unpack("<4Q", packet))


def uvarint(value):
    out = b""
    while value >= 0x80:
        out += bytes((value & 0x7f | 0x80,))
        value >>= 7
    return out + bytes((value,))


def varint(value):
    return uvarint(value << 1 if value >= 0 else ~value << 1 | 1)


CRC = []
for byte in range(256):
    for _ in range(8):
        byte = byte >> 1 ^ (0x82f63b78 if byte & 1 else 0)
    CRC.append(byte)


def framed(data):
    """An S2 stream that does not compress."""
    out = b"\xff\x06\x00\x00S2sTwO"
    for at in range(0, len(data), 65536):
        piece, crc = data[at:at + 65536], 0xffffffff
        for byte in piece:
            crc = CRC[(crc ^ byte) & 0xff] ^ crc >> 8
        crc ^= 0xffffffff
        masked = (crc >> 15 | crc << 17 & 0xffffffff) + 0xa282ead8 & 0xffffffff
        out += b"\x01" + struct.pack("<I", len(piece) + 4)[:3] + struct.pack("<I", masked) + piece
    return out


class Archive:
    def __init__(self, name, config):
        self.name, self.files, self.records, self.block = name, [], b"", 1
        self.checksum, self.sizes = bytes(8), {}
        self.file("meta.inf", json.dumps({"Created": "2024-01-01T00:00:00Z", **config}).encode())
        self.file("meta.sum", b"0" * 16)

    def file(self, name, data):
        self.files.append((name, data))

    def record(self, seq, time_ns, subject, headers, body):
        key = hashlib.sha256(("%s-%d" % (self.name, self.block)).encode()).digest()
        fixed, subject = struct.pack("<Qq", seq, time_ns), subject.encode()
        self.checksum = Highway(key).digest(fixed + subject + headers + body)
        rest = struct.pack("<H", len(subject)) + subject + (struct.pack("<I", len(headers)) if headers else b"") + headers + body + self.checksum
        self.sizes[seq] = len(fixed) + len(rest) + 4
        self.records += struct.pack("<I", self.sizes[seq] | (1 << 31 if headers else 0)) + fixed + rest

    def message(self, seq, time_ns, subject, body, headers=b""):
        self.record(seq, time_ns, subject, headers, body)

    def removed(self, seq):
        self.record(seq | 1 << 62, 0, "", b"", b"")

    def next_block(self):
        self.file("msgs/%d.blk" % self.block, self.records)
        self.records, self.block = b"", self.block + 1

    def index(self, subjects, first, last, deleted, time_ns):
        """index.db, behind the last block, which alone has messages; subjects: {text: messages}."""
        there = [seq for seq in range(first, last + 1) if seq not in deleted]
        size, number = sum(self.sizes[seq] for seq in there), self.block - 1
        out = b"\x0b\x01" + uvarint(len(there)) + uvarint(size) + uvarint(first) + varint(time_ns) + uvarint(last) + varint(time_ns)
        out += uvarint(len(subjects))
        for subject, count in subjects.items():
            out += uvarint(len(subject)) + subject.encode() + uvarint(count) + uvarint(number) + (uvarint(number) if count > 1 else b"")
        out += uvarint(1) + uvarint(number) + uvarint(size) + uvarint(first) + varint(0) + uvarint(last) + varint(0) + uvarint(len(deleted))
        if deleted:
            bits = sum(1 << seq for seq in deleted) # one node, from 0
            out += b"\x16\x02" + struct.pack("<IIQ", 1, len(deleted), 0) + bits.to_bytes(256, "little") + b"\x01\x00"
        out += uvarint(number) + self.checksum
        self.file("msgs/index.db", out + Highway(hashlib.sha256(self.name.encode()).digest()).digest(out))

    def consumer(self, name, config, floor, delivered, pending=(), redelivered=()):
        """floor, delivered: (consumer sequence, stream sequence); pending: (sequence, consumer sequence, seconds since 1970)."""
        state = b"\x16\x02" + b"".join(uvarint(one) for one in floor + delivered) + uvarint(len(pending))
        if pending:
            newest = max(one[2] for one in pending)
            state += varint(newest)
            for seq, consumer_seq, time_s in pending:
                state += uvarint(seq - floor[1]) + uvarint(consumer_seq - floor[0]) + varint(newest - time_s)
        state += uvarint(len(redelivered)) + b"".join(uvarint(seq - floor[1]) + uvarint(times) for seq, times in redelivered)
        self.file("obs/%s/meta.inf" % name, json.dumps({"Created": "2024-01-01T00:00:00Z", "Name": name, **config}).encode())
        self.file("obs/%s/meta.sum" % name, b"0" * 16)
        self.file("obs/%s/o.dat" % name, state)

    def bytes(self, format=tarfile.PAX_FORMAT, prefix="", folders=False, pax=None, everywhere=None):
        """`prefix` is put before each name, `folders` have entries of their own; `pax`: headers of each file, `everywhere`: of all."""
        out = io.BytesIO()
        with tarfile.open(fileobj=out, mode="w", format=format, pax_headers=everywhere) as tar:
            made = set()
            for name, data in self.files:
                path = prefix + name
                for at in range(len(path)):
                    if folders and path[at] == "/" and path[:at] not in made:
                        made.add(path[:at])
                        info = tarfile.TarInfo(path[:at])
                        info.type = tarfile.DIRTYPE
                        tar.addfile(info)
                info = tarfile.TarInfo(path)
                info.size, info.mtime, info.pax_headers = len(data), 1700000000.25, dict(pax or {})
                tar.addfile(info, io.BytesIO(data))
        return framed(out.getvalue())
