"""A link's binding decides the account, whatever its name (docs/internals/leafnodes.md#names-of-accounts). test_withdrawals.py has events and limits."""

import json
import pathlib

import pytest

from harness import mqtt_wire, timing
from harness.bindings import NAMES, NAMINGS, accounts, comes_to_answer, documents, remotes
from harness.js_sites import Api, servers_of, wait_meta
from harness.leaves import block, cluster, raw_leaf, remote, url, wait_leafs
from harness.marks import each
from harness.operators import OperatorSite
from harness.relay import Relay
from harness.sites import Site
from harness.superclusters import request, settle
from harness.tokens import JETSTREAM

SYSTEM, AT_EDGE = {"ADMIN": "SYS"}, {"cluster": "edge"}
EDGE_ACCOUNTS = accounts("ADMIN", jetstream=True)


class Extended(Site):
    """A hub in which each account has a stream of its own name. The user "link" is one of A."""

    def __init__(self, binary):
        super().__init__(6)
        self.binary, self.port = binary, self.ports[0]

    def jetstream(self, name, hint="extension_hint: will_extend"):
        return 'jetstream { store_dir: "%s/%s", domain: all, %s }\n' % (self.folder, name, hint)

    def hub_text(self, at, link="A"):
        return accounts(logins={"link": link}, jetstream=True) + self.jetstream("hub%d" % at, "") + cluster("hub", self.ports[1:3], at) + block(None if at else self.port)

    def start(self):
        self.hubs = [self.node(self.binary, "hub%d" % at, self.hub_text(at), "") for at in range(2)]
        wait_meta(self.hubs)
        self.far = {name: Api(self, self.hubs[0], user=name) for name in NAMES}
        for name, api in self.far.items():
            api.create(name, subjects=["$KV.hub.>"])

    def edge_text(self, logins, name="edge", port=None, listen=None):
        return EDGE_ACCOUNTS + self.jetstream(name) + block(listen, remotes(port or self.port, SYSTEM | logins))

    def edge(self, logins, name="edge", **options):
        return self.node(self.binary, name, self.edge_text(logins, name, **options), "")

    def near(self, edge, local, bound):
        """Returns a client of the edge, once it has the streams of that account."""
        api = Api(self, edge, user=local)
        comes_to_answer(api.client, "$JS.API.STREAM.NAMES", lambda answer: bound in (answer.get("streams") or ()))
        settle([self.client(node, "SYS") for node in self.hubs] + [self.client(edge, "ADMIN")])
        settle([self.client(node, bound) for node in self.hubs] + [api.client])
        return api

    def expect_refused(self, edge, local, code):
        api = Api(self, edge, user=local)
        comes_to_answer(api.client, "$JS.API.STREAM.NAMES", lambda answer: answer.get("error", {}).get("err_code") == code)
        assert api.ask("STREAM.INFO.E")["error"]["err_code"] == code
        expect_absent(api)


def expect_absent(api):
    for subject in ("e", "DIRECT.GET.E", "CONSUMER.MSG.NEXT.E.PULL"):
        assert timing.until(lambda: api.ask(subject, {"seq": 1}) == {"error": {"code": 503, "description": "no responders"}}), subject


def make_at_edge(api, **config):
    """The stream E, with both kinds of consumers and a mirror."""
    api.create("E", subjects=["e"], placement=AT_EDGE, allow_direct=True, **config)
    api.create("M", mirror={"name": "E"}, placement=AT_EDGE)
    for name, more in (("PULL", {}), ("PUSH", {"deliver_subject": "pushed"})):
        api.until("CONSUMER.CREATE.E." + name, {"stream_name": "E", "config": {"durable_name": name, "ack_policy": "none"} | more})


def use_at_edge(api, seq):
    body = {"by": api.client.user, "seq": seq}
    comes_to_answer(api.client, "$JS.API.CONSUMER.INFO.E.PULL", lambda answer: "error" not in answer)
    api.client.sub("pushed", "pushed")
    assert api.until("e", body)["seq"] == seq
    assert api.until("CONSUMER.MSG.NEXT.E.PULL") == body
    assert timing.until(lambda: request(api.client, "$JS.API.DIRECT.GET.E.e")[0][2].endswith(json.dumps(body))), "no direct get"
    assert timing.until(lambda: body in documents(api.client, "pushed")), "nothing is pushed"
    api.holds("M", seq)


