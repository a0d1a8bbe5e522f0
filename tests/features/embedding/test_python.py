"""The Python package, with nats-py as the client."""

import asyncio
import contextlib
import ctypes
import json
import logging
import os
import pathlib
import socket
import ssl
import subprocess
import sys
import threading
import time
import urllib.request

import nats
import pytest
import ringbus
from ringbus import _library

from harness import ROOT, timing
from harness.ports import free_ports

pytestmark = pytest.mark.part("embed")

PATIENT = "authorization { timeout: %d }" % timing.LIMIT


async def ignore(_):
    pass


def connect(server, **options):
    return nats.connect(server.client_url, allow_reconnect=False, connect_timeout=timing.LIMIT, error_cb=ignore, **options)


def may_connect(server, **options):
    async def attempt():
        with contextlib.suppress(nats.errors.Error, OSError, asyncio.IncompleteReadError):
            client = await connect(server, **options)  # this also returns when the server ends the connection without a word
            try:
                await client.request("nobody", timeout=timing.LIMIT)
            except nats.errors.NoRespondersError:
                pass
            await client.close()
            return True
        return False
    return asyncio.run(attempt())


async def store(server, replicas=1):
    async with await connect(server) as client:
        js = client.jetstream(timeout=timing.LIMIT)
        await js.add_stream(name="S", num_replicas=replicas)
        return (await js.publish("S", b"x")).seq


def test_structs_are_those_of_the_headers(folder):
    structs = {"rb_server_options": _library.ServerOptions, "rb_auth_offer": _library.AuthOffer, "rb_auth_der": _library.AuthDer,
               "rb_auth_rules": _library.AuthRules, "rb_auth_grant": _library.AuthGrant, "rb_auth_limits": _library.AuthLimits,
               "rb_log_opts": _library.LogOpts}
    claims = ["sizeof(struct %s) == %d" % (name, ctypes.sizeof(struct)) for name, struct in structs.items()]
    claims += ["offsetof(struct {0}, {1}) == {2.offset} && sizeof(((struct {0} *)0)->{1}) == {2.size}".format(name, field, getattr(struct, field))
               for name, struct in structs.items() for field, _ in struct._fields_]
    source = "#include <ringbus/ringbus.h>\n" + "".join('_Static_assert(%s, "");\n' % claim for claim in claims)
    subprocess.run(["cc", "-fsyntax-only", "-xc", "-I", ROOT / "include", "-"], input=source, text=True, check=True)


def test_defaults_and_store(folder):
    with ringbus.Server() as first, ringbus.Server(store_dir=folder, config_text="max_payload: 4096", name="kept") as second:
        assert first.client_url != second.client_url and first.monitor_url is None and second.name == "kept", "the servers are mixed up"
        port = int(first.client_url.removeprefix("nats://127.0.0.1:"))
        assert "0100007F:%04X 00000000:0000 0A" % port in pathlib.Path("/proc/net/tcp").read_text(), "it does not listen on loopback alone"
        assert [asyncio.run(store(server)) for server in (first, second)] == [1, 1], "a message is not stored"
    assert not os.path.exists(first.store_dir) and not first.running and not first.jetstream_is_current(), "the server has not ended"
    with ringbus.Server(store_dir=folder) as again:
        assert asyncio.run(store(again)) == 2, "the message is gone"


@pytest.mark.parametrize("kind, text, given", [
    (ringbus.Error, "config:2:1: unknown field", {"config_text": "\nwrong: 1"}),
    (TypeError, "unknown option: storedir", {"storedir": "data"}),
    (TypeError, "name must be a text", {"name": 7}),
    (ValueError, "port is 4294971518", {"port": 2**32 + 4222}),
    (ValueError, "config_text contains a NUL", {"config_text": "debug: true\0authorization { token: a }"}),
    (ValueError, "excludes store_dir", {"jetstream": False, "store_dir": "data"}),
    (TypeError, "not SSLContext", {"tls": ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)}),
    (ValueError, "needs a cert and a key", {"tls": ringbus.TLS(cert="", key="")}),
    (ringbus.Error, "failed to find any PEM data", {"tls": ringbus.TLS(cert="/dev/null", key="/dev/null")}),
    (FileNotFoundError, "nowhere.pem", {"tls": ringbus.TLS(cert="nowhere.pem", key="nowhere.pem")}),
    (TypeError, "cluster.routes must be a list", {"cluster": ringbus.Cluster(port=-1, routes="nats://host:6222")}),
])
def test_bad_options(kind, text, given):
    with pytest.raises(kind, match=text):
        ringbus.Server(**given)


