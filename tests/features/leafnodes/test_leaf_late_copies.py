"""A hub sends a copy to each server of an edge cluster, and one comes after another server has handled the message."""

import signal

import pytest

from harness import timing
from harness.js_sites import Api, wait_meta
from harness.leaves import block, cluster, raw_leaf, remote, wanted_by
from harness.marks import LIVE, LONG
from harness.relay import Relay
from harness.server import find_oracle
from harness.sites import Site

ACCOUNTS = "accounts { A { jetstream: enabled, users: [{ user: a, password: a }], mappings { %s } } }\n"
OLD = '"old.*": "new.$1"'
ONE_URL = "ignore_discovered_servers: true"
STALL_SECONDS = 15  # a new leader needs its queue group for half of that


def hear(hub, text):
    """Returns the rest of the first line with `text`."""
    hub.receive_until(lambda stream: b"\r\n" in stream.partition(text)[2])
    assert text in hub.stream, "no %r in %r" % (text, hub.stream)
    return hub.stream.partition(text)[2].partition(b"\r\n")[0]


def edge_cluster(site, binary, blocks):
    """Servers a, b and c on the first three ports, and a stream that a leads."""
    store = 'jetstream { store_dir: "%s/%%s", domain: e }\n' % site.folder
    edges = [site.node(binary, name, store % name + cluster("E", site.ports[:3], at) + blocks[at], ACCOUNTS % OLD)
             for at, name in enumerate("abc")]
    wait_meta(edges)
    api = Api(site, edges[0])
    if api.create("S", subjects=["new.*", "$KV.s.>"], num_replicas=3)["cluster"]["leader"] != "a":
        move_lead(api, "a")
    return api


def move_lead(api, name):
    api.until("STREAM.LEADER.STEPDOWN.S", {"placement": {"preferred": name}})
    api.until("STREAM.INFO.S", good=lambda info: info["cluster"].get("leader") == name)


def test_mapped_message_must_name_the_leader(binary):
    with Site(6) as site:
        api = edge_cluster(site, binary, [block(port) for port in site.ports[3:]])
        hub = raw_leaf(site, site.ports[4], name="hub", cluster="H", is_hub=True, ringbus_protocol=5)
        hear(hub, b"LS+ old.*")
        move_lead(api, "b")
        queue = b"_rb_lead_" + hear(hub, b"LS+ old.* _rb_lead_").split()[0]
        hear(hub, b"LS+ $JS.e.API.$KV.s.> " + queue)
        hub.send(b"LS+ r.*\r\nLMSG old.1 r.late 0\r\n\r\nLMSG old.2 0\r\n\r\n")
        hub.send(b"LMSG $JS.e.API.$KV.s.k | %s 0\r\n\r\nLMSG old.3 + r.named %s 0\r\n\r\n" % (queue, queue))
        hear(hub, b"MSG r.named")
        stored = api.until("STREAM.INFO.S", {"subjects_filter": ">"})["state"]["subjects"]
        assert sorted(stored) == ["$KV.s.k", "new.3"], repr(stored)
        api.until("STREAM.DELETE.S")
        hear(hub, b"LS- old.* " + queue)


def pings_of(hub):
    """Reads what the server has sent so far, and returns the number of its PINGs."""
    hub.stream = hub.stream.replace(b"PONG\r\n", b"")
    hub.send(b"PING\r\n")
    hub.receive_until(lambda stream: b"PONG\r\n" in stream)
    return hub.stream.count(b"PING\r\n")


def test_foreign_hub_gets_a_ping_instead_of_the_group(binary):
    with Site(6) as site:
        api = edge_cluster(site, binary, [block(port) for port in site.ports[3:]])
        hub = raw_leaf(site, site.ports[4], name="hub", cluster="H", is_hub=True)
        hear(hub, b"LS+ old.*")
        move_lead(api, "b")
        hear(hub, b"LS+ new.*")
        pings = pings_of(hub)
        hub.send(b"LS+ r.*\r\nLMSG new.late 0\r\n\r\nLMSG old.late 0\r\n\r\n" + b"PONG\r\n" * pings)
        hub.send(b"LMSG new.1 0\r\n\r\nLMSG new.2 | workers 0\r\n\r\nLMSG old.3 r.last 0\r\n\r\n")
        hear(hub, b"MSG r.last")
        stored = api.until("STREAM.INFO.S", {"subjects_filter": ">"})["state"]["subjects"]
        assert stored == {"new.1": 1, "new.2": 1, "new.3": 1} and b"_rb_lead_" not in hub.stream


def test_foreign_spoke_reaches_a_leader_behind_the_hub(binary):
    """Its only copy needs no PONG."""
    with Site() as site:
        site.node(binary, "hub", block(site.ports[0]))
        shop, leader = raw_leaf(site, site.ports[0], name="shop"), raw_leaf(site, site.ports[0], name="leader", ringbus_protocol=5)
        leader.send(b"LS+ orders _rb_lead_1_ 1\r\nLS+ orders\r\n")
        hear(shop, b"LS+ orders")
        shop.send(b"LMSG orders 1\r\nx\r\n")
        assert hear(leader, b"LMSG orders") == b" | _rb_lead_1_ 1" and b"_rb_lead_" not in shop.stream


