"""A NATS client that is quick enough for ten thousand messages, over any kind of socket."""

import json
import os
import random
import socket
import threading

from harness import server as servers
from harness import timing, wsclient
from harness.checks import expect


class Peer:
    """One connection, logged in. `link`: what has sendall() and recv(); default: a new TCP connection to `address`."""

    def __init__(self, address, link=None, tls=None, seconds=20.0, **fields):
        self.link = link or servers.connect(address, seconds)
        self.buffer, self.at = b"", 0
        self.info = json.loads(self.line()[5:])
        if tls is not None:
            self.link = tls.wrap_socket(self.link, server_hostname="localhost")
        self.send(b"CONNECT " + json.dumps({"verbose": False, "headers": True, **fields}).encode() + b"\r\n")
        self.flush()

    def __enter__(self):
        return self

    def __exit__(self, *unused):
        self.close()

    def close(self):
        self.link.close()

    def fill(self):
        data = self.link.recv(1 << 18)
        if not data:
            raise ConnectionError("the server closed")
        self.buffer = self.buffer[self.at:] + data
        self.at = 0

    def line(self):
        while (end := self.buffer.find(b"\r\n", self.at)) < 0:
            self.fill()
        line, self.at = self.buffer[self.at:end], end + 2
        return line

    def take(self, count):
        while len(self.buffer) - self.at < count:
            self.fill()
        data, self.at = self.buffer[self.at:self.at + count], self.at + count
        return data

    def send(self, data):
        self.link.sendall(data)

    def publish(self, subject, payload, reply="", header=b""):
        if header:
            self.send(b"HPUB %s %s %d %d\r\n%s%s\r\n" % (subject.encode(), reply.encode(), len(header), len(header + payload), header, payload))
        else:
            self.send(b"PUB %s %s %d\r\n%s\r\n" % (subject.encode(), reply.encode(), len(payload), payload))

    def subscribe(self, subject, sid=1):
        self.send(b"SUB %s %d\r\n" % (subject.encode(), sid))
        self.flush()

    def flush(self):
        """Returns when the server has done all that was asked for; there must be no message under way."""
        self.send(b"PING\r\n")
        while (line := self.line()) != b"PONG":
            if line.startswith(b"-ERR"):
                raise ConnectionError(line.decode())

    def drain(self):
        """Reads all messages up to the answer of a PING."""
        self.send(b"PING\r\n")
        while (line := self.line()) != b"PONG":
            if line.startswith(b"MSG "):
                self.take(int(line.split()[-1]) + 2)

    def receive(self):
        """The next message: subject, reply, headers with payload."""
        while True:
            line = self.line()
            words = line.split()
            if line.startswith((b"MSG ", b"HMSG ")):
                size = int(words[-1])
                counts = 1 if line.startswith(b"MSG ") else 2
                reply = words[3] if len(words) == 4 + counts else b""
                return words[1].decode(), reply.decode(), self.take(size + 2)[:-2]
            if line == b"PING":
                self.send(b"PONG\r\n")
            elif line.startswith(b"-ERR"):
                raise ConnectionError(line.decode())

    def request(self, subject, payload=b"", header=b""):
        """The answer's payload."""
        inbox = "_INBOX.%d.%d" % (os.getpid(), id(self))
        self.send(b"SUB %s 99\r\nUNSUB 99 1\r\n" % inbox.encode())
        self.publish(subject, payload, inbox, header)
        return self.receive()[2]


class WebSocketLink:
    """A WebSocket connection as peer.py wants it."""

    def __init__(self, address):
        self.client = wsclient.Client(address[1], host=address[0], timeout=20)
        self.client.upgrade()

    def sendall(self, data):
        self.client.send(bytes(data))

    def recv(self, _):
        return self.client.receive().data

    def close(self):
        self.client.abort()


def flow(sender, receiver, subject, count, problems, subscribe=True):
    """`count` numbered messages of many sizes, in order."""
    if subscribe:
        receiver.subscribe(subject)

    def send():
        data = bytearray()
        for i in range(count):
            body = b"%d:" % i + b"x" * (i * 37 % 400)
            data += b"PUB %s %d\r\n%s\r\n" % (subject.encode(), len(body), body)
            if len(data) > 60000:
                sender.send(data)
                data = bytearray()
        sender.send(data)

    thread = threading.Thread(target=send)
    thread.start()
    try:
        for i in range(count):
            body = receiver.receive()[2]
            if body != b"%d:" % i + b"x" * (i * 37 % 400):
                problems.append("%s: %r where %d was due" % (subject, body[:20], i))
                break
    except OSError as error:
        problems.append("%s: %s" % (subject, error))
    thread.join()


def carry(sender, receiver, sizes, subject="carried", wait=lambda: True):
    """A message of each size, unchanged and in order. `wait` says whether the sender's server knows of the subscription."""
    bodies = [random.Random(size).randbytes(size) for size in sizes]
    receiver.subscribe(subject)
    receiver.send(b"UNSUB 1 %d\r\n" % len(bodies))
    expect(timing.until(wait), "the subscription does not get known")
    thread = threading.Thread(target=lambda: [sender.publish(subject, body) for body in bodies])
    thread.start()
    for body in bodies:
        expect(receiver.receive()[2] == body, "another payload of %d bytes" % len(body))
    thread.join()


class Load:
    """A connection to each address, which sends itself numbered messages without a pause. None may end or get another."""

    def __init__(self, addresses):
        self.peers = [timing.until(lambda address=address: try_peer(address)) for address in addresses]
        expect(all(self.peers), "a client cannot connect")
        self.counts, self.problems, self.done = [0] * len(addresses), [], False
        self.threads = [threading.Thread(target=self.work, args=(index,)) for index in range(len(addresses))]

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *unused):
        self.done = True
        for thread, peer in zip(self.threads, self.peers, strict=True):
            thread.join()
            peer.close()
        expect(not self.problems, "; ".join(self.problems))

    def work(self, index):
        peer, subject = self.peers[index], "load.%d" % index
        try:
            peer.subscribe(subject)
            while not self.done:
                body = b"%10d" % self.counts[index] * 3000
                peer.publish(subject, body)
                if peer.receive()[2] != body:
                    raise ConnectionError("another message")
                self.counts[index] += 1
        except OSError as error:
            self.problems.append("connection %d: %r" % (index, error))

    def goes_on(self):
        before = list(self.counts)
        moved = timing.until(lambda: self.problems or all(now > then + 10 for now, then in zip(self.counts, before, strict=True)))
        expect(moved and not self.problems, "; ".join(self.problems) or "a connection stands still")


def try_peer(address):
    """None while the server cannot be reached."""
    try:
        return Peer((address, 4222), seconds=60)
    except OSError:
        return None


def ping(host, seconds=3.0):
    """Whether an ICMP echo comes back."""
    head = b"\x08\x00%s\x12\x34\x00\x01"
    body = b"ringbus!"
    total = sum(int.from_bytes((head % b"\0\0" + body)[i:i + 2], "big") for i in range(0, 16, 2))
    total = (total & 0xffff) + (total >> 16)
    packet = head % (0xffff - total).to_bytes(2, "big") + body
    with socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_ICMP) as sock:
        sock.settimeout(seconds)
        sock.sendto(packet, (host, 0))
        try:
            while True:
                data = sock.recv(1500)
                if data[20:21] == b"\0" and data[24:] == packet[4:]:
                    return True
        except TimeoutError:
            return False