def test_tls_and_what_a_login_shows(certs):
    def client(*names):
        context = ssl.create_default_context(cafile=certs + "/ca.pem")
        if names:
            context.load_cert_chain(*("%s/%s.pem" % (certs, name) for name in names))
        return context

    logins, chain = [], client("client-inter-chain", "client-inter-key")
    own = {"cert": pathlib.Path(certs, "peer.pem").read_text(), "key": pathlib.Path(certs, "peer-key.pem"), "ca": certs + "/ca.pem"}
    with ringbus.Server(tls=ringbus.TLS(**own), authenticator=lambda login: logins.append(login) or ringbus.Grant(),
                        config_text=PATIENT + "\ntls { timeout: %d }" % timing.LIMIT) as server:
        assert not may_connect(server, tls=client()) and not may_connect(server, tls=client("other-client", "other-client-key")), "a stranger is in"
        assert may_connect(server, tls=chain, user="ann", password="secret", name="billing"), "a certified client is refused"
        server.reload(tls=ringbus.TLS(**own, verify="optional"))
        assert may_connect(server, tls=client()), "the certificate is not optional"
    first, second = logins
    sent = tuple(ssl.PEM_cert_to_DER_cert(pathlib.Path(certs, name).read_text()) for name in ("client-inter.pem", "inter-ca.pem"))
    assert ((first.user, first.password, first.name, first.type, first.address[0], first.certificate_subject, first.certificates) ==
            ("ann", "secret", "billing", "STANDARD", "127.0.0.1", "CN=inter", sent) and first.nonce and not first.nkey_verified), first
    assert second.certificates == () and "secret" not in repr(first), second


def test_what_refuses_a_login(caplog):
    answers = {
        "gave no grant": lambda: None,
        "ZeroDivisionError": lambda: 1 / 0,
        "not bool": lambda: True,
        "gave no answer": sys.exit,
        "account is not configured": lambda: ringbus.Grant(account="NOWHERE"),
        "contains a NUL": lambda: ringbus.Grant(account="$G\0other"),
        "invalid subject": lambda: ringbus.Grant(permissions=ringbus.Permissions(publish_deny=["a..b"])),
        "must be a list": lambda: ringbus.Grant(permissions=ringbus.Permissions(publish_deny="secret")),
        "lifetime is over": lambda: ringbus.Grant(lifetime=0),
        "max_publish_rate is 0": lambda: ringbus.Grant(max_publish_rate=0),
        "max_publish_bytes_rate must be a whole number": lambda: ringbus.Grant(max_publish_bytes_rate=1.5),
        "good": ringbus.Grant,
    }
    with ringbus.Server(authenticator=lambda login: answers[login.token](), logger=logging.getLogger("bus"), config_text=PATIENT) as server:
        for reason in answers:
            assert may_connect(server, token=reason) == (reason == "good"), reason
            assert reason == "good" or timing.until(lambda: any(reason in line for line in caplog.messages)), "the log lacks " + reason


@pytest.mark.parametrize("limit", [{"max_publish_rate": 100}, {"max_publish_bytes_rate": 1000}])
def test_grants_of_one_user_share_a_rate_limit(limit):
    async def publish(server):
        async with await connect(server) as client:
            for _ in range(75):
                await client.publish("x", b"0123456789")
            with contextlib.suppress(nats.errors.NoRespondersError):
                await client.request("nobody", timeout=timing.LIMIT)
    with ringbus.Server(authenticator=lambda _: ringbus.Grant(user="ann", **limit), config_text=PATIENT) as server:
        start = time.monotonic()
        for _ in range(2):
            asyncio.run(publish(server))
        assert time.monotonic() - start > 0.48


