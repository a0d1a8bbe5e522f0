"""Logins that the program decides."""

import contextlib
import ctypes
import dataclasses
import logging
import math
import queue
import threading
import time
from collections.abc import Awaitable, Callable, Sequence
from typing import TYPE_CHECKING, Any

from ._library import AuthGrant, AuthLimits, AuthRules, decode, encode, in_range, library, nanoseconds

if TYPE_CHECKING:
    import asyncio

_THREADS_MAX = 64  # further logins wait for one
_PROBLEMS = {  # enum rb_auth_result
    2: "Grant.account is not configured",
    3: "Grant.user is too long, or has control characters",
    4: "Grant.permissions has an invalid subject, or too many",
    5: "out of memory",
}


@dataclasses.dataclass(frozen=True, kw_only=True)
class Login:
    """A client that waits to be let in. The fields from `user` to `version` are what it says in CONNECT, and prove nothing."""

    id: int
    type: str
    """STANDARD, WEBSOCKET, MQTT, MQTT_WS, LEAFNODE or LEAFNODE_WS."""
    address: tuple[str, int] | None
    """None on a Unix socket."""
    user: str
    password: str = dataclasses.field(repr=False)
    token: str = dataclasses.field(repr=False)
    nkey: str
    signature: str = dataclasses.field(repr=False)
    jwt: str = dataclasses.field(repr=False)
    name: str
    lang: str
    version: str
    nonce: str
    nkey_verified: bool
    """`nkey` is a user's key, and its owner has signed `nonce`."""
    certificates: tuple[bytes, ...] = dataclasses.field(repr=False)
    """The DER of those that the client sent, its own first. The server has verified them."""
    certificate_subject: str


@dataclasses.dataclass(frozen=True, kw_only=True)
class Responses:
    """Limits the answers to one request; a negative value is no limit."""

    max: int = 1
    expires: float = 120.0


@dataclasses.dataclass(frozen=True, kw_only=True)
class Permissions:
    """An allow list that is None permits everything, and an empty one nothing."""

    publish_allow: Sequence[str] | None = None
    publish_deny: Sequence[str] | None = None
    subscribe_allow: Sequence[str] | None = None
    subscribe_deny: Sequence[str] | None = None
    responses: Responses | None = None
    """Permits answers to received requests. Other publishes then need `publish_allow`."""


@dataclasses.dataclass(frozen=True, kw_only=True)
class Grant:
    """Lets a client in."""

    user: str = ""
    account: str = ""
    """One of `config_text`, or in operator mode a public key; empty: "$G"."""
    permissions: Permissions | None = None
    lifetime: float | None = None
    """Seconds after which the server ends the connection."""
    max_publish_rate: int | None = None
    """Messages that the user may publish per second. Grants with the same account and user share the limit."""
    max_publish_bytes_rate: int | None = None
    """The same for the bytes of headers and payload."""


Authenticator = Callable[[Login], Grant | None | Awaitable[Grant | None]]
"""Refuses a login by None or an exception. The server serves other clients meanwhile, so it may use the bus."""


def _read_login(offer: Any) -> Login:
    said = offer.contents
    return Login(
        id=said.client_id,
        type=decode(said.connection_type),
        address=(decode(said.peer_ip), said.peer_port) if said.peer_ip else None,
        password=decode(getattr(said, "pass")),
        nkey_verified=library().rb_auth_offer_signed(offer),
        certificates=tuple(ctypes.string_at(der.bytes, der.len) for der in said.chain[:said.chain_count]),
        **{name: decode(getattr(said, name)) for name in "user token nkey signature jwt name lang version nonce certificate_subject".split()},
    )


def _rules(permissions: Permissions) -> AuthRules:
    rules = AuthRules()
    for name in ("publish_allow", "publish_deny", "subscribe_allow", "subscribe_deny"):
        subjects = getattr(permissions, name)
        if isinstance(subjects, str | bytes):
            raise TypeError(f"Permissions.{name} must be a list of subjects")
        if subjects is not None:
            setattr(rules, name, (ctypes.c_char_p * (len(subjects) + 1))(*(encode(name, subject) for subject in subjects)))
            setattr(rules, name + "_count", len(subjects))
    if permissions.responses is not None:
        rules.responses = True
        rules.responses_max = in_range("Responses.max", max(permissions.responses.max, -1), -1, 2**63 - 1)
        rules.responses_ttl_ns = nanoseconds(permissions.responses.expires)
    return rules


