"""`ringbus -t` names the differences from nats-server that concern a file, and where the manual has them."""

import re

import pytest

from harness import ROOT
from harness import server as servers
from harness.tokens import Key, Operator

SECTIONS = {page + "#" + re.sub(r"[^\w -]", "", title.lower()).replace(" ", "-") for page in ("docs/differences.md", "docs/internals/differences.md")
            for title in re.findall(r"^## (.*)", (ROOT / page).read_text(encoding="utf-8"), re.MULTILINE)}
CLUSTER = "server_name: a\ncluster { name: C, port: 6222, routes: ['nats://b:6222'] }\n"
FILES = {
    "plain": ("port: 4222\nhttp: '127.0.0.1:8222'", []),
    "monitor": ("http_port: 8222", ["http: the monitor"]),
    "store": ("jetstream {}", ["jetstream: the first", "jetstream: each acknowledgement"]),
    "lazy store": ("jetstream { sync_interval: '2m', key: secret }", ["jetstream: the first", "key: a wrong"]),
    "cluster": (CLUSTER, ["cluster: a slow"]),
    "cluster with JetStream": (CLUSTER + "jetstream { sync_interval: '2m' }\nno_fast_producer_stall: true",
                               ["jetstream: ringbus shares", "jetstream: the first", "jetstream: consumers have", "no_fast_producer_stall: a slow"]),
    "gateway": ("gateway { name: G, port: 7222 }", ["gateway: servers before", "gateway: a slow"]),
    "edge": ("jetstream { sync_interval: '2m' }\nleafnodes { remotes: [{ url: 'nats://hub:7422', account: '$SYS' }] }",
             ["leafnodes: only a", "jetstream: the first", "leafnodes: a reload"]),
    "listeners": ("websocket { port: 8080, no_tls: true }\nproxy_protocol: true\nmappings { a: b }",
                  ["proxy_protocol: a connection", "accounts: imports and", "websocket: odd upgrade"]),
    "MQTT": ("jetstream { sync_interval: '2m' }\nmqtt { port: 1883 }", ["jetstream: the first", "mqtt: a client"]),
    "operator": (lambda: "operator: %s\nresolver: { type: cache, dir: jwt }" % Operator().jwt, ["operator: an unusable"]),
    "callout": (lambda: "authorization { users: [{ user: a, password: a }], auth_callout { issuer: %s, auth_users: [a] } }" % Key("A").public,
                ["auth_callout: a login"]),
}


@pytest.mark.parametrize("name", FILES)
def test_file(binary, tmp_path, name):
    text, wanted = FILES[name]
    (tmp_path / "t.conf").write_text((text() if callable(text) else text) + "\n")
    code, output = servers.try_config(binary, "t.conf", tmp_path)
    found = re.findall(r"^differs from nats-server: (\S+ \S+ \S+) .*\((docs/.*)\)$", output, re.MULTILINE)
    assert (code, [begin for begin, _ in found]) == (0, wanted)
    assert {section for _, section in found} - SECTIONS == set()
