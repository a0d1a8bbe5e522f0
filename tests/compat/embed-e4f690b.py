"""embed-e4f690b.py [fixtures]: a program written against the Python package of release e4f690b. It uses each public name, with `fixtures` those for pytest.

PYTHONPATH names the package, and LD_LIBRARY_PATH the library. A failed assertion says what is not as it was.
"""
import base64, json, logging, logging.handlers, os, pathlib, socket, ssl, sys, tempfile, threading

import ringbus

import peer, tokens
from kit import HERE, Client, until

PATIENCE = 120
TLS = pathlib.Path(HERE, "tls")
TEXT = 'accounts { APP {} }, authorization { timeout: 60 }, websocket { listen: "127.0.0.1:-1", no_tls: true }, mqtt { listen: "127.0.0.1:-1" }'


def port_of(url):
    return int(url.rsplit(":", 1)[1])


class Talk:
    """A client with a certificate."""

    def __init__(self, server, version=ssl.TLSVersion.TLSv1_2):
        plain = socket.create_connection(("127.0.0.1", port_of(server.client_url)), PATIENCE)
        self.info = json.loads(plain.makefile("rb").readline()[5:])
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(TLS / "ca.pem")
        context.load_cert_chain(TLS / "client.pem", TLS / "client-key.pem")
        context.maximum_version = version
        self.socket = context.wrap_socket(plain, server_hostname="localhost")
        self.lines = self.socket.makefile("rb")

    def says(self, request, text):
        self.socket.sendall(request.encode())
        return any(text in line.decode() for line in self.lines)


def raises(error, call, **arguments):
    try:
        call(**arguments)
    except error:
        return True
    return False


def single(folder):
    """A server with every kind of listener, TLS and logins."""
    logins, log, logger = [], logging.handlers.BufferingHandler(10000), logging.Logger("compat", logging.INFO)
    logger.addHandler(log)

    def authenticate(login: ringbus.Login) -> ringbus.Grant | None:
        logins.append(login)
        rules = ringbus.Permissions(publish_allow=["open.>"], publish_deny=["open.not"], subscribe_allow=[">"], subscribe_deny=["secret"],
                                    responses=ringbus.Responses(max=1, expires=60.0))
        return ringbus.Grant(user="guest", account="APP", permissions=rules) if login.nkey_verified else None

    async def briefly(login):
        return ringbus.Grant(lifetime=1)

    authenticator: ringbus.Authenticator = authenticate
    files = dict(cert=TLS / "server.pem", key=(TLS / "server-key.pem").read_text(), ca=(TLS / "ca.pem").read_bytes())
    tls = ringbus.TLS(**files, verify="required", min_version="1.2", cipher_suites=["TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384"], curves=["CurveP256"])
    options = ringbus.Options(name="single", host="127.0.0.1", port=ringbus.ANY_PORT, config_text=TEXT, store_dir=folder / "store", jetstream=True, tls=tls, cluster=None,
                              authenticator=authenticator, logger=logger, monitor_port=ringbus.ANY_PORT, unix_socket=folder / "socket", shards=1, start_timeout=PATIENCE)
    with ringbus.Server(**options) as server:
        assert (server.name, server.store_dir, server.cluster_port) == ("single", str(folder / "store/jetstream"), None)
        urls = [server.client_url, server.monitor_url, server.websocket_url, server.mqtt_url]
        assert [url.rsplit(":", 1)[0] for url in urls] == [scheme + "://127.0.0.1" for scheme in ("tls", "http", "ws", "mqtt")], urls
        assert server.running and server.jetstream_is_current() and (folder / "socket").is_socket()
        assert any(record.levelno == logging.INFO and "Server is ready" in record.getMessage() for record in log.buffer)
        guest, nkey = Talk(server), tokens.key("Uclerk")
        assert guest.info["server_id"] == server.id and guest.socket.cipher()[0] == "ECDHE-ECDSA-AES256-GCM-SHA384"
        signature = base64.urlsafe_b64encode(peer.sign(tokens.seed("Uclerk"), guest.info["nonce"].encode())[1]).decode().rstrip("=")
        said = {"user": "u", "pass": "p", "auth_token": "t", "nkey": nkey, "sig": signature, "jwt": "e30", "name": "n", "lang": "python", "version": "9"}
        assert guest.says("CONNECT %s\r\nPING\r\n" % json.dumps(said), "PONG")
        login, = logins
        assert [login.user, login.password, login.token, login.nkey, login.signature, login.jwt, login.name, login.lang, login.version] == list(said.values())
        assert (login.id, login.type, login.address, login.nonce) == (guest.info["client_id"], "STANDARD", guest.socket.getsockname(), guest.info["nonce"])
        assert login.certificates[0] == ssl.PEM_cert_to_DER_cert((TLS / "client.pem").read_text()) and "CN=client" in login.certificate_subject
        for request in ("SUB secret 1\r\n", "PUB open.not 0\r\n\r\n", "PUB other 0\r\n\r\n"):
            assert guest.says(request, "Permissions Violation"), request
        assert guest.says("SUB open.* 2\r\nPUB open.a answer 0\r\n\r\n", "MSG open.a") and guest.says("SUB answer 3\r\nPUB answer 0\r\n\r\n", "MSG answer")
        assert guest.says("PUB answer 0\r\n\r\n", "Permissions Violation")
        assert Talk(server).says("CONNECT {}\r\n", "Authorization Violation")
        server.reload(authenticator=briefly, tls=ringbus.TLS(**files, verify="optional", min_version="1.3"))
        assert raises(OSError, Talk, server=server) and Talk(server, ssl.TLSVersion.TLSv1_3).says("CONNECT {}\r\n", "User Authentication Expired")
        assert raises(ringbus.Error, server.reload, name="renamed")
        threading.Thread(target=server.shutdown).start()
        server.wait()
        assert not server.running and raises(ringbus.Error, server.reload)
    assert raises(ringbus.Error, ringbus.Server, config_text="no_such_option: 1")