def _limits(grant: Grant) -> AuthLimits:
    limits = AuthLimits()
    for name in ("max_publish_rate", "max_publish_bytes_rate"):
        rate = getattr(grant, name)
        if not isinstance(rate, int | None):
            raise TypeError(f"Grant.{name} must be a whole number or None, not {type(rate).__name__}")
        if rate is not None:
            setattr(limits, name, in_range("Grant." + name, rate, 1, 2**63 - 1))
    return limits


def _accept(ticket: int, grant: object) -> None:
    if not isinstance(grant, Grant):
        raise TypeError(f"an authenticator returns a ringbus.Grant or None, not {type(grant).__name__}")
    if grant.lifetime is not None and not grant.lifetime > 0:
        raise ValueError("Grant.lifetime is over")
    answer = AuthGrant(user=encode("Grant.user", grant.user), account=encode("Grant.account", grant.account))
    if grant.permissions is not None:
        answer.rules = ctypes.pointer(_rules(grant.permissions))
    result = library().rb_auth_ticket_accept_limited(ticket, answer, math.ceil(min(grant.lifetime or 0, 2**32 - 1)), _limits(grant))
    if result in _PROBLEMS:
        raise ValueError(_PROBLEMS[result])


def _running_loop() -> "asyncio.AbstractEventLoop | None":
    import asyncio  # it takes longer to import than a server to start

    try:
        return asyncio.get_running_loop()
    except RuntimeError:
        return None


class Logins:
    """Runs the authenticator on threads of its own. A coroutine runs in the event loop that started the server, if one did.

    A ThreadPoolExecutor would not do: it closes when the main script ends, while the program's other threads may run on.
    """

    def __init__(self, authenticator: Authenticator, logger: logging.Logger | None) -> None:
        self.authenticator, self.logger = authenticator, logger
        self._loop, self._loop_thread = _running_loop(), threading.current_thread()
        self._closed = threading.Event()
        self._waiting: queue.SimpleQueue[tuple[int, float] | None] = queue.SimpleQueue()  # None ends the threads
        self._idle, self._unstarted = threading.Semaphore(0), threading.Semaphore(_THREADS_MAX)

    def start(self) -> None:
        """One thread is always there, in case no other can be started later."""
        self._add_thread()
        self._idle.release()

    def submit(self, _context: int, _offer: int, ticket: int) -> None:
        """Runs on a thread of the server."""
        library().rb_auth_ticket_keep(ticket)
        self._waiting.put((ticket, time.monotonic()))
        if not self._idle.acquire(blocking=False):
            with contextlib.suppress(RuntimeError):  # the login waits for one of those that run
                self._add_thread()

    def close(self) -> None:
        """Does not wait, since an authenticator may be the caller. Tickets that are kept outlast the server."""
        self._closed.set()
        self._waiting.put(None)

    def _add_thread(self) -> None:
        if self._unstarted.acquire(blocking=False):
            try:
                threading.Thread(target=self._work, name="ringbus-login", daemon=True).start()
            except RuntimeError:
                self._unstarted.release()
                raise

    def _work(self) -> None:
        while (login := self._waiting.get()) is not None:
            with contextlib.suppress(BaseException):  # such as SystemExit: it refuses the login, and the thread stays
                self._decide(*login)
            self._idle.release()
        self._waiting.put(None)

    def _decide(self, ticket: int, began: float) -> None:
        try:
            offer = library().rb_auth_ticket_offer(ticket)
            left = began + offer.contents.timeout_ns / 1e9 - time.monotonic() if offer.contents.timeout_ns else None
            if self._closed.is_set() or (left is not None and left <= 0):
                return
            grant = self.authenticator(_read_login(offer))
            if isinstance(grant, Awaitable):
                grant = self._await(grant, left)
            if grant is None:
                library().rb_auth_ticket_refuse(ticket, b"the authenticator gave no grant")
            else:
                _accept(ticket, grant)
        except Exception as error:
            library().rb_auth_ticket_refuse(ticket, repr(error).encode(errors="replace"))
            (self.logger or logging.getLogger("ringbus")).exception("the authenticator failed, and the login is refused")
        finally:
            library().rb_auth_ticket_drop(ticket)  # a refusal, if there was no answer

    def _await(self, pending: Awaitable[Grant | None], timeout: float | None) -> Grant | None:
        import asyncio

        limited = asyncio.wait_for(pending, timeout)
        if self._loop is None or self._loop.is_closed() or not (self._loop.is_running() or self._loop_thread.is_alive()):
            return asyncio.run(limited)
        return asyncio.run_coroutine_threadsafe(limited, self._loop).result(timeout)
