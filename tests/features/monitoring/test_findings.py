"""Real faults, and what /dashboardz and /metrics say of them: each must come with its fault, and go with it."""

import contextlib
import signal
import subprocess

import pytest

from harness import natsclient, prom, timing
from harness.configs import cluster_block
from harness.dashboards import OF_THIS_MACHINE, expect_findings, findings, whole
from harness.jetstream import Js
from harness.ports import free_ports
from harness.server import Server
from harness.sites import Site
from harness.watched import Watched

pytestmark = pytest.mark.waits

STUCK = {("consumer_stuck", "ORDERS", "billing", ""): "15 messages to deliver: max_ack_pending of 5 is reached"}
BESIDE = OF_THIS_MACHINE | {"consumer_stuck", "route_missing"}  # where the test is about others


def unhealthy(node):
    return {labels["stream_name"] for labels, value in prom.samples(node.page("/metrics"))["ringbus_stream_healthy"] if not value}


def causes(node):
    return {kind: one.get("caused_by") for (kind, *_), one in findings(node, BESIDE).items()}


def test_streams(binary):
    with Watched([binary]) as watched:
        js, node = watched.js, watched.nodes[0]
        for name, limits in {"COUNT": {"max_msgs": 2}, "BYTES": {"max_bytes": 1000}, "ROOMY": {"max_msgs": 9}}.items():
            js.stream(name, discard="new", **limits)
        js.stream("OLD", max_msgs=1)
        for name in ("count", "bytes", "roomy", "old"):
            assert all('"seq"' in js.store(name + ".a", "x" * 400) for _ in range(2)), "a message is refused"
        assert all("error" in js.store(name + ".a", "x" * 400) for name in ("count", "bytes")), "a stream is not full"
        js.stream("LATE", subjects=None, mirror={"name": "NEXT"})
        js.stream("FAR", subjects=None, sources=[{"name": "ORDERS"}, {"name": "THERE", "external": {"api": "$JS.nowhere.API"}}])
        far = {("origin_dead", "FAR", "", ""): "it sources nothing from THERE"}
        expect_findings(node, {("stream_full", "COUNT", "", ""): "max_msgs of 2", ("stream_full", "BYTES", "", ""): "max_bytes of 1000 B",
                               ("origin_dead", "LATE", "", ""): "it mirrors nothing from NEXT: stream not found", **far}, BESIDE)
        assert unhealthy(node) == {"COUNT", "BYTES", "LATE", "FAR"}
        assert node.page("/healthz") == {"status": "ok"}, "a restart would not mend these"
        js.stream("NEXT")
        for name in ("COUNT", "BYTES"):
            js.raw("STREAM.PURGE." + name)
        expect_findings(node, far, BESIDE)


def test_consumers(binary):
    with Watched([binary]) as watched:
        js, node = watched.js, watched.nodes[0]
        js.consumer("ORDERS", "paused", pause_until="2200-01-01T00:00:00Z")
        js.consumer("ORDERS", "forgotten")
        js.consumer("ORDERS", "poisoned", opt_start_seq=20, deliver_policy="by_start_sequence", deliver_subject="poison")
        js.consumer("ORDERS", "hasty", deliver_subject="haste")
        poison, haste = js.subscribe("poison"), js.subscribe("haste")
        for _ in range(3):
            js.publish(js.next(poison).reply, "-NAK")
        last = js.next(poison)
        for message in js.collect(haste, 20):
            js.publish(message.reply, "-NAK")
        again = js.collect(haste, 20)
        expect_findings(node, {**STUCK, ("consumer_stuck", "ORDERS", "forgotten", ""): "20 messages to deliver: no pull request is waiting",
                               ("consumer_redelivering", "ORDERS", "poisoned", ""): "message 20 is still unacknowledged after 4 deliveries",
                               ("consumer_redelivering", "ORDERS", "hasty", ""): "20 of its 20 unacknowledged"})
        assert "raise max_ack_pending" in findings(node)[next(iter(STUCK))]["advice"], "no advice"
        for message in (last, *again, *js.fetch("ORDERS", "forgotten", {"batch": 20}, until=20)):
            js.request(message.reply, "+ACK")
        expect_findings(node, STUCK)


