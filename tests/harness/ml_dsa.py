"""Nkeys of ML-DSA for tokens.py, through the openssl program: the system's from 3.5 on, else the one that ./dev setup full installs."""

import base64
import functools
import hashlib
import os
import re
import subprocess
import tempfile

from harness import ROOT, timing, tokens

SYSTEM_HAS_IT = tuple(map(int, subprocess.getoutput("pkg-config --modversion libcrypto").split(".")[:2])) >= (3, 5)
NEWER = ROOT / "build-tools/openssl"
# level: the value of its digit in base32, the bytes of a key, the digest of an id
SETS = {44: (26, 1312, "sha256"), 65: (27, 1952, "sha384"), 87: (29, 2592, "sha512")}
CLIENT, LEAF, PROXY = ("NATS %s auth nonce v1" % use for use in ("client", "leaf", "proxy"))


def openssl(*words, given=b""):
    return subprocess.run(["openssl" if SYSTEM_HAS_IT else NEWER / "bin/openssl", *words], input=given, stdout=subprocess.PIPE, timeout=timing.LIMIT,
                          check=True).stdout


def head(kind, digit, is_id=False):
    return (tokens.PREFIXES[kind] << 16 | 15 << 14 | 16 << 9 | digit << 4 | is_id << 3).to_bytes(3, "big")


class Key(tokens.Key):
    """`public` is its id, as in JWTs, and `whole` the key."""

    def __init__(self, kind, level=44, seed=None):
        (digit, size, digest), seed = SETS[level], seed or os.urandom(32)
        self.algorithm = "ML-DSA-%d" % level
        self.secret = openssl("genpkey", "-algorithm", self.algorithm, "-pkeyopt", "hexseed:" + seed.hex())
        raw = head(kind, digit) + openssl("pkey", "-pubout", "-outform", "DER", given=self.secret)[-size:]
        self.whole, self.public = tokens.key_text(raw), tokens.key_text(head(kind, digit, True) + hashlib.new(digest, raw).digest())
        self.seed = tokens.key_text((18 << 27 | int.from_bytes(head(kind, digit), "big") << 3).to_bytes(4, "big") + seed)

    def sign(self, text, context=""):
        with tempfile.NamedTemporaryFile() as message:
            message.write(text.encode())
            message.flush()
            options = ["-pkeyopt", "context-string:" + context] if context else []
            return tokens.base64url(openssl("pkeyutl", "-sign", "-rawin", "-inkey", "/dev/stdin", "-in", message.name, *options, given=self.secret))


class Operator(Key, tokens.Operator):
    def __init__(self, level=44, **nats):
        super().__init__("O", level)
        self.system = Account(self, level, "SYS")
        self.nats = {"system_account": self.system.public, "public_key": self.whole}
        self.change(**nats)


class Account(Key, tokens.Account):
    def __init__(self, issuer, level=44, name="app", limits=(), **nats):
        super().__init__("A", level)
        self.issuer, self.name, self.level = issuer, name, level
        self.nats = {"limits": tokens.ACCOUNT_LIMITS | dict(limits), "public_key": self.whole} | nats
        self.change()

    def user(self, *args, **options):
        user = User(self.level)
        user.jwt = self.claims(user.public, *args, **{"public_key": user.whole} | options)
        return user

    @functools.cached_property
    def joe(self):
        """A user for all who need none of their own."""
        return self.user()


class User(Key, tokens.User):
    def __init__(self, level=44, seed=None):
        super().__init__("U", level, seed)
        self.context = CLIENT

    @classmethod
    def of_creds(cls, text):
        jwt, seed = re.findall(r"^(?:eyJ|SUPQ)\S+", text, re.M)
        user = cls({"2": 44, "3": 65, "5": 87}[seed[4]], base64.b32decode(seed + "===")[4:36])
        user.jwt = jwt
        return user

    def login(self, nonce):
        return {"jwt": self.jwt, "sig": self.sign(nonce, self.context)}