@pytest.mark.parametrize("chained", [False, True])
@each("naming", NAMINGS)
def test_streams(binary, naming, chained):
    with Extended(binary) as site:
        site.start()
        if chained:
            turned = {"A": "C", "B": "A"}
            site.edge({turned[local]: name for local, name in naming.items()}, "middle", listen=site.ports[3])
            edge = site.edge({local: turned[local] for local in naming} | {"ADMIN": "ADMIN"}, port=site.ports[3])
        else:
            edge = site.edge(naming)
        wait_meta(site.nodes)
        nears = {local: site.near(edge, local, name) for local, name in naming.items()}
        site.expect_refused(edge, "C", 10039)
        assert "no remote for the account" in site.far["C"].ask("STREAM.CREATE.X", {"name": "X", "placement": AT_EDGE})["error"]["description"], "placed"
        near, far = nears["A"], site.far[naming["A"]]
        others = [site.client(node, name) for node, own in ((edge, "A"), (site.hubs[0], naming["A"])) for name in NAMES if name != own]
        for client in (*others, far.client):
            client.sub("all", "$JS.>" if client in others else "$JS.EVENT.>")
            client.flush()
        settle([far.client, near.client])
        assert near.until("$KV.hub.key", 1)["stream"] == naming["A"]
        make_at_edge(near)
        use_at_edge(near, 1)
        use_at_edge(far, 2)
        assert any(subject.endswith("STREAM.CREATED.E") for subject, _, _ in far.client.got["all"]), "no advisory"
        far.until("STREAM.UPDATE." + naming["A"], {"name": naming["A"], "subjects": ["$KV.hub.>"], "placement": AT_EDGE})
        comes_to_answer(near.client, "$JS.API.STREAM.INFO." + naming["A"], lambda info: "cluster" in info and servers_of(info) == ["edge"])
        assert near.until("$KV.hub.key", 2)["seq"] == 2
        for client in others:
            client.flush()
            assert [message for message in client.got.get("all", ()) if "STREAM.NAMES" not in str(message) and "CREATE.X" not in str(message)] == []
        assert Api(site, edge, user="B").ask("e")["error"]["description"] == "no responders"


def test_changes(binary):
    """Streams at the edge follow the binding through reloads of both sides and restarts, and the hub can take them back."""
    with Extended(binary) as site:
        site.start()
        line = site.enter_context(Relay(site.port))
        edge = site.edge({"A": "link", "B": "B"}, port=line.port)
        make_at_edge(site.near(edge, "A", "A"))
        use_at_edge(site.near(edge, "A", "A"), 1)
        swapped = {"A": "B", "B": "link"}
        edge.rewrite(site.edge_text(swapped, port=line.port))
        expect_absent(site.near(edge, "A", "B"))
        near = site.near(edge, "B", "A")
        use_at_edge(near, 2)
        line.cut()
        wait_leafs(edge, 0)
        use_at_edge(near, 3)
        edge.stop()
        edge = site.edge(swapped, port=line.port)
        for name in NAMES:
            site.expect_refused(edge, name, 10008)
        line.mend()
        expect_absent(site.near(edge, "A", "B"))
        use_at_edge(site.near(edge, "B", "A"), 4)
        site.hubs[0].rewrite(site.hub_text(0, link=None))
        site.expect_refused(edge, "B", 10008)
        site.hubs[0].rewrite(site.hub_text(0, link="C"))
        expect_absent(site.near(edge, "B", "C"))
        far = site.far["A"]
        far.holds("E", 4)
        far.until("STREAM.UPDATE.E", {"name": "E", "subjects": ["e"], "placement": {"cluster": "hub"}})
        comes_to_answer(far.client, "$JS.API.STREAM.INFO.E", lambda info: "cluster" in info and servers_of(info) in (["hub0"], ["hub1"]))
        far.holds("E", 4)


def test_edge_cluster(binary):
    """Also through a server that has started without the links of its accounts."""
    def start(at):
        dials = remotes(site.port if at else line.port, NAMINGS["swapped"]) + remotes(site.port, SYSTEM)
        return site.node(binary, "edge%d" % at, site.jetstream("edge%d" % at, "") + cluster("edge", site.ports[3:6], at) + block(remotes=dials), EDGE_ACCOUNTS)
    with Extended(binary) as site:
        site.start()
        line = site.enter_context(Relay(site.port))
        edges = [start(at) for at in range(3)]
        wait_meta(site.nodes)
        near = site.near(edges[0], "A", "B")
        settle([site.client(edge, "A") for edge in edges])
        make_at_edge(near, num_replicas=3)
        use_at_edge(near, 1)
        line.cut()
        edges[0].stop()
        edges[0] = start(0)
        near = Api(site, edges[0], user="A")
        comes_to_answer(near.client, "$JS.API.STREAM.MSG.GET.E", lambda answer: answer.get("error", {}).get("err_code") == 10003)
        settle([near.client] + [site.client(edge, "A") for edge in edges[1:]])
        assert near.until("e", 2)["seq"] == 2
        for edge in edges:
            expect_absent(Api(site, edge, user="B"))


