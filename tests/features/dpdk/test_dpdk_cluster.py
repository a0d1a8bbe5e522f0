"""Three servers on DPDK ports, whose interfaces have no kernel address, behind a switch that loses and reorders frames.

They are a cluster, or a leaf node and two clusters of one. Links have passwords and TLS. A server may be on io_uring, or the
nats-server that NATS_SERVER names. Needs root.
"""

import contextlib
import itertools
import json
import os
import re
import signal
import subprocess
import tempfile

import pytest

from harness import TESTS, network, timing
from harness import server as servers
from harness.dpdk_peer import WebSocketLink, dial, flow, reply_to
from harness.marks import each
from harness.network import BITS, EAL, ip

pytestmark = pytest.mark.part("dpdk")

LOST_PERCENT, LATE_PERCENT = 2, 5
ADDRESSES = ["10.99.0.%d" % (11 + i) for i in range(3)]
CONFIG = """
server_name: n%(index)d
port: 4222
http_port: 8222
websocket { port: 8080, no_tls: true }
authorization { timeout: 30 }
write_deadline: "60s"
"""
TLS = 'tls { cert_file: "%(work)s/node.pem", key_file: "%(work)s/node-key.pem", ca_file: "%(work)s/ca.pem", timeout: 30 }'
LOGIN = "authorization { user: link, password: secret, timeout: 30 }, " + TLS
CLUSTER = ["cluster { name: C, port: 6222, %s, routes: %s }\n" % (LOGIN, json.dumps(["nats://link:secret@%s:6222" % at for at in ADDRESSES]))] * 3
GATEWAY = 'system_account: SYS\naccounts { SYS {} }\ngateway { name: %s, port: 7222, %s, gateways: [{ name: %s, url: "nats://link:secret@%s:7222" }] }\n'
BEYOND = [GATEWAY % ("east", LOGIN, "west", ADDRESSES[1]) + "leafnodes { port: 7422, %s }\n" % LOGIN, GATEWAY % ("west", LOGIN, "east", ADDRESSES[0]),
          'leafnodes { remotes: [{ url: "tls://link:secret@%s", first_info_timeout: 30s, dial_timeout: 30s, %s }] }\n' % (ADDRESSES[0], TLS)]


