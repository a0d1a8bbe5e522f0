"""The options of a server, and their form in the library."""

import ctypes
import dataclasses
import logging
import os
import pathlib
import urllib.parse
from collections.abc import Sequence
from typing import Literal, TypedDict

from ._auth import Authenticator
from ._library import ServerOptions, encode, in_range, nanoseconds

ANY_PORT = -1
"""In place of a port, lets the system choose a free one."""

_PORT_MAX, _COUNT_MAX = 65535, 2**31 - 1
_JETSTREAM = {None: 0, True: 1, False: 2}  # enum rb_jetstream_choice
_VERIFY = {None: 0, "required": 1, "optional": 2}  # enum rb_verify_choice

Pem = str | bytes | os.PathLike[str]


@dataclasses.dataclass(frozen=True, kw_only=True)
class TLS:
    """`cert`, `key` and `ca` are PEM texts, or the paths of such files."""

    cert: Pem
    key: Pem = dataclasses.field(repr=False)
    ca: Pem | None = None
    """With an authority, peers must show a certificate that it has signed."""
    verify: Literal["required", "optional"] | None = None
    """For clients only. Without `ca`, the machine's authorities verify them."""
    min_version: Literal["1.2", "1.3"] | None = None
    cipher_suites: Sequence[str] = ()
    curves: Sequence[str] = ()
    server_name: str | None = None
    """For a cluster only: the name in the certificates of members, if it is not the host of their URLs."""


@dataclasses.dataclass(frozen=True, kw_only=True)
class Cluster:
    """Makes the server a member of a cluster."""

    name: str | None = None
    host: str | None = None
    port: int = 0
    routes: Sequence[str] = dataclasses.field(default=(), repr=False)
    """URLs of members, like "nats://host:6222". The server's own may be among them."""
    user: str | None = None
    """The server requires `user` and `password` of other members, and sends them on routes whose URL has no login."""
    password: str | None = dataclasses.field(default=None, repr=False)
    tls: TLS | None = None
    pool_size: int = 0
    """Connections to each member; 0: 3; -1: a single one."""
    no_advertise: bool = False
    advertise: str | None = None
    tls_timeout: float | None = None
    """Seconds for the TLS handshake of a route. By default as `config_text` says, or 2."""


class Options(TypedDict, total=False):
    """The keyword arguments of Server. Those that are given override `config_text`."""

    name: str | None
    host: str | None
    """Loopback by default."""
    port: int
    """Any free one by default."""
    config_text: str | None
    """In the format of nats-server's configuration file."""
    store_dir: str | os.PathLike[str] | None
    """Keeps JetStream's data, and turns JetStream on. Without one, the data ends with the server."""
    jetstream: bool | None
    """With `config_text` or `cluster`, JetStream is off unless the text, `store_dir` or this turns it on."""
    tls: TLS | None
    cluster: Cluster | None
    authenticator: Authenticator | None
    """Decides all logins, in place of the users in `config_text`."""
    logger: logging.Logger | None
    """Gets each line on a thread of the server, which waits for it. Without one the server logs as `config_text` says."""
    monitor_port: int
    unix_socket: str | os.PathLike[str] | None
    shards: int
    """Threads that serve clients; 0: one for each core."""
    start_timeout: float | None
    """Seconds that the start may make no progress. By default 5, and 30 while it works on the store."""


def _pem(field: str, value: Pem | None) -> bytes | None:
    text = encode(field, value)
    if text is None or b"-----BEGIN" in text or b"\n" in text:
        return text
    return encode(field, pathlib.Path(os.fsdecode(text)).read_bytes() or b"\n")  # an empty file is an error, not the lack of a file


def _listed(field: str, values: Sequence[str]) -> bytes | None:
    if isinstance(values, str):
        raise TypeError(f"{field} must be a list of texts")
    return encode(field, ",".join(values))


