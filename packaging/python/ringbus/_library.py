"""The structs and functions of ringbus/ringbus.h and ringbus/auth.h, for ctypes."""

import ctypes
import functools
import os
import pathlib
from ctypes import POINTER, c_bool, c_char_p, c_int, c_int32, c_int64, c_size_t, c_uint16, c_uint32, c_uint64, c_void_p
from typing import Any


class Error(Exception):
    """The server cannot start or reload, or has been shut down."""


def _fields(kind: Any, names: str) -> list[tuple[str, Any]]:
    return [(name, kind) for name in names.split()]


LOG = ctypes.CFUNCTYPE(None, c_void_p, c_int, c_char_p)
DECIDE = ctypes.CFUNCTYPE(None, c_void_p, c_void_p, c_void_p)


class ServerOptions(ctypes.Structure):
    _fields_ = [
        ("struct_bytes", c_size_t), *_fields(c_char_p, "config_text host"), ("port", c_int32), *_fields(c_char_p, "server_name unix_socket"),
        ("monitor_port", c_int32), ("shards", c_uint32), ("in_process", c_bool), ("start_timeout_ns", c_int64),
        ("log", LOG), ("log_ctx", c_void_p), ("decide", DECIDE), ("decide_ctx", c_void_p), ("jetstream", c_int32),
        *_fields(c_char_p, "store_dir cluster_name cluster_host cluster_routes cluster_user cluster_pass"),
        *_fields(c_char_p, "cluster_cert_file cluster_key_file cluster_ca_file"),
        *_fields(c_int32, "cluster_port cluster_pool_size"), ("cluster_no_advertise", c_bool),
        *_fields(c_char_p, "cluster_advertise cluster_cert_pem cluster_key_pem cluster_ca_pem"), ("cluster_tls_timeout_ns", c_int64),
        *_fields(c_char_p, "tls_cert_pem tls_key_pem tls_ca_pem tls_min_version tls_cipher_suites tls_curves"),
        *_fields(c_char_p, "cluster_tls_min_version cluster_tls_cipher_suites cluster_tls_curves cluster_tls_server_name"),
        ("tls_verify", c_int32), *_fields(c_bool, "cluster_tls_insecure local"),
    ]


class AuthDer(ctypes.Structure):
    _fields_ = [("bytes", c_void_p), ("len", c_size_t)]


class AuthOffer(ctypes.Structure):
    _fields_ = [
        ("client_id", c_uint64), *_fields(c_char_p, "connection_type peer_ip"), ("peer_port", c_uint16),
        *_fields(c_char_p, "user pass token nkey signature jwt name lang version nonce"),
        ("certificate", c_void_p), ("certificate_bytes", c_size_t), ("certificate_subject", c_char_p),
        *_fields(POINTER(c_char_p), "emails dns_names uris"), *_fields(c_uint32, "email_count dns_count uri_count chain_count"),
        ("chain", POINTER(AuthDer)), ("timeout_ns", c_int64),
    ]


class AuthRules(ctypes.Structure):
    _fields_ = [
        *_fields(POINTER(c_char_p), "publish_allow publish_deny subscribe_allow subscribe_deny"),
        *_fields(c_uint32, "publish_allow_count publish_deny_count subscribe_allow_count subscribe_deny_count"),
        ("responses", c_bool), *_fields(c_int64, "responses_max responses_ttl_ns"),
    ]


class AuthGrant(ctypes.Structure):
    _fields_ = [*_fields(c_char_p, "user account"), ("rules", POINTER(AuthRules))]


class AuthLimits(ctypes.Structure):
    _fields_ = _fields(c_int64, "max_publish_rate max_publish_bytes_rate")


class LogOpts(ctypes.Structure):
    _fields_ = _fields(c_bool, "debug trace monitor")


_FUNCTIONS: dict[str, tuple[Any, ...]] = {  # names: the result, then the arguments
    "server_start": (c_void_p, POINTER(ServerOptions), c_char_p, c_size_t),
    "server_reload_options": (c_bool, c_void_p, POINTER(ServerOptions), c_char_p, c_size_t),
    "server_stop auth_ticket_keep auth_ticket_drop": (None, c_void_p),
    "server_id server_name server_store_directory": (c_char_p, c_void_p),
    "server_client_url server_monitor_url server_websocket_url server_mqtt_url": (c_char_p, c_void_p),
    "server_cluster_port": (c_uint16, c_void_p),
    "server_lame_duck server_jetstream_current": (c_bool, c_void_p),
    "server_wait": (c_bool, c_void_p, c_int64),
    "log_opts": (LogOpts, c_char_p, c_char_p),
    "auth_ticket_offer": (POINTER(AuthOffer), c_void_p),
    "auth_ticket_accept_limited": (c_int, c_void_p, POINTER(AuthGrant), c_uint32, POINTER(AuthLimits)),
    "auth_ticket_refuse": (c_int, c_void_p, c_char_p),
    "auth_offer_signed": (c_bool, POINTER(AuthOffer)),
}


@functools.cache
def library() -> ctypes.CDLL:
    """Loads the wheel's library; in a checkout, the installed one."""
    own = pathlib.Path(__file__).with_name("libringbus.so")
    loaded = ctypes.CDLL(str(own) if own.exists() else "libringbus.so.0")
    for names, (result, *arguments) in _FUNCTIONS.items():
        for name in names.split():
            function = getattr(loaded, "rb_" + name)
            function.restype, function.argtypes = result, arguments
    return loaded


def encode(field: str, value: str | bytes | os.PathLike[str] | None) -> bytes | None:
    """Returns None for an empty value. `field` names the value in an error."""
    if value is not None and not isinstance(value, str | bytes | os.PathLike):
        raise TypeError(f"{field} must be a text, not {type(value).__name__}")
    text = value.encode(errors="surrogateescape") if isinstance(value, str) else os.fsencode(value or b"")
    if b"\0" in text:  # the library would see a shorter text
        raise ValueError(f"{field} contains a NUL byte")
    return text or None


def decode(text: bytes | None) -> str:
    """Different bytes give different texts, also where they are not UTF-8."""
    return (text or b"").decode(errors="surrogateescape")


def in_range(field: str, value: int, least: int, most: int) -> int:
    """ctypes would cut a number that is too large, and say nothing."""
    if not least <= value <= most:
        raise ValueError(f"{field} is {value}, and must be from {least} to {most}")
    return value


def nanoseconds(seconds: float) -> int:
    """Returns -1, the library's "no limit", for a negative or an endless time."""
    return max(1, round(seconds * 1e9)) if 0 <= seconds < 9e9 else -1
