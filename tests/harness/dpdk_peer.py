"""Clients of a server on a DPDK port, and the traffic between them."""

import os
import random
import socket
import threading

from harness import timing, wsclient
from harness.natsclient import Client


def dial(address, link=None, tls=None, seconds=20.0, **fields):
    """A strict client, logged in. `link`: what has sendall() and recv(); default: a new TCP connection to `address`."""
    client = Client(address, tls, seconds=seconds, sock=link, strict=True)
    client.hello(headers=True, **fields)
    client.drain()
    return client


def reply_to(client, subject, body=b"", headers=None):
    """The payload of the answer, which is the next message."""
    inbox = "_INBOX.%d.%d" % (os.getpid(), id(client))
    client.send(b"SUB %s 99\r\nUNSUB 99 1\r\n" % inbox.encode())
    client.pub(subject, body, inbox, headers)
    return client.message().body


class WebSocketLink:
    """A WebSocket connection as the socket of a Client."""

    def __init__(self, address):
        self.client = wsclient.WebSocket(address[1], host=address[0], timeout=20)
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
            body = receiver.message().body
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
    assert timing.until(wait), "the subscription does not get known"
    thread = threading.Thread(target=lambda: [sender.pub(subject, body) for body in bodies])
    thread.start()
    for body in bodies:
        assert receiver.message().body == body, "another payload of %d bytes" % len(body)
    thread.join()


class Load:
    """A connection to each address, which sends itself numbered messages without a pause. None may end or get another."""

    def __init__(self, addresses):
        self.peers = [timing.until(lambda address=address: try_peer(address)) for address in addresses]
        assert all(self.peers), "a client cannot connect"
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
        assert not self.problems, "; ".join(self.problems)

    def work(self, index):
        peer, subject = self.peers[index], "load.%d" % index
        try:
            peer.subscribe(subject)
            while not self.done:
                body = b"%10d" % self.counts[index] * 3000
                peer.pub(subject, body)
                if peer.message().body != body:
                    raise ConnectionError("another message")
                self.counts[index] += 1
        except OSError as error:
            self.problems.append("connection %d: %r" % (index, error))

    def goes_on(self):
        before = list(self.counts)
        moved = timing.until(lambda: self.problems or all(now > then + 10 for now, then in zip(self.counts, before, strict=True)))
        assert moved and not self.problems, "; ".join(self.problems) or "a connection stands still"


def try_peer(address):
    """None while the server cannot be reached."""
    try:
        return dial((address, 4222), seconds=60)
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