def test_limits(binary, folder):
    config = 'jetstream { store_dir: "%s", max_file: 1M }\naccounts { A { jetstream { max_mem: 100K }, users: [{user: a, password: a}] } }' % folder
    with Server(binary, name="one", config=config) as node, Js(node, user="a") as js:
        js.stream("DISK")
        js.stream("MEMORY", storage="memory")
        for count, wanted in ((85, {}), (10, {("limit_near", "", "", "max_file_store"): "of 976.56 KiB are used",
                                              ("limit_near", "", "", "the account's max_mem"): "of 97.66 KiB are used"})):
            for _ in range(count):
                js.store("disk.a", "x" * 10000)
                js.store("memory.a", "x" * 1000)
            expect_findings(node, wanted)


def test_refused_connections(binary):
    """A limit that is only reached is no fault."""
    accounts = "accounts { A { limits { max_connections: 1, max_leafnodes: 0 }, users: [{user: a, password: a}] }, B { users: [{user: b, password: b}] } }\n"
    with Site() as site:
        node = site.node(binary, "one", 'max_connections: 2, leafnodes { listen: "127.0.0.1:%d" }' % site.ports[0], accounts)

        def expect_refusals(*wanted):
            def causes():
                return {(one["account"], one["cause"]) for one in node.page("/dashboardz")["findings"] if one["kind"] == "connections_refused"}
            assert timing.until(lambda: wanted[-1] in causes()) and causes() <= set(wanted), causes()

        site.client(node)
        assert not findings(node)
        site.try_login(node, "a")
        of_account = ("A", "new clients are refused, because the account's max_connections of 1 is reached")
        expect_refusals(of_account)
        assert timing.until(lambda: node.page("/varz")["connections"] == 1)
        site.client(node, "b")
        site.enter_context(natsclient.Client(node.address))
        of_server = ("", "new clients are refused, because the server's max_connections of 2 is reached")
        expect_refusals(of_account, of_server)
        site.node(binary, "edge", 'leafnodes { remotes: [{ url: "nats://a:a@127.0.0.1:%d" }] }' % site.ports[0], "")
        expect_refusals(of_account, of_server, ("A", "new leaf nodes are refused, because the account's max_leafnodes of 0 is reached"))


def test_messages_that_use_up_max_deliver(binary):
    with Watched([binary]) as watched:
        js = watched.js
        js.consumer("ORDERS", "once", max_deliver=1, ack_wait=10**6)
        js.fetch("ORDERS", "once", {"batch": 20}, until=20)
        expect_findings(watched.nodes[0], {("messages_given_up", "ORDERS", "once", ""): "20 of its messages recently reached max_deliver"}, BESIDE)


