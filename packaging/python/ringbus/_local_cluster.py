"""Several servers in one process, for tests."""

from __future__ import annotations

import contextlib
import dataclasses
import pathlib
import socket
import tempfile
import time
from typing import TYPE_CHECKING

from ._library import Error
from ._options import Cluster, Options
from ._server import Server

if TYPE_CHECKING:
    from typing_extensions import Self, Unpack

_HOST = "127.0.0.1"
_POLL_SECONDS = 0.005


class LocalCluster:
    """Servers named n1, n2 and so on, on loopback. The constructor returns when their JetStream takes requests.

    All get the same options. Each keeps its ports when it restarts, and its store, which is a folder in `store_dir` or a temporary one.
    """

    def __init__(self, size: int = 3, **options: Unpack[Options]) -> None:
        shared = options.get("cluster") or Cluster()
        if size < 2:
            raise ValueError("a cluster has at least two servers")
        if options.keys() & {"name", "host", "port"} or shared.host or shared.port or shared.routes:
            raise ValueError("LocalCluster chooses the names, hosts, ports and routes of its servers")
        self.servers: list[Server] = []
        self._has_jetstream = options.get("jetstream") is not False
        with contextlib.ExitStack() as stack:
            folder = pathlib.Path(options.get("store_dir") or stack.enter_context(tempfile.TemporaryDirectory(prefix="ringbus-")))
            route_ports = [_hold_port(stack) for _ in range(size)]
            shared = dataclasses.replace(shared, name=shared.name or "local", host=_HOST, routes=[f"{_HOST}:{port}" for port in route_ports])
            self._options: list[Options] = [
                options | {"name": f"n{number}", "host": _HOST, "port": _hold_port(stack), "cluster": dataclasses.replace(shared, port=port),
                           "store_dir": folder / f"n{number}" if self._has_jetstream else options.get("store_dir")}
                for number, port in enumerate(route_ports, 1)
            ]
            stack.callback(self._stop_servers)
            for own in self._options:
                self.servers.append(Server(**own))
            self.wait_until_current()
            self._stack = stack.pop_all()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.shutdown()

    @property
    def client_urls(self) -> list[str]:
        return [server.client_url for server in self.servers]

    def restart(self, index: int) -> Server:
        """Shuts servers[index] down if it runs, and starts it again."""
        self.servers[index].shutdown()
        self.servers[index] = Server(**self._options[index])
        return self.servers[index]

    def wait_until_current(self, timeout: float = 60.0) -> None:
        """Returns when each running server is current with a meta leader."""
        deadline = time.monotonic() + timeout
        while late := [server.name for server in self.servers if self._has_jetstream and server.running and not server.jetstream_is_current()]:
            if time.monotonic() > deadline:
                raise Error(f"after {timeout:g} s JetStream is not current on {', '.join(late)}")
            time.sleep(_POLL_SECONDS)

    def shutdown(self) -> None:
        self._stack.close()

    def _stop_servers(self) -> None:
        for server in self.servers:
            server.shutdown()


def _hold_port(stack: contextlib.ExitStack) -> int:
    """The socket does not listen: a server can take its port, and the system gives it to nobody else."""
    holder = stack.enter_context(socket.socket())
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    holder.bind((_HOST, 0))
    return int(holder.getsockname()[1])
