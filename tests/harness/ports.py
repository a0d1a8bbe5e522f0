"""Ports for servers that must know them before they start, and connections to ports."""

import socket

from harness import timing

HELD_MAX = 256  # far more than a test needs; select() takes no descriptor from 1,024 on
_held = []  # one socket for each of the latest ports


def free_ports(count):
    """Ports that only this program's servers get. A bound socket that does not listen keeps each: with SO_REUSEADDR a server may listen
    there as often as it is started, while the kernel gives the port to no other test and to no connection that dials."""
    socks = [socket.socket() for _ in range(count)]
    for sock in socks:
        sock.bind(("127.0.0.1", 0))
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)  # after bind(), which would share a port that others keep so
    _held.extend(socks)
    while len(_held) > HELD_MAX:
        _held.pop(0).close()
    return [sock.getsockname()[1] for sock in socks]


def connect(address, seconds=timing.LIMIT, receive_bytes=None):
    """A TCP connection without Nagle's delay."""
    family = socket.AF_INET6 if ":" in address[0] else socket.AF_INET
    sock = socket.socket(family, socket.SOCK_STREAM)
    sock.settimeout(seconds)
    if receive_bytes is not None:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, receive_bytes)
    sock.connect((address[0].strip("[]"), address[1]))
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return sock
