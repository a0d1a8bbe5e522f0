"""One server, from its start to its end."""

from __future__ import annotations

import atexit
import contextlib
import ctypes
import logging
import os
import threading
from collections.abc import Iterator
from typing import TYPE_CHECKING

from ._auth import Logins
from ._library import DECIDE, LOG, Error, decode, library
from ._options import Options, native_options

if TYPE_CHECKING:
    from typing_extensions import Self, Unpack

_ERROR_BYTES = 2048
_WAIT_SLICE_NS = 50_000_000  # the library must not be stopped while a call waits in it
_TRACE = logging.DEBUG - 5
_LEVELS = (logging.CRITICAL, logging.ERROR, logging.WARNING, logging.INFO, logging.DEBUG, _TRACE)


class Server:
    """A running server: the constructor returns when clients can connect. It runs until shutdown(), the end of its `with`, or that of the program.

    Without options it listens on a free port of loopback, asks for no login, and has JetStream with a temporary store.
    Any thread may call its methods. The URLs of listeners that it lacks are None.
    """

    def __init__(self, **options: Unpack[Options]) -> None:
        native = native_options(options)
        self._options, self._logger, self._logins = options, options.get("logger"), None
        self._debug: bool = library().rb_log_opts(os.environb.get(b"UNIBUS_NATS_DEBUG"), None).debug
        if self._logger is not None:
            native.log = LOG(self._log)
        if (authenticator := options.get("authenticator")) is not None:
            self._logins = Logins(authenticator, self._logger)
            native.decide = DECIDE(self._logins.submit)
        self._native = native  # it keeps the callbacks alive
        self._process, self._changed, self._call_count = os.getpid(), threading.Condition(), 0
        self._reloading, self._stopping = threading.Lock(), threading.Lock()
        self._handle: int | None = None
        error = ctypes.create_string_buffer(_ERROR_BYTES)
        started: list[int | None] = [None]
        try:
            atexit.register(self.shutdown)  # a callback must not outlast the interpreter
            if self._logins is not None:
                self._logins.start()
            # A signal's exception comes between a call and the assignment of its result, but not inside extend().
            started.extend(map(library().rb_server_start, [native], [error], [len(error)]))
            self._handle = started[-1]
            if self._handle is None:
                raise Error(decode(error.value))
            self._read_properties(self._handle)
        except BaseException:
            self._handle = started[-1]
            self.shutdown()
            raise

    def _read_properties(self, handle: int) -> None:
        self.id: str = decode(library().rb_server_id(handle))
        self.name: str = decode(library().rb_server_name(handle))
        self.client_url: str = decode(library().rb_server_client_url(handle))
        self.monitor_url: str | None = decode(library().rb_server_monitor_url(handle)) or None
        self.websocket_url: str | None = decode(library().rb_server_websocket_url(handle)) or None
        self.mqtt_url: str | None = decode(library().rb_server_mqtt_url(handle)) or None
        self.store_dir: str | None = decode(library().rb_server_store_directory(handle)) or None
        self.cluster_port: int | None = library().rb_server_cluster_port(handle) or None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.shutdown()

    def shutdown(self) -> None:
        """Closes all connections, and returns when the ports and the store are free. The logger must not call it."""
        if os.getpid() != self._process:  # a forked child has none of the server's threads
            return
        with self._stopping:
            with self._changed:
                handle, self._handle = self._handle, None
                self._changed.wait_for(lambda: self._call_count == 0)
            try:
                library().rb_server_stop(handle)
            finally:  # Ctrl-C is raised when that call returns
                if self._logins is not None:
                    self._logins.close()
                atexit.unregister(self.shutdown)

    def lame_duck(self) -> None:
        """Takes no new clients, sends the connected ones away over lame_duck_duration, and then shuts the server down."""
        with contextlib.suppress(Error), self._use() as handle:
            library().rb_server_lame_duck(handle)
        self.wait()

    def wait(self) -> None:
        """Returns when the server has been shut down: by the program, or by itself because its certificate was revoked."""
        ended = False
        with contextlib.suppress(Error):
            while not ended:
                with self._use() as handle:
                    ended = library().rb_server_wait(handle, _WAIT_SLICE_NS)
        self.shutdown()

    def reload(self, **changes: Unpack[Options]) -> None:
        """Changes these options and reads certificates again: all of that or, with an Error, nothing."""
        with self._reloading, self._use() as handle:
            options = self._options | changes
            for name in ("authenticator", "logger"):
                if (options.get(name) is None) != (self._options.get(name) is None):
                    raise Error(f"a reload cannot add or remove the {name}")
            error = ctypes.create_string_buffer(_ERROR_BYTES)
            if not library().rb_server_reload_options(handle, native_options(options), error, len(error)):
                raise Error(decode(error.value))
            self._options, self._logger = options, options.get("logger")
            if self._logins is not None and (authenticator := options.get("authenticator")) is not None:
                self._logins.authenticator, self._logins.logger = authenticator, self._logger

    def jetstream_is_current(self) -> bool:
        """Whether JetStream takes requests: it is on, and in a cluster this server is current with a meta leader."""
        with contextlib.suppress(Error), self._use() as handle:
            return bool(library().rb_server_jetstream_current(handle))
        return False

    @property
    def running(self) -> bool:
        """False once shutdown() has begun."""
        return self._handle is not None

    @contextlib.contextmanager
    def _use(self) -> Iterator[int]:
        """shutdown() waits for the calls inside."""
        if os.getpid() != self._process:
            raise Error("the server runs in another process")
        with self._changed:
            if (handle := self._handle) is None:
                raise Error("the server has been shut down")
            self._call_count += 1
        try:
            yield handle
        finally:
            with self._changed:
                self._call_count -= 1
                self._changed.notify_all()

    def _log(self, _context: int, level: int, line: bytes) -> None:
        # The debug switch bypasses the logger's level, which an operator cannot change from outside.
        if (logger := self._logger) is not None and (self._debug or logger.isEnabledFor(_LEVELS[level])):
            logger.handle(logger.makeRecord(logger.name, _LEVELS[level], "", 0, line.decode(errors="replace"), (), None))
