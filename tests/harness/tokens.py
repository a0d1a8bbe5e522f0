"""Nkeys and the JWTs of operators, accounts and users, right or wrong as a test wants them. libsodium signs and seals."""

import base64
import binascii
import ctypes
import ctypes.util
import json
import os
import time

SODIUM = ctypes.CDLL(ctypes.util.find_library("sodium"))
PREFIXES = {"O": 0x70, "A": 0x00, "U": 0xA0, "N": 0x68, "X": 0xB8}
UNLIMITED = {"subs": -1, "data": -1, "payload": -1}
ACCOUNT_LIMITS = {**UNLIMITED, "imports": -1, "exports": -1, "wildcards": True, "conn": -1, "leaf": -1}
JETSTREAM = {"mem_storage": -1, "disk_storage": -1, "streams": -1, "consumer": -1}
SODIUM.sodium_init()


def now():
    return int(time.time())


def base64url(data):
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def key_text(data):
    return base64.b32encode(data + binascii.crc_hqx(data, 0).to_bytes(2, "little")).rstrip(b"=").decode()


def raw_key(text):
    return base64.b32decode(text)[1:33]


def claims_of(token):
    return json.loads(base64.urlsafe_b64decode(token.split(".")[1] + "=="))


class Key:
    """A key pair; `kind` is the first letter of its public key."""

    algorithm = "ed25519-nkey"

    def __init__(self, kind):
        prefix, seed = PREFIXES[kind], os.urandom(32)
        public, self.secret = ctypes.create_string_buffer(32), ctypes.create_string_buffer(seed, 64)
        if kind == "X":
            SODIUM.crypto_scalarmult_base(public, seed)
        else:
            SODIUM.crypto_sign_seed_keypair(public, self.secret, seed)
        self.public = key_text(bytes([prefix]) + public.raw)
        self.seed = key_text(bytes([0x90 | prefix >> 5, (prefix & 31) << 3]) + seed)

    def sign(self, text):
        signature, data = ctypes.create_string_buffer(64), text.encode()
        SODIUM.crypto_sign_detached(signature, None, data, ctypes.c_ulonglong(len(data)), self.secret)
        return base64url(signature.raw)

    def seal(self, data, receiver):
        nonce, box = os.urandom(24), ctypes.create_string_buffer(len(data) + 16)
        assert SODIUM.crypto_box_easy(box, data, ctypes.c_ulonglong(len(data)), nonce, raw_key(receiver), self.secret) == 0
        return b"xkv1" + nonce + box.raw

    def open(self, box, sender):
        data = ctypes.create_string_buffer(len(box) - 44)
        assert box[:4] == b"xkv1" and SODIUM.crypto_box_open_easy(
            data, box[28:], ctypes.c_ulonglong(len(box) - 28), box[4:28], raw_key(sender), self.secret) == 0, "the box does not open"
        return data.raw

    def issue(self, kind, subject, nats, version=2, alg=None, **top):
        """A token of that kind. `top`: further claims beside "nats"."""
        nats = dict(nats)
        if version == 1:
            top |= {"type": kind} | {name: nats.pop(name) for name in ("tags", "issuer_account") if name in nats}
        else:
            nats |= {"type": kind, "version": version}
        claims = {"jti": base64url(os.urandom(12)), "iat": now(), "iss": self.public, "sub": subject, "nats": nats} | top
        header = {"typ": "JWT", "alg": alg or ("ed25519" if version == 1 else self.algorithm)}
        parts = [base64url(json.dumps(part, separators=(",", ":")).encode()) for part in (header, claims)]
        return "%s.%s" % (".".join(parts), self.sign(parts[1] if version == 1 else ".".join(parts)))


class Operator(Key):
    def __init__(self, **nats):
        super().__init__("O")
        self.system = Account(self, "SYS")
        self.nats = {"system_account": self.system.public}
        self.change(**nats)

    def change(self, top=(), **nats):
        """Issues its JWT anew. `top` holds for this one only."""
        self.nats |= nats
        self.jwt = self.issue("operator", self.public, self.nats, name="op", **dict(top))


class Account(Key):
    """`nats` and `limits` are what its JWT has beyond an account without limits."""

    def __init__(self, issuer, name="app", limits=(), **nats):
        super().__init__("A")
        self.issuer, self.name = issuer, name
        self.nats = {"limits": ACCOUNT_LIMITS | dict(limits)} | nats
        self.change()

    def change(self, limits=(), top=(), **nats):
        """Issues its JWT anew. `top` holds for this one only."""
        self.nats |= {"limits": self.nats["limits"] | dict(limits)} | nats
        self.jwt = self.issuer.issue("account", self.public, self.nats, name=self.name, **dict(top))
        return self

    def claims(self, subject, signer=None, scoped=False, top=(), **nats):
        """A user's JWT. `signer`: one of its signing keys."""
        nats = ({} if scoped else UNLIMITED) | ({"issuer_account": self.public} if signer else {}) | nats
        return (signer or self).issue("user", subject, nats, **{"name": "joe"} | dict(top))

    def user(self, *args, **options):
        user = User()
        user.jwt = self.claims(user.public, *args, **options)
        return user

    def activation(self, importer, subject, kind, signer=None, **top):
        nats = {"subject": subject, "kind": kind} | ({"issuer_account": self.public} if signer else {})
        return (signer or self).issue("activation", importer.public, nats, **top)


class User(Key):
    def __init__(self, jwt=""):
        super().__init__("U")
        self.jwt = jwt

    def login(self, nonce):
        """Its fields of CONNECT."""
        return {"jwt": self.jwt, "sig": self.sign(nonce)}

    def creds(self):
        return ("-----BEGIN NATS USER JWT-----\n%s\n------END NATS USER JWT------\n\nKeep the seed secret.\n\n"
                "-----BEGIN USER NKEY SEED-----\n%s\n------END USER NKEY SEED------\n" % (self.jwt, self.seed))


def scope(key, **template):
    """An item of an account's signing keys."""
    return {"kind": "user_scope", "key": key.public, "role": "role", "template": UNLIMITED | template}
