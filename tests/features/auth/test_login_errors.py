"""Logins that few clients try: without a proxy that the user needs, and a second CONNECT on a connection with many subscriptions."""

import json

from harness import natsclient, tokens
from harness import server as servers
from harness.configs import tls_block
from harness.marks import each
from harness.operators import OperatorSite

KEY = tokens.Key("U")


@each("kind", {kind: kind for kind in ("nkey", "certificate", "no_auth_user")})
def test_user_needs_a_proxy(binary, certs, kind):
    """The same login passes where the user needs none."""
    user, more = {"nkey": ("nkey: " + KEY.public, ""), "certificate": ("user: localhost", tls_block(certs, more="verify_and_map: true") + "\n"),
                  "no_auth_user": ("user: joe, password: secret", "no_auth_user: joe\n")}[kind]
    for required in (False, True):
        config = servers.patient(more + "accounts { A { users: [{ %s, proxy_required: %s }] } }" % (user, required))
        tls = natsclient.tls(cert=certs + "/peer.pem") if kind == "certificate" else None
        with servers.Server(binary, config=config) as server, natsclient.Client(server.address, tls) as client:
            said = client.connect(**{"nkey": KEY.public, "sig": KEY.sign(client.info["nonce"])} if kind == "nkey" else {})
            assert ("Authorization Violation" if required else "PONG") in said, said
            assert not required or server.wait_line(lambda line: "proxy" in line), server.log()


def test_jwt_through_an_untrusted_proxy(binary):
    with OperatorSite() as site:
        account = site.account()
        node = site.serve(binary, account, text="proxies { trusted: [{ key: %s }] }" % KEY.public)
        site.client(node, account)
        site.refuses(node, account.user(), "proxy is not trusted", proxy_sig=tokens.Key("U").sign("another nonce"))


def test_second_connect_ends_many_subscriptions(binary):
    """They end in slices. What follows the CONNECT waits for that, and then acts in the new account."""
    config = servers.patient("accounts { A { users: [{ user: a, password: a }] }, B { users: [{ user: b, password: b }] } }")
    with servers.Server(binary, config=config) as server, natsclient.Client(server.address) as mover, natsclient.Client(server.address) as stayer:
        for client in (mover, stayer):
            client.connect(user="a", **{"pass": "a"})
        mover.send(b"".join(b"SUB old.%d %d\r\n" % (sid, sid) for sid in range(5000)))
        mover.send(b"CONNECT %s\r\nSUB new 1\r\nPUB new 2\r\nhi\r\n" % json.dumps({"verbose": False, "user": "b", "pass": "b"}).encode())
        said = mover.ping()
        assert said == "MSG new 1 2\r\nhi\r\nPONG\r\n"
        stayer.send(b"".join(b"PUB %s 0\r\n\r\n" % subject for subject in (b"old.0", b"old.2500", b"old.4999", b"new")))
        said = stayer.ping() + mover.ping() + stayer.ping() + mover.ping()
        assert said == "PONG\r\n" * 4, "a message of the old account has arrived: " + said
