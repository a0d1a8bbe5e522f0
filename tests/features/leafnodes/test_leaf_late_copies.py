"""A hub's cluster sends to a subject that an edge cluster maps, after the leader of the stream there has changed."""

import tempfile

from harness.checks import expect
from harness.js_sites import Api, wait_meta
from harness.leaves import Site, block, cluster

ACCOUNTS = 'accounts { A { jetstream: enabled, users: [{ user: a, password: a }], mappings { "old.*": "new.$1" } } }\n'


def hear(hub, text):
    """Returns the rest of the first line with `text`."""
    hub.receive_until(lambda stream: b"\r\n" in stream.partition(text)[2])
    expect(text in hub.stream, "no %r in %r" % (text, hub.stream))
    return hub.stream.partition(text)[2].partition(b"\r\n")[0]


def test_request_without_id_must_name_the_leader(binary):
    with Site(6) as site:
        ports = dict(zip("abc", site.ports[3:], strict=True))
        store = 'jetstream { store_dir: "%s/%%s" }\n' % site.enter_context(tempfile.TemporaryDirectory())
        edges = {name: site.node(binary, name, store % name + cluster("E", site.ports[:3], at) + block(ports[name]), ACCOUNTS)
                 for at, name in enumerate(ports)}
        wait_meta(list(edges.values()))
        api = Api(site, edges["a"])
        former = api.create("S", subjects=["new.*"], num_replicas=3)["cluster"]["leader"]
        api.until("STREAM.LEADER.STEPDOWN.S")
        leader = api.until("STREAM.INFO.S", good=lambda info: info["cluster"].get("leader", former) != former)["cluster"]["leader"]
        hub = site.raw(ports[leader], name="hub", cluster="H", is_hub=True)
        queue = b"_rb_lead_" + hear(hub, b"LS+ new.* _rb_lead_").split()[0]
        hub.send(b"LS+ r.*\r\nLMSG old.1 r.late 0\r\n\r\n")
        hear(hub, b"LS+ old.* " + queue)
        header = b"NATS/1.0\r\nNats-Msg-Id: 1\r\n\r\n"
        hub.send(b"LMSG old.2 + r.named %s 0\r\n\r\nLMSG old.3 0\r\n\r\n" % queue)
        hub.send(b"HMSG old.4 r.id %d %d\r\n%s\r\n" % (len(header), len(header), header))
        hear(hub, b"MSG r.id")
        stored = api.until("STREAM.INFO.S", {"subjects_filter": ">"})["state"]["subjects"]
        expect(sorted(stored) == ["new.2", "new.3", "new.4"], repr(stored))
        api.until("STREAM.DELETE.S")
        hear(hub, b"LS- old.* " + queue)