def test_certificates_and_links(binary, folder, certs):
    subprocess.run("openssl req -x509 -newkey ed25519 -nodes -subj /CN=near -days 20 -keyout near-key.pem -out near.pem".split(), cwd=folder,
                   capture_output=True, check=True)
    route, gateway, hub = free_ports(3)

    def config(clients, websocket, remote):
        def tls(name):
            return 'tls { cert_file: "%s.pem", key_file: "%s-key.pem" }' % (name, name)
        return ('%s\nwebsocket { listen: "127.0.0.1:-1", %s }\naccounts { S {} }, system_account: S\n' % (tls(clients), tls(websocket)) +
                'gateway { name: C, listen: "127.0.0.1:-1", gateways: [{ name: west, url: "nats://127.0.0.1:%d" }] }\n' % gateway +
                'leafnodes { remotes: [{ url: "nats://edge:secret@127.0.0.1:%d", %s }] }' % (hub, tls(remote)))

    links = {("route_missing", "", "", ""): "127.0.0.1:%d" % route, ("gateway_missing", "", "", "west"): "west",
             ("remote_missing", "", "", "remote 0"): "127.0.0.1:%d" % hub}
    with Server(binary, name="one", config=cluster_block(-1, [route]) + config(folder / "near", certs + "/client-expired", folder / "near")) as node:
        expect_findings(node, {**links, ("certificate_expiring", "", "", "clients"): "expires in 19d23h",
                               ("certificate_expiring", "", "", "a hub"): "expires in 19d23h",
                               ("certificate_expired", "", "", "WebSocket clients"): "expired"})
        assert [one.get("caused_by") for key, one in findings(node).items() if key[0] == "certificate_expiring"] == [None, "certificate_expiring"], "one certificate"
        assert "secret" not in str(whole(node)), "a password is shown"
    with Server(binary, name="one", config=cluster_block(-1, [route]) + config(*[certs + "/peer"] * 3)) as node:
        expect_findings(node, links)


@pytest.mark.fixed_leaders
def test_lost_servers(binary):
    with Watched([binary] * 3) as watched:
        leader = watched.leader()
        follower = next(node for node in watched.nodes if node is not leader)
        assert timing.until(lambda: any(one["consumer"] == "billing" for one in whole(follower)[leader.name]["findings"])), "a follower does not show it"
        for node in watched.nodes:
            expect_findings(node, {}, BESIDE)
        home = watched.js.stream("ALONE")["cluster"]["leader"]
        for name in ("COPY", "ALL"):
            watched.js.raw("STREAM.DELETE." + name)
        lost, second, last = sorted(watched.nodes, key=lambda node: node.name != home)
        lost.stop(signal.SIGKILL)
        wanted = {("server_offline", "", "", home): "is down", ("stream_offline", "ALONE", "", ""): "its only server, %s, is down" % home}
        for node in (second, last):
            expect_findings(node, wanted, OF_THIS_MACHINE | {"consumer_stuck"})
            assert unhealthy(node) == {"ALONE"}
            assert causes(node) == {"server_offline": None, "stream_offline": "server_offline"}
        rows = [row["name"] for data in whole(last, view="streams").values() for row in data["table"]["rows"]]
        assert sorted(rows) == ["ALONE", "ORDERS"], "the cluster lists %s" % rows
        assert whole(last, view="stream", acc="A", stream="ALONE")[last.name]["detail"]["config"]["subjects"] == ["alone.>"], "no configuration"
        second.stop(signal.SIGKILL)
        expect_findings(last, {**wanted, ("server_offline", "", "", second.name): "is down", ("meta_leaderless", "", "", ""): "has no leader",
                               ("stream_leaderless", "ORDERS", "", ""): "has no leader"}, BESIDE)
        assert causes(last) == {"server_offline": None, **dict.fromkeys(("stream_offline", "stream_leaderless", "meta_leaderless"), "server_offline")}
        data = whole(last, view="streams")[last.name]
        assert [(row["name"], row["messages"]) for row in data["table"]["rows"]] == [("ALONE", None), ("ORDERS", 20)], "what is not known is null"
        assert data["jetstream"]["unserved_streams"] == 2
        rows = whole(last, view="consumers")[last.name]["table"]["rows"]
        assert [(row["name"], row["pending"], row["ack_pending"]) for row in rows] == [("audit", None, 0), ("billing", None, 5)]


