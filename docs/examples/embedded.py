#!/usr/bin/env python3
"""A server with JetStream inside a Python program, by ctypes, with logins decided in Python.

The client here speaks the protocol by hand, so that the example needs no package. With nats-py it is nats.connect(url).
"""

import contextlib
import ctypes
import socket
import urllib.parse
from collections.abc import Callable, Iterator
from ctypes import POINTER, c_bool, c_char_p, c_int32, c_int64, c_size_t, c_uint16, c_uint32, c_uint64, c_void_p
from typing import Any


class Offer(ctypes.Structure):
    """The first fields of struct rb_auth_offer."""
    _fields_ = [("client_id", c_uint64), ("connection_type", c_char_p), ("peer_ip", c_char_p), ("peer_port", c_uint16),
                ("user", c_char_p), ("password", c_char_p)]


class Grant(ctypes.Structure):
    """struct rb_auth_grant"""
    _fields_ = [("user", c_char_p), ("account", c_char_p), ("rules", c_void_p)]


DECIDE = ctypes.CFUNCTYPE(None, c_void_p, POINTER(Offer), c_void_p)


class Options(ctypes.Structure):
    """The first fields of struct rb_server_options: struct_bytes tells the library where they end."""
    _fields_ = [("struct_bytes", c_size_t), ("config_text", c_char_p), ("host", c_char_p), ("port", c_int32),
                ("server_name", c_char_p), ("unix_socket", c_char_p), ("monitor_port", c_int32), ("shards", c_uint32),
                ("in_process", c_bool), ("start_timeout_ns", c_int64), ("log", c_void_p), ("log_ctx", c_void_p),
                ("decide", DECIDE), ("decide_ctx", c_void_p)]


library = ctypes.CDLL("libringbus.so.0")
library.rb_server_start.argtypes, library.rb_server_start.restype = [POINTER(Options), c_char_p, c_size_t], c_void_p
library.rb_server_client_url.argtypes, library.rb_server_client_url.restype = [c_void_p], c_char_p
library.rb_server_stop.argtypes = [c_void_p]
library.rb_auth_ticket_accept.argtypes = [c_void_p, POINTER(Grant)]


@contextlib.contextmanager
def server(authenticate: Callable[[bytes, bytes], bool]) -> Iterator[str]:
    """Runs a server on a free port of loopback, and gives its URL."""

    def decide(_: int, offer: Any, ticket: int) -> None:  # on the server's threads; no answer is a refusal
        if authenticate(offer.contents.user, offer.contents.password):
            library.rb_auth_ticket_accept(ticket, Grant(user=offer.contents.user))

    options = Options(struct_bytes=ctypes.sizeof(Options), host=b"127.0.0.1", port=-1, decide=DECIDE(decide))
    error = ctypes.create_string_buffer(512)
    running = library.rb_server_start(options, error, len(error))
    if not running:
        raise RuntimeError(error.value.decode())
    try:
        yield library.rb_server_client_url(running).decode()
    finally:
        library.rb_server_stop(running)  # `options` keeps the callback alive until here


def greet(url: str, password: str) -> bool:
    """Whether a client with this password gets its own message."""
    address = urllib.parse.urlsplit(url)
    with socket.create_connection((address.hostname, address.port or 4222), 60) as conn:
        conn.sendall(b'CONNECT {"user":"app","pass":"%s"}\r\nSUB greet 1\r\nPUB greet 5\r\nhello\r\n' % password.encode())
        return b"hello\r\n" in conn.makefile("rb")


def main() -> None:
    """Tries a wrong and the right password."""
    with server(lambda user, password: (user, password) == (b"app", b"secret")) as url:
        print("serves", url)
        if not greet(url, "wrong"):
            print("a wrong password is refused")
        if greet(url, "secret"):
            print("got hello")


if __name__ == "__main__":
    main()