def _set_tls(native: ServerOptions, field: str, tls: TLS, files: str, rules: str) -> None:
    """`files` and `rules` are the prefixes of the struct's fields."""
    if not isinstance(tls, TLS):
        raise TypeError(f"{field} must be a ringbus.TLS, not {type(tls).__name__}")
    if not (tls.cert and tls.key):  # the library would serve without TLS
        raise ValueError(f"{field} needs a cert and a key")
    for name in ("cert", "key", "ca"):
        setattr(native, f"{files}_{name}_pem", _pem(f"{field}.{name}", getattr(tls, name)))
    for name in ("cipher_suites", "curves"):
        setattr(native, f"{rules}_{name}", _listed(f"{field}.{name}", getattr(tls, name)))
    setattr(native, f"{rules}_min_version", encode(f"{field}.min_version", tls.min_version))


def _set_client_tls(native: ServerOptions, tls: TLS) -> None:
    _set_tls(native, "tls", tls, "tls", "tls")
    if tls.server_name is not None:
        raise ValueError("tls.server_name is for a cluster only")
    if tls.verify not in _VERIFY:
        raise ValueError('tls.verify must be "required" or "optional"')
    native.tls_verify = _VERIFY[tls.verify]


def _route(cluster: Cluster, route: str) -> str:
    scheme, _, address = route.rpartition("://")
    if cluster.user and "@" not in address:
        address = ":".join(urllib.parse.quote(part, safe="") for part in (cluster.user, cluster.password or "")) + "@" + address
    return f"{scheme or 'nats'}://{address}".replace(",", "%2C")


def _set_cluster(native: ServerOptions, cluster: Cluster) -> None:
    for name in ("name", "host", "user", "advertise"):
        setattr(native, "cluster_" + name, encode("cluster." + name, getattr(cluster, name)))
    native.cluster_pass = encode("cluster.password", cluster.password)
    native.cluster_port = in_range("cluster.port", cluster.port, ANY_PORT, _PORT_MAX)
    native.cluster_pool_size = in_range("cluster.pool_size", cluster.pool_size, -1, _COUNT_MAX)
    native.cluster_no_advertise = cluster.no_advertise
    native.cluster_tls_timeout_ns = nanoseconds(cluster.tls_timeout) if cluster.tls_timeout else 0
    _listed("cluster.routes", cluster.routes)  # refuses a single text, which the next line would split into letters
    native.cluster_routes = _listed("cluster.routes", [_route(cluster, route) for route in cluster.routes])
    if cluster.tls is not None:
        _set_tls(native, "cluster.tls", cluster.tls, "cluster", "cluster_tls")
        native.cluster_tls_server_name = encode("cluster.tls.server_name", cluster.tls.server_name)
        if cluster.tls.verify not in (None, "required"):
            raise ValueError("cluster.tls.verify: TLS between members is always mutual")


def native_options(options: Options) -> ServerOptions:
    """Checks the options, and returns them without the callbacks."""
    if unknown := options.keys() - Options.__optional_keys__:
        raise TypeError("unknown option: " + ", ".join(sorted(unknown)))
    jetstream, store_dir, timeout = options.get("jetstream"), options.get("store_dir"), options.get("start_timeout")
    if store_dir and jetstream is False:
        raise ValueError("jetstream=False excludes store_dir")
    native = ServerOptions(
        struct_bytes=ctypes.sizeof(ServerOptions),
        local=True,
        server_name=encode("name", options.get("name")),
        host=encode("host", options.get("host")),
        port=in_range("port", options.get("port", 0), ANY_PORT, _PORT_MAX),
        config_text=encode("config_text", options.get("config_text")),
        store_dir=encode("store_dir", store_dir),
        jetstream=_JETSTREAM[True if store_dir else jetstream],
        monitor_port=in_range("monitor_port", options.get("monitor_port", 0), ANY_PORT, _PORT_MAX),
        unix_socket=encode("unix_socket", options.get("unix_socket")),
        shards=in_range("shards", options.get("shards", 0), 0, _COUNT_MAX),
        start_timeout_ns=0 if timeout is None else nanoseconds(timeout),
    )
    if (tls := options.get("tls")) is not None:
        _set_client_tls(native, tls)
    if (cluster := options.get("cluster")) is not None:
        _set_cluster(native, cluster)
    return native