def test_mapping_between_hub_and_leader(binary):
    accounts = ACCOUNTS.replace("jetstream: enabled, ", "")
    with Site() as site:
        middle = site.node(binary, "middle", block(site.ports[0]), accounts % OLD)
        hub, leader = raw_leaf(site, site.ports[0], name="hub", is_hub=True, ringbus_protocol=5), raw_leaf(site, site.ports[0], name="leader")
        leader.send(b"LS+ new.1 _rb_lead_1_ 1\r\nLS+ old.1 _rb_lead_1_ 1\r\nLS+ next _rb_lead_1_ 1\r\n")
        hear(hub, b"LS+ next _rb_lead_1_")
        hub.send(b"LMSG old.1 4\r\nlate\r\nLMSG old.1 | _rb_lead_1_ 5\r\nnamed\r\n")
        hear(leader, b"named")
        assert b"\r\nlate" not in leader.stream
        middle.rewrite(accounts % (OLD + ", older: next") + block(site.ports[0]))
        hear(hub, b"LS+ older _rb_lead_1_")
        leader.send(b"LS- old.1 _rb_lead_1_\r\nLS- next _rb_lead_1_\r\n")
        hear(hub, b"LS- next _rb_lead_1_")
        assert b"LS- old.1" not in hub.stream, "the source has ended before its destination"
        leader.send(b"LS- new.1 _rb_lead_1_\r\n")
        hear(hub, b"LS- old.1 _rb_lead_1_")
        hear(hub, b"LS- older _rb_lead_1_")


@pytest.mark.timed
@pytest.mark.parametrize("killed", [False, True])
@pytest.mark.parametrize("lags", [False, True])
def test_next_server_imports_each_message_once(binary, killed, lags):
    accounts = """accounts { A { users: [{ user: a, password: a }], imports: [{ service: { account: B, subject: s } }] }
                             B { users: [{ user: b, password: b }], exports: [{ service: s }] } }
"""
    with Site(4) as site, Relay(site.ports[3]) as one, Relay(site.ports[3]) as two:
        publisher = site.client(site.node(binary, "hub", block(site.ports[3])))
        links = {site.node(binary, "e%d" % at, cluster("E", site.ports[:3], at) + block(remotes=[remote(link.port, more=ONE_URL)]), accounts): link
                 for at, link in enumerate((one, two))}
        first, second = sorted(links, key=lambda edge: edge.page("/varz")["server_id"])
        worker = site.client(site.node(binary, "e2", cluster("E", site.ports[:3], 2), accounts), "b")
        worker.sub("w", "s")

        def got_with(body):
            timing.pause(2)
            publisher.pub("s", body.encode())
            worker.wait(lambda _: any(text.endswith(body) for text in worker.bodies("w")))
            return [text.split()[-1] for _, _, text in worker.got["w"]]
        assert got_with("first") == ["first"], repr(worker.got)
        if lags:
            links[second].stall()
        assert got_with("late") == ["first", "late"], repr(worker.got)
        if killed:
            first.stop(signal.SIGKILL)
        else:
            links[first].cut()
        timing.pause(1)
        links[second].mend()
        assert got_with("next") == ["first", "late", "next"], repr(worker.got)


@LONG
@pytest.mark.timed
@pytest.mark.parametrize("kind", ["ringbus", "link_down", pytest.param("nats-server", marks=LIVE)])
def test_route_of_the_hub_is_late(binary, kind):
    with Site(7) as site, Relay(site.ports[4]) as route, Relay(site.ports[6]) as link:
        text = 'cluster { name: H, listen: "127.0.0.1:%d", pool_size: -1, ping_interval: 1s, ping_max: 250, routes: [%s] }\n'
        program = find_oracle() if kind == "nats-server" else binary
        far = site.node(program, "far", text % (site.ports[4], "") + block(site.ports[6]))
        near = site.node(program, "near", text % (site.ports[3], '"nats-route://127.0.0.1:%d"' % route.port) + block(site.ports[5]))
        api = edge_cluster(site, binary, ["ping_interval: 1s\nping_max: 250\n" + block(remotes=[remote(port, more=ONE_URL)])
                                          for port in (site.ports[5], link.port, site.ports[5])])
        listener, publisher = site.client(far), Api(site, near)
        listener.sub("all", "new.*")

        def reaches_both():
            publisher.client.pub("new.0")
            listener.flush()
            return listener.got.get("all") and api.until("STREAM.INFO.S")["state"]["messages"] > 0
        assert timing.until(reaches_both), "the links are not up"
        route.stall()
        publisher.until("new.late")
        if kind == "link_down":
            link.cut()
        move_lead(api, "b")
        timing.pause(STALL_SECONDS)
        link.mend()
        assert timing.until(lambda: "new.*" in wanted_by(far, "b")), "the link stays down"
        route.mend()
        assert listener.wait(lambda _: listener.got["all"][-1][0] == "new.late"), "the route has lost its copy"
        Api(site, far).until("new.next")
        stored = api.until("STREAM.INFO.S", {"subjects_filter": ">"})["state"]["subjects"]
        assert stored["new.late"] == (2 if kind == "nats-server" else 1), repr(stored)  # that one has published twice
        if kind != "nats-server":
            assert timing.until(lambda: wanted_by(far, "b").count("new.*") == 1), "the leader stays in its queue group"