def test_coroutine_looks_into_a_bucket():
    async def authenticate(login):
        if login.token == "own":
            return ringbus.Grant(account="SHOP")
        entry = await users.get(login.user)
        return ringbus.Grant(user=login.user, account="SHOP", permissions=ringbus.Permissions(publish_allow=[entry.value.decode()]))

    async def main():
        nonlocal users
        with ringbus.Server(authenticator=authenticate, shards=1, jetstream=True, config_text=PATIENT + "\naccounts { SHOP { jetstream: on } }") as server:
            own = await connect(server, token="own")
            users = await own.jetstream(timeout=timing.LIMIT).create_key_value(bucket="users")
            await users.put("ann", b"orders.ann")
            orders = await own.subscribe("orders.*")
            await own.flush(timing.LIMIT)
            clients = await asyncio.gather(*(connect(server, user="ann", password="-") for _ in range(100)))
            for subject in ("orders.bob", "orders.ann"):
                await clients[0].publish(subject)
            assert (await orders.next_msg(timing.LIMIT)).subject == "orders.ann", "a publish was permitted"
            with pytest.raises(nats.errors.Error, match="Authorization Violation"):
                await connect(server, user="bob", password="-")
            await asyncio.gather(*(client.close() for client in (own, *clients)))

    users = None
    asyncio.run(main())


def test_answer_after_the_end():
    began, ended = threading.Event(), threading.Event()

    def slow(_):
        began.set()
        ended.wait(timing.LIMIT)
        return ringbus.Grant()

    with ringbus.Server(authenticator=slow, config_text=PATIENT) as server:
        client = socket.create_connection(("127.0.0.1", int(server.client_url.rpartition(":")[2])), timing.LIMIT)
        client.sendall(b"CONNECT {}\r\nPING\r\n")
        assert began.wait(timing.LIMIT), "the authenticator is not called"
    ended.set()
    with client, client.makefile("rb") as lines:
        assert b"PONG" not in lines.read(), "a client is in"
    assert timing.until(lambda: not any(one.name.startswith("ringbus-login") for one in threading.enumerate())), "a thread is left"


def test_reload_and_lame_duck():
    text = 'authorization { token: %s, timeout: 120 }, lame_duck_grace_period: "100ms"'
    with ringbus.Server(config_text=text % "old") as server:
        with pytest.raises(ringbus.Error, match="shards"):
            server.reload(config_text=text % "new", shards=63)
        assert may_connect(server, token="old"), "a refused reload has changed the token"
        server.reload(config_text=text % "new")
        server.reload()
        assert may_connect(server, token="new") and not may_connect(server, token="old"), "the token has not changed"
        server.lame_duck()
        with pytest.raises(ringbus.Error, match="shut down"):
            server.reload()


def test_debug_switch_passes_the_level(monkeypatch, caplog):
    for switch in ("", "1"):
        monkeypatch.setenv("UNIBUS_NATS_DEBUG", switch)
        with ringbus.Server(logger=logging.getLogger("quiet"), monitor_port=ringbus.ANY_PORT) as server:
            may_connect(server)
        assert any(record.levelno == logging.DEBUG for record in caplog.records) == bool(switch), caplog.text


def test_cluster_loses_a_server(certs):
    tls = ringbus.TLS(cert=certs + "/peer.pem", key=certs + "/peer-key.pem", ca=certs + "/ca.pem")
    with ringbus.LocalCluster(shards=1, cluster=ringbus.Cluster(user="route", password="a,b@c:/%", tls=tls)) as cluster:
        assert asyncio.run(store(cluster.servers[0], 3)) == 1, "nothing is stored"
        urls = cluster.client_urls
        cluster.restart(0)
        cluster.wait_until_current(timing.LIMIT)

        async def last():
            async with await connect(cluster.servers[0]) as client:
                with contextlib.suppress(nats.errors.Error):
                    return (await client.jetstream().stream_info("S")).state.last_seq
        assert timing.until(lambda: asyncio.run(last()) == 1) and cluster.client_urls == urls, "the message or the port is lost"
    assert not any(server.running or os.path.exists(server.store_dir) for server in cluster.servers), "a server or its store is left"


def expect_output(build, folder, program, wanted):
    """The program must also end well, and leave no temporary store."""
    env = os.environ | {"PYTHONPATH": str(ROOT / "packaging/python"), "LD_LIBRARY_PATH": str(build), "TMPDIR": str(folder)}
    done = subprocess.run([sys.executable, "-c", program], env=env, capture_output=True, text=True, timeout=timing.LIMIT, check=False)
    assert (done.returncode, done.stdout, os.listdir(folder)) == (0, wanted, []), done


def test_end_of_the_program_and_of_a_forked_child(build, folder):
    program = ("import logging, os, sys, ringbus\nserver = ringbus.Server(logger=logging.getLogger(), authenticator=print)\n"
               "if os.fork() == 0: sys.exit()\nos.wait()\nprint(os.path.exists(server.store_dir))")
    expect_output(build, folder, program, "True\n")