def test_two_edges(binary):
    """Of two accounts that the second one binds to the same, that with the hub's name has JetStream."""
    with Extended(binary) as site:
        site.start()
        edge, other = site.edge({"A": "B"}), site.edge({"A": "C", "B": "B", "C": "B"}, "other")
        make_at_edge(site.near(edge, "A", "B"))
        use_at_edge(site.near(other, "B", "B"), 1)
        expect_absent(site.near(other, "A", "C"))
        other.wait_log('gives account "C" no JetStream')
        assert Api(site, other, user="C").ask("STREAM.NAMES")["error"]["err_code"] == 10039


@each("naming", NAMINGS)
def test_streams_from_before(binary, naming):
    """A single server's stream joins the hub's JetStream only under the name that it has."""
    with Extended(binary) as site:
        site.start()
        edge = site.node(binary, "edge", site.jetstream("edge", ""), EDGE_ACCOUNTS)
        Api(site, edge, user="A").create("E", subjects=["e"], allow_direct=True)
        edge.stop()
        edge = site.edge(naming)
        if naming["A"] == "A":
            comes_to_answer(site.far["A"].client, "$JS.API.STREAM.INFO.E", lambda info: "state" in info)
        else:
            edge.wait_log("not bound to one of the same name")
            assert site.far["A"].ask("STREAM.NAMES")["streams"] == ["A"]
            expect_absent(Api(site, edge, user="B"))


@each("naming", NAMINGS)
def test_edge_leaves(binary, naming):
    """Without its remotes, a server has the streams of those accounts only whose names were the hub's."""
    with Extended(binary) as site:
        site.start()
        edge = site.edge(naming)
        site.near(edge, "A", naming["A"]).create("E", subjects=["e"], placement=AT_EDGE)
        edge.stop()
        edge = site.node(binary, "edge", site.jetstream("edge", ""), EDGE_ACCOUNTS)
        api = Api(site, edge, user=naming["A"])
        assert ("error" in api.ask("STREAM.INFO.E")) == (naming["A"] != "A")
        assert ("belongs to the hub's account" in edge.log()) == (naming["A"] != "A")


def test_edge_cluster_leaves(binary):
    """A rescue would give the records of the hub's accounts to local accounts of the same names."""
    with Extended(binary) as site:
        site.start()
        routes = {"edge%d" % at: cluster("edge", site.ports[3:5], at) for at in range(2)}
        edges = [site.node(binary, name, site.edge_text(NAMINGS["swapped"], name) + text, "") for name, text in routes.items()]
        wait_meta(site.nodes)
        site.near(edges[0], "A", "B").create("E", subjects=["e"], placement=AT_EDGE, num_replicas=2)
        for edge in edges:
            edge.stop()
        edge = site.node(binary, "edge0", site.jetstream("edge0", "") + routes["edge0"], EDGE_ACCOUNTS)
        api = Api(site, edge, user="ADMIN")
        assert timing.until(lambda: "the records are a hub's" in api.ask("META.RESCUE", {"quorum_needed": 1})["error"]["description"]), "no refusal"


def test_mqtt(binary):
    with Extended(binary) as site:
        site.start()
        edge = site.node(binary, "edge", site.edge_text(NAMINGS["swapped"]) + 'mqtt { listen: "127.0.0.1:%d" }' % site.ports[3], "")
        site.near(edge, "A", "B")
        device = mqtt_wire.MqttClient(site.ports[3], 4)
        site.callback(device.close)
        device.connect("device", login=("A", "A"))
        device.publish("state", "on", 1, retain=True)
        site.far["B"].until("STREAM.MSG.GET.$MQTT_rmsgs", {"last_by_subj": "$MQTT.rmsgs.state"})
        assert site.far["A"].ask("STREAM.NAMES")["streams"] == ["A"]