def routed():
    """A message crosses a route with a login and TLS."""
    def member(*routes):
        tls = ringbus.TLS(cert=TLS / "server.pem", key=TLS / "server-key.pem", ca=TLS / "ca.pem", server_name="localhost")
        return ringbus.Server(shards=1, cluster=ringbus.Cluster(name="inside", host="127.0.0.1", port=ringbus.ANY_PORT, routes=routes, user="route", password="a, b", tls=tls,
                                                                pool_size=-1, no_advertise=True, advertise="127.0.0.1"))

    with member() as first, member("nats://127.0.0.1:%d" % first.cluster_port) as second:
        with Client(port_of(first.client_url)) as speaker, Client(port_of(second.client_url)) as listener:
            sid = listener.subscribe("across")
            assert any(speaker.publish("across") or listener.wait(sid, 1, 0.05) for _ in range(PATIENCE * 20)), "no message crosses the route"
        with Client(port_of(first.client_url)) as late:
            assert late.info["cluster"] == "inside" and "connect_urls" not in late.info and first.store_dir is None
        second.lame_duck()
        assert not second.running


def stores(url, replicas):
    """The sequence of a message in a stream with so many replicas. Both requests may be repeated."""
    def attempt():
        with Client(port_of(url), 5) as c:
            c.js("STREAM.CREATE.ORDERS", dict(name="ORDERS", num_replicas=replicas))
            return c.store([("ORDERS", "order", {"Nats-Msg-Id": url})])[0]["seq"]
    return until(attempt)


def local_cluster():
    with ringbus.LocalCluster(size=3, shards=1) as cluster:
        assert [server.name for server in cluster.servers] == ["n1", "n2", "n3"] and stores(cluster.client_urls[1], 3) == 1
        assert cluster.restart(0) is cluster.servers[0]
        cluster.wait_until_current(timeout=PATIENCE)
        assert stores(cluster.client_urls[0], 3) == 2
        cluster.shutdown()
        assert not any(server.running for server in cluster.servers)


def pytest_generate_tests(metafunc):
    if metafunc.function is test_server:
        metafunc.parametrize("ringbus_options", [{"name": "tested"}])


def test_server(ringbus_server):
    assert ringbus_server.name == "tested" and stores(ringbus_server.client_url, 1) == 1


def test_cluster(ringbus_cluster, ringbus_options):
    assert ringbus_options == {} and stores(ringbus_cluster.client_urls[0], 3) == 1


if __name__ == "__main__":
    if sys.argv[1:] == ["fixtures"]:
        import pytest

        os.environ["PYTEST_DISABLE_PLUGIN_AUTOLOAD"] = "1"  # an installed wheel would bring the fixtures, too
        sys.exit(pytest.main(["-q", "--tb=short", "-c", os.devnull, "--noconftest", "-p", "no:cacheprovider", "-p", "ringbus.pytest_plugin", __file__]))
    with tempfile.TemporaryDirectory(prefix="compat-") as scratch:
        single(pathlib.Path(scratch))
    routed()
    local_cluster()