@pytest.mark.parametrize("start", ["server = start(decide)", "server = asyncio.new_event_loop().run_until_complete(start_in_loop())", "server = None"])
def test_logins_outlast_the_main_script(build, folder, start):
    expect_output(build, folder, f"""
import asyncio, socket, threading, ringbus
def decide(login): return ringbus.Grant() if login.token == "good" else None
async def decide_in_loop(login): return decide(login)
def start(authenticator): return ringbus.Server(shards=1, authenticator=authenticator, config_text={PATIENT!r})
async def start_in_loop(): return start(decide_in_loop)
def work():
    threading.main_thread().join()
    port = int((server or start(decide)).client_url.rpartition(":")[2])
    for token in (b"good", b"bad"):
        with socket.create_connection(("127.0.0.1", port)) as client, client.makefile() as lines:
            lines.readline()
            client.sendall(b'CONNECT {{"verbose":false,"auth_token":"%s"}}\\r\\nPING\\r\\n' % token)
            print(lines.read(4))
{start}
threading.Thread(target=work).start()
""", "PONG\n-ERR\n")


def test_interrupted_start(build, folder):
    port, = free_ports(1)
    expect_output(build, folder, f"""
import logging, signal, threading, ringbus
def interrupt(record):
    if record.getMessage() == "Starting JetStream":
        signal.pthread_kill(threading.main_thread().ident, signal.SIGINT)
signal.signal(signal.SIGINT, signal.default_int_handler)
logger = logging.Logger("interrupts")
logger.addFilter(interrupt)
try:
    ringbus.Server(port={port}, shards=1, logger=logger, authenticator=print)
except KeyboardInterrupt:
    print(ringbus.Server(port={port}, shards=1).running)
""", "True\n")


@contextlib.contextmanager
def child_with_all_descriptors():
    """As after a fork, which a test with threads should not make."""
    held = [int(name) for name in os.listdir("/proc/self/fd") if int(name) > 2 and os.path.exists("/proc/self/fd/" + name)]
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE, pass_fds=held):
        yield


@pytest.mark.parametrize("transport", ["uring", "epoll"])
def test_child_keeps_no_port(folder, transport):
    text = """listen: AT, http: AT, health: AT, websocket { listen: AT, no_tls: true }, mqtt { listen: AT }, leafnodes { listen: AT }
        cluster { name: C, listen: AT }, gateway { name: C, listen: AT }, accounts { SYS {} }, system_account: SYS, transport: """ + transport
    text = text.replace("AT", '"127.0.0.1:%d"') % tuple(free_ports(8))
    given = {"config_text": text, "name": "one", "shards": 2, "unix_socket": folder / "socket"}
    with ringbus.Server(**given) as server, child_with_all_descriptors():
        server.shutdown()
        ringbus.Server(**given).shutdown()


@pytest.mark.parametrize("switch", ["UNIBUS_NATS_MONITOR", "UNIBUS_NATS_DEBUG"])
def test_named_monitor_port_is_taken(monkeypatch, switch):
    monkeypatch.setenv(switch, "1")
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        for given in ({"monitor_port": port}, {"config_text": "http_port: %d" % port}):
            with pytest.raises(ringbus.Error, match="Can't start monitoring"):
                ringbus.Server(shards=1, **given).shutdown()


def test_tls_timeout_of_routes(certs):
    tls = ringbus.TLS(cert=certs + "/peer.pem", key=certs + "/peer-key.pem", ca=certs + "/ca.pem")
    cluster = ringbus.Cluster(host="127.0.0.1", port=ringbus.ANY_PORT, tls=tls, tls_timeout=7.5)
    with ringbus.Server(shards=1, cluster=cluster, monitor_port=ringbus.ANY_PORT) as server:
        with urllib.request.urlopen(server.monitor_url + "/varz", timeout=timing.LIMIT) as page:
            assert json.load(page)["cluster"]["tls_timeout"] == 7.5, "the timeout is not in force"


def test_child_keeps_no_store(folder):
    with ringbus.Server(store_dir=folder, shards=1) as server, child_with_all_descriptors():
        for _ in range(2):  # a refused start does not unlock it
            with pytest.raises(ringbus.Error, match="in use by another server"):
                ringbus.Server(store_dir=folder, shards=1)
        server.shutdown()
        ringbus.Server(store_dir=folder, shards=1).shutdown()