def test_operator_mode(binary):
    """A key needs no link, but a link may bind it to another one."""
    with OperatorSite(3) as site:
        own, bound, unlinked = known = [site.account(limits=JETSTREAM) for _ in range(3)]

        def dial(local, account):
            path = pathlib.Path(site.folder, local.public)
            path.write_text(account.user().creds())
            return remote(url(site.ports[0], ""), account=local.public, more='credentials: "%s"' % path)
        hubs = [site.serve(binary, *known, name="hub%d" % at, kind="MEMORY", text=site.jetstream("hub%d" % at) + cluster("hub", site.ports[1:], at) +
                           block(None if at else site.ports[0])) for at in range(2)]
        edge = site.serve(binary, *known, name="edge", kind="MEMORY", text=site.jetstream("edge").replace("{", "{ extension_hint: will_extend,") +
                          block(remotes=[dial(own, bound), dial(site.operator.system, site.operator.system)]))
        wait_meta(site.nodes)
        for account in known:
            api = Api(site, hubs[0], user=account)
            comes_to_answer(api.client, "$JS.API.INFO", lambda answer: "error" not in answer)
            api.create(account.public)
        for local, account in ((own, bound), (unlinked, unlinked)):
            answers = comes_to_answer(site.client(edge, local), "$JS.API.STREAM.NAMES", lambda answer: answer.get("streams"))
            assert {name for answer in answers for name in answer.get("streams") or ()} == {account.public}


def test_operators(binary):
    """A user of the system account sees the events of an account without a link, and may ask about it. An ordinary one sends it no traces."""
    with Site(3) as site:
        hubs = [site.node(binary, "hub%d" % at, cluster("hub", site.ports[1:], at) + block(None if at else site.ports[0]), accounts()) for at in range(2)]
        edge = site.node(binary, "edge", block(remotes=remotes(site.ports[0], {"A": "B"} | SYSTEM)), accounts("ADMIN"))
        admins = [site.client(node, "SYS") for node in hubs] + [site.client(edge, "ADMIN")]
        admins[0].sub("events", "$SYS.ACCOUNT.*.CONNECT")
        admins[0].sub("traces", "traces")
        settle(admins)
        site.client(edge, "C")
        assert timing.until(lambda: "$LEAF:C" in [event["client"]["acc"] for event in documents(admins[0], "events")]), "no event"
        comes_to_answer(admins[0], "$SYS.REQ.ACCOUNT.C.CONNZ", lambda answer: answer["data"]["num_connections"] == 1)
        user = site.client(hubs[0], "B")
        user.pub("$SYS.REQ.ACCOUNT.PING.CONNZ", b"", "answer", b"NATS/1.0\r\nNats-Trace-Dest: traces\r\n\r\n")
        comes_to_answer(user, "$SYS.REQ.ACCOUNT.PING.CONNZ", lambda answer: answer["server"]["name"] == "edge")
        settle(admins)
        assert documents(admins[0], "traces") == []


def test_edge_that_does_not_translate(binary):
    """The hub takes only names that some link binds to the same name, also one to another of its servers."""
    with Site(4) as site:
        hubs = [site.node(binary, "hub%d" % at, cluster("hub", site.ports[2:], at) + block(site.ports[at]), accounts()) for at in range(2)]
        links = [raw_leaf(site, site.ports[at], server_id="EDGE", name="edge", remote_account=local, user=user, **{"pass": user})
                 for at, local, user in ((0, "SYS", "SYS"), (1, "A", "A"), (1, "B", "C"))]
        for link in links:
            link.lines()
        for name in NAMES:
            settle([site.client(node, name) for node in hubs])
        admin = site.client(hubs[0], "SYS")
        admin.sub("events", "$SYS.ACCOUNT.*.TEST")
        admin.sub("requests", "$SYS.REQ.ACCOUNT.*.TEST")
        admin.flush()
        for kind in ("REQ.ACCOUNT", "ACCOUNT"):
            links[0].send("".join("LMSG $SYS.%s.%s.TEST _R_.a.b 0\r\n\r\n" % (kind, name) for name in NAMES).encode())
        admin.wait(lambda _: len(admin.got.get("events", ())) == len(NAMES))
        assert [[subject.split(".")[-2] for subject, _, _ in admin.got[sid]] for sid in ("events", "requests")] == [["A", "$LEAF:B", "$LEAF:C"], ["A"]]


def test_sender_without_reply(binary):
    with Site() as site:
        client = site.client(site.node(binary, "hub", block(site.ports[0])))
        client.sub("help", "help")
        client.flush()
        headers = b'NATS/1.0\r\nNats-Request-Info: {"acc":"B"}\r\n\r\n'
        raw_leaf(site, site.ports[0], name="edge").send(b"HMSG help %d %d\r\n%s\r\n" % (len(headers), len(headers), headers))
        assert client.wait(lambda _: "help" in client.got) and '"acc":"A"' in client.got["help"][0][2], "another account's name"
