"""A TCP relay on loopback between two servers, which a test can cut; or an HTTP proxy."""

import contextlib
import select
import socket
import ssl
import threading

from harness import timing


class Relay:
    """Passes connections to its `port` on to the port `to`. `greet`(socket) may talk first, and returns the socket to relay or None."""

    def __init__(self, to, greet=lambda sock: sock):
        self.to, self.greet = to, greet
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        self.lock, self.sockets, self.mode, self.swallowed = threading.Lock(), [], "passes", b""
        self.accepted_count, self.returned_bytes = 0, 0  # the bytes have come from `to`
        self.flowing, self.stall_at = threading.Event(), None  # it stalls once, before it passes on the bytes `stall_at`
        self.delay_at = None  # once, the connection with these bytes alone waits for 0.3 s
        self.pause_seconds = 0  # before each 64 KiB, or less
        self.flowing.set()
        threading.Thread(target=self._accept, daemon=True).start()

    def __enter__(self):
        return self

    def __exit__(self, *unused):
        self.cut()
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()

    def cut(self):
        """Ends all connections, and new ones at once, until mend()."""
        with self.lock:
            self.mode = "cut"
            for sock in self.sockets:
                with contextlib.suppress(OSError):
                    socket.socket.shutdown(sock, socket.SHUT_RDWR)
            self.sockets = []

    def swallow(self):
        """Connections stay, and their bytes go to `swallowed`."""
        self.mode = "swallows"

    def stall(self):
        """Connections stay, and their bytes wait for mend()."""
        self.flowing.clear()

    def mend(self):
        self.mode = "passes"
        self.flowing.set()

    def _accept(self):
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self._serve, args=(self.listener.accept()[0],), daemon=True).start()
                self.accepted_count += 1

    def _serve(self, accepted):
        with contextlib.suppress(OSError), accepted:
            near = None if self.mode == "cut" else self.greet(accepted)
            if near is None:
                return
            with near, socket.create_connection(("127.0.0.1", self.to)) as far:
                with self.lock:
                    if self.mode == "cut":
                        return
                    self.sockets += [near, far]
                self._pass(near, far)

    def _pass(self, near, far):
        """One thread for both directions, as a TLS socket demands."""
        for sock in (near, far):
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while True:
            for source in select.select([near, far], [], [])[0]:
                with contextlib.suppress(ssl.SSLWantReadError, BlockingIOError):
                    source.setblocking(False)
                    data = source.recv(1 << 16)
                    if not data:
                        return
                    if self.stall_at and self.stall_at in data:
                        self.stall()
                        self.stall_at = None
                    if self.delay_at and self.delay_at in data:
                        self.delay_at = None
                        timing.pause(0.3)
                    if self.pause_seconds:
                        timing.pause(self.pause_seconds)
                    self.flowing.wait()
                    self.returned_bytes += len(data) if source is far else 0
                    if self.mode == "swallows":
                        self.swallowed += data
                    else:
                        target = far if source is near else near
                        target.setblocking(True)
                        target.sendall(data)
