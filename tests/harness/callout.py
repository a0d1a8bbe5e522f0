"""What the tests of features/auth/test_callout.py share with others."""

import re

from harness import tokens
from harness.tokens import UNLIMITED

REQUESTS = "$SYS.REQ.USER.AUTH"


class Service:
    """Answers one request at a time, when the test says so."""

    def __init__(self, client, signer, xkey=None):
        self.client, self.signer, self.xkey = client, signer, xkey
        client.sub("auth", REQUESTS)
        client.flush()

    def take(self):
        """The "nats" of the next request, with its reply subject as "reply"."""
        assert self.client.wait(lambda client: client.got.get("auth")), "the service gets no request"
        _, reply, body = self.client.got["auth"].pop(0)
        if self.xkey:
            headers, _, box = body.partition("\r\n\r\n")
            body = self.xkey.open(box.encode("latin-1"), re.search(r"Nats-Server-Xkey: (\w+)", headers).group(1)).decode()
        claims = tokens.claims_of(body)
        assert (claims["aud"], claims["iss"]) == ("nats-authorization-request", claims["nats"]["server_id"]["id"])
        return claims["nats"] | {"reply": reply}

    def token(self, request, signer=None, top=(), **nats):
        top = {"aud": request["server_id"]["id"]} | dict(top)
        return (signer or self.signer).issue("authorization_response", request["user_nkey"], nats, **top).encode()

    def answer(self, request, body=None, **options):
        body = self.token(request, **options) if body is None else body
        self.client.pub(request["reply"], self.xkey.seal(body, request["server_id"]["xkey"]) if self.xkey else body)

    def user(self, request, account="APP", signer=None, top=(), **nats):
        """A user's JWT for a server without an operator."""
        return (signer or self.signer).issue("user", request["user_nkey"], UNLIMITED | nats, **{"aud": account, "name": "joe"} | dict(top))


def config(issuers, more="", timeout="100s"):
    return """
accounts {
  AUTH { users: [{ user: auth, password: auth }] }, APP { users: [{ user: app, password: app }] }
  OWN { users: [{ user: own, password: own }] }, SYS { }
}
system_account: SYS
authorization { timeout: "%s", auth_callout { issuer: %s, account: AUTH, auth_users: [auth]
%s } }
""" % (timeout, issuers, more)