@pytest.mark.part("long")
def test_consumer_that_falls_behind(binary):
    with Watched([binary]) as watched:
        js, node = watched.js, watched.nodes[0]
        js.stream("JOBS", storage="memory")
        for name in ("slow", "quick"):
            js.consumer("JOBS", name)
        js.consumer("JOBS", "paused", pause_until="2200-01-01T00:00:00Z")

        def work():
            for _ in range(4):
                js.store("jobs.a", "x")
            for name, count in (("slow", 1), ("quick", 4)):
                for message in js.fetch("JOBS", name, {"batch": count}, until=count):
                    js.request(message.reply, "+ACK")
            return {key: one for key, one in findings(node).items() if key[1] == "JOBS"}

        found = timing.until(work)
        assert list(found) == [("consumer_falling_behind", "JOBS", "slow", "")] and "in the last 30s" in next(iter(found.values()))["cause"]
        js.raw("STREAM.PURGE.JOBS")
        expect_findings(node, STUCK)


def test_account_limit_counts_the_cluster(binary):
    with Watched([binary] * 3, limits="{ max_mem: 300K, max_streams: 9 }, limits { max_connections: 7, max_payload: 4096 }") as watched:
        watched.js.stream("WIDE", storage="memory", num_replicas=3)
        while '"seq"' in watched.js.store("wide.a", "x" * 1000):
            if ("limit_near", "", "", "the account's max_mem") in findings(watched.nodes[0]):
                break
        expect_findings(watched.nodes[0], {("limit_near", "", "", "the account's max_mem"): "are used"}, BESIDE)
        parts = [next(row for row in data["table"]["rows"] if row["name"] == "A") for data in whole(watched.nodes[1], view="accounts").values()]
        assert [sum(row[column] for row in parts) for column in ("connections", "streams", "consumers")] == [1, 4, 2]
        assert all((row["max_connections"], row["max_streams"], row["max_memory"], row["max_storage"], row["limits"]) == (7, 9, 300000, None, "max_payload 4.00 KiB")
                   and row["counted_memory"] > 200000 for row in parts), parts


@contextlib.contextmanager
def own_disk(folder):
    image, disk = folder / "image", folder / "disk"
    disk.mkdir()
    with open(image, "wb") as file:
        file.truncate(512 << 20)
    if subprocess.run('mkfs.ext4 -q -m 0 "%s" && mount -o loop "%s" "%s"' % (image, image, disk), shell=True, check=False).returncode != 0:
        pytest.skip("no right to mount")
    try:
        yield disk
    finally:
        assert timing.until(lambda: subprocess.run(["umount", disk], check=False).returncode == 0), "the disk stays busy"


@pytest.mark.fixed_leaders
@pytest.mark.timed
def test_disk_that_fills_and_stands_still(binary, folder):
    ports = free_ports(3)
    with own_disk(folder) as disk, contextlib.ExitStack() as stack:
        one, _, slow = (stack.enter_context(Server(binary, name="n%d" % port, config=cluster_block(port, ports) + 'shards: 2, jetstream { store_dir: "%s" }' % store))
                        for port, store in zip(ports, (folder / "a", folder / "b", disk)))
        js = stack.enter_context(Js(one))
        assert timing.until(lambda: "config" in js.raw("STREAM.CREATE.S", {"name": "S", "num_replicas": 3}, seconds=2)), "no stream"
        assert timing.until(lambda: js.raw("STREAM.INFO.S")["cluster"]["leader"] == one.name or
                            not js.raw("STREAM.LEADER.STEPDOWN.S", {"placement": {"preferred": one.name}})), "the lead does not move"
        expect_findings(slow, {}, ())
        subprocess.run("fallocate -l $(($(stat -f -c '%a * %S' .) - 40000000)) ballast", shell=True, cwd=disk, check=True)
        expect_findings(slow, {("disk_low", "", "", ""): str(disk)}, ())
        (disk / "ballast").unlink()
        expect_findings(slow, {}, ())
        subprocess.run(["fsfreeze", "--freeze", disk], check=True)
        try:
            assert timing.until(lambda: '"seq"' in js.store("S", "x")), "two servers of three store nothing"
            expect_findings(one, {("replica_lagging", "S", "", slow.name): "more than a second behind"})
        finally:
            subprocess.run(["fsfreeze", "--unfreeze", disk], check=True)
        expect_findings(one, {})