class Plugged(network.Monitored):
    """A server in a network that outlives its restarts. kind: (shards, queues) of a port, "uring" or "nats"."""

    def __init__(self, binary, index, kind, work, jetstream, links):
        name, self.own, self.has_port = "n%d" % index, ADDRESSES[index], isinstance(kind, tuple)
        text = (CONFIG + links) % {"index": index, "work": work}
        if jetstream:
            text += 'jetstream { store_dir: "%s" }\n' % os.path.join(work, name)
        if self.has_port:
            device = "--vdev=net_af_packet0,iface=port,framecnt=2048,qpairs=%d" % kind[1]
            text += 'shards: %d\ntransport { dpdk { address: "%s/%d", eal: %s, idle_max: "1ms" } }\n' % (
                kind[0], self.own, BITS, json.dumps([*EAL, device]))
        super().__init__(binary, config=text, base_args=())
        self.holder = subprocess.Popen(["unshare", "--net", "sh", "-c", "echo && exec cat"], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self.holder.stdout.readline()
        self.name, self.launcher = name, ["nsenter", "--net=/proc/%d/ns/net" % self.holder.pid]
        network.cable(self.name, "port")
        ip("link", "set", "port", "netns", self.holder.pid)
        if not self.has_port:
            ip("address", "add", "%s/%d" % (self.own, BITS), "dev", "port", of=self.holder.pid)
        for name in ("lo", "port"):
            ip("link", "set", name, "up", of=self.holder.pid)

    def peer(self):
        return dial((self.own, 4222), seconds=timing.LIMIT)

    def remove(self):
        self.stop()
        ip("link", "delete", self.name)
        self.holder.communicate()


def make_certificate(work):
    subprocess.run(["sh", TESTS / "support/certs.sh", work], check=True)
    subprocess.run(["openssl", "req", "-x509", "-CA", "ca.pem", "-CAkey", "ca-key.pem", "-newkey", "rsa:2048", "-noenc", "-subj", "/CN=node",
                    "-keyout", "node-key.pem", "-out", "node.pem", "-addext", "basicConstraints=CA:FALSE",
                    "-addext", "subjectAltName=" + ",".join("IP:" + address for address in ADDRESSES)],
                   cwd=work, check=True, capture_output=True)


@contextlib.contextmanager
def cluster(binaries, kinds, jetstream, links=CLUSTER):
    with contextlib.ExitStack() as stack:
        work = stack.enter_context(tempfile.TemporaryDirectory(prefix="dpdk-"))
        make_certificate(work)
        nodes = []
        for index, kind in enumerate(kinds):
            nodes.append(Plugged(binaries[index], index, kind, work, jetstream, links[index]))
            stack.callback(nodes[-1].remove)
        stack.enter_context(network.switch([node.name for node in nodes], "--lost", LOST_PERCENT, "--late", LATE_PERCENT))
        for node in nodes:
            node.start()
        yield nodes


def pools_are_whole(nodes):
    """Three pooled routes and that of the system account, to each of the others."""
    return all(node.page("/routez")["num_routes"] == 8 for node in nodes)


def messages_cross(nodes):
    assert timing.until(lambda: pools_are_whole(nodes)), "routes are missing:\n" + nodes[0].log()[-3000:]
    problems = []
    for number, (here, there) in enumerate(itertools.permutations(nodes, 2)):
        subject = "flow.%d" % number
        link = WebSocketLink((there.own, 8080)) if number % 2 else None
        with here.peer() as sender, dial((there.own, 4222), link=link, seconds=timing.LIMIT) as receiver:
            receiver.subscribe(subject)
            assert timing.until(lambda here=here, subject=subject: subject in here.page_text("/routez?subs=1")), \
                "%s does not learn of %s" % (here.name, subject)
            flow(sender, receiver, subject, 1500, problems, subscribe=False)
    assert not problems, "; ".join(problems)
    for node in nodes:
        with node.peer() as peer:
            urls = sorted(peer.info["connect_urls"])
            assert urls == [address + ":4222" for address in ADDRESSES], "clients of %s are told %s" % (node.name, urls)
        if node.has_port:
            assert node.metrics()["retransmits_total"] > 0, "%s has sent nothing again" % node.name
            assert not re.search(r"ERR.*%s:6222" % re.escape(node.own), node.log()), "it cannot dial itself:\n" + node.log()[-3000:]


def ask(node, subject, body=b""):
    """JetStream's answer; {} for a refusal, or where a change of leader has lost the request."""
    with node.peer() as peer, contextlib.suppress(TimeoutError, ValueError):
        peer.sock.settimeout(5)
        answer = json.loads(reply_to(peer, subject, body))
        return {} if "error" in answer else answer
    return {}


def body_of(number):
    return b"%d:" % number + b"y" * (number * 977 % 20000)


def store(node, numbers):
    """Each message once and in order: the stream refuses a second one of the same id."""
    peer = node.peer()
    for number in numbers:
        def acknowledged(number=number):
            nonlocal peer
            header = b"NATS/1.0\r\nNats-Msg-Id: %d\r\n\r\n" % number
            try:
                peer.sock.settimeout(5)
                return b'"seq":%d' % number in reply_to(peer, "kept.a", body_of(number), header)
            except TimeoutError:
                peer.close()
                peer = node.peer()
                return False
        assert timing.until(acknowledged), "no acknowledgement of %d:\n%s" % (number, node.log()[-3000:])
    peer.close()


def stored_count(node):
    accounts = node.page("/jsz?streams=1").get("account_details", [])
    return sum(stream["state"]["messages"] for account in accounts for stream in account.get("stream_detail", []))


def stream_outlives_its_leader(nodes):
    config = b'{"name":"KEPT","subjects":["kept.>"],"num_replicas":3}'
    assert timing.until(lambda: ask(nodes[0], "$JS.API.STREAM.CREATE.KEPT", config)), "no stream:\n" + nodes[0].log()[-3000:]
    store(nodes[0], range(1, 61))
    name = timing.until(lambda: ask(nodes[0], "$JS.API.STREAM.INFO.KEPT").get("cluster", {}).get("leader"))
    leader = next(node for node in nodes if node.name == name)
    leader.stop(signal.SIGKILL)
    store(next(node for node in nodes if node is not leader), range(61, 121))
    leader.start()
    assert timing.until(lambda: [stored_count(node) for node in nodes] == [120] * 3), "a replica stays behind:\n" + leader.log()[-3000:]
    config = b'{"stream_name":"KEPT","config":{"name":"all","ack_policy":"explicit"}}'
    assert timing.until(lambda: ask(leader, "$JS.API.CONSUMER.CREATE.KEPT.all", config)), "no consumer"
    assert timing.until(lambda: pools_are_whole(nodes)), "routes are missing after the restart"
    with leader.peer() as peer:
        peer.subscribe("pulled")
        peer.pub("$JS.API.CONSUMER.MSG.NEXT.KEPT.all", b'{"batch":120}', "pulled")
        for number in range(1, 121):
            assert (got := peer.message()).head.endswith(b"\r\n\r\n") and got.body == body_of(number), "message %d is another" % number


@pytest.mark.fixed_leaders
@each("kinds", {"two shards each": [(2, 2), (2, 1), (2, 2)], "four, three and one shard": [(4, 4), (3, 2), (1, 1)], "with io_uring": [(4, 1), (2, 2), "uring"]})
def test_of_ringbus(binary, kinds):
    with cluster([binary] * 3, kinds, True) as nodes:
        messages_cross(nodes)
        stream_outlives_its_leader(nodes)
        with contextlib.suppress(ConnectionRefusedError), servers.connect((nodes[0].own, 8222)):
            pytest.fail("the monitor answers on the port")


def test_with_nats_server(binary):
    with cluster([binary, binary, servers.find_oracle() or pytest.skip("needs nats-server")], [(4, 2), (2, 2), "nats"], False) as nodes:
        messages_cross(nodes)


@each("kinds", {"leaf node and gateway": [(3, 2), (2, 1), (2, 2)], "hub and gateway of nats-server": [(2, 2), "nats", "nats"], "leaf node and gateway of nats-server": ["nats", (2, 2), (2, 2)]})
def test_beyond_a_cluster(binary, kinds):
    """Messages cross the leaf node link, the gateway, and both."""
    binaries = [(servers.find_oracle() or pytest.skip("needs nats-server")) if kind == "nats" else binary for kind in kinds]
    with cluster(binaries, kinds, False, BEYOND) as nodes:
        problems = []
        for number, (here, there) in enumerate(itertools.permutations(nodes, 2)):
            subject = "flow.%d" % number
            with here.peer() as sender, there.peer() as receiver:
                receiver.subscribe(subject)
                assert timing.until(lambda here=here, subject=subject: subject in here.page_text("/leafz?subs=1") + here.page_text("/gatewayz?accs=1&subs=1")), \
                    "%s does not learn of %s:\n%s" % (here.name, subject, here.log()[-3000:])
                flow(sender, receiver, subject, 1500, problems, subscribe=False)
        assert not problems, "; ".join(problems)
