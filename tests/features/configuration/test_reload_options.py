"""Each option is changed by a reload, and is then in force or refused by name.

The rows come from the tables in src/server/config, so a new row fails here until it has a value below. test_reload.py says what becomes of
connected clients, and tests/unit/server/config/test_config_transport.c has the options of DPDK, which this build refuses.
"""

import collections
import contextlib
import copy
import dataclasses
import json
import re
import signal
import socket
import ssl
import time

import pytest

from harness import ROOT, TESTS, jetstream, mqtt_wire, natsclient, probes, route_rules, timing, tokens
from harness import server as servers
from harness.marks import each
from harness.server import Server

LOCAL = {"host": "127.0.0.1", "port": -1}
BUCKET = {"bucket": "b", "region": "local", "access_key": "a", "secret_key": "s"}
STRANGER = tokens.Operator()
NKEY = STRANGER.system.user().public
EVERY_TIME = ("Reloaded: accounts", "Reloaded: authorization users")
DOCUMENT = re.compile(rb"^\{.*\}\r\n", re.M)
ROW = re.compile(r'\{ "(\w+)[\w ]*",\s*(LIVE|RESTART|COMPARED)(?:_AS\("([^"]*)"\))?')


def rows_in_source():
    """(file, table): {option: (class, words)}, for the rows that a reload compares."""
    found = {}
    for path in (ROOT / "src/server/config").glob("*.c"):
        for table, text in re.findall(r"struct rb_option (\w+)\[\] = (.*?)\{ NULL \}", path.read_text(encoding="utf-8"), re.S):
            if rows := {name: (kind, words) for name, kind, words in ROW.findall(text)}:
                found[path.stem.removeprefix("config_"), table] = rows
    return found


@dataclasses.dataclass
class Change:
    """`shows` is false for the scene before the change, and true after it."""
    value: object
    shows: object = None
    shown_by: str = ""  # instead: "FOLDER/FILE::TEST", which reloads the option beside the peers that it needs
    refusal: str = ""  # a word of it, where a function compares the option
    given: dict = dataclasses.field(default_factory=dict)  # options of the same block that a reload sets before
    beside: dict = dataclasses.field(default_factory=dict)  # and those that change with it
    scene: str = ""  # another one than its table's
    path: tuple = ()  # the block's place in that scene, if it differs
    alone: bool = False  # no reload can undo it, so it gets a server of its own


class Scene(Server):
    """A server with all blocks. `<name>` in a text stands for a folder or address."""

    def __init__(self, binary, config, **places):
        self.document, self.places = config, places
        super().__init__(binary, config=self.text(config), base_args=(), launcher=["env", "TZ=EAST-6"])

    def text(self, config):
        return re.sub(r"<(\w+)>", lambda found: str(self.places[found[1]]), json.dumps(config, indent=1))

    def reload_with(self, path, options):
        """The lines that the reload logs, with these options in the block at `path`."""
        config = block = copy.deepcopy(self.document)
        for key in path:
            block = block[key] if isinstance(key, int) else block.setdefault(key, {})
        block.update(options)
        for name in [name for name in options if options[name] is None]:
            del block[name]
        before = len(self.log())
        self.reload(self.text(config))
        return re.findall(r"(?:Reload(?:ed)?: |Reloaded OCSP|Failed to reload).*", self.log()[before:])

    def info(self, kind="client"):
        """The INFO of the listener for this kind of connections."""
        with natsclient.Client(self.listener(kind)) as client:
            return client.info

    def mqtt(self):
        return contextlib.closing(mqtt_wire.MqttClient(self.port_of("MQTT"), 4))

    def answer(self, data=b"", **login):
        with self.client() as client:
            said = client.connect(**login)
            client.send(data)
            return said if client.error else said + client.ping()

    def logged_for(self, data):
        """The lines about one connection, which are written before its PONG."""
        before = len(self.log())
        self.answer(data, headers=True)
        return self.log()[before:]

    def request(self, subject, body):
        with self.client() as client:
            client.connect()
            text = json.dumps(body).encode()
            client.send(b"SUB answer 1\r\nPUB $JS.API.%s answer %d\r\n%s\r\n" % (subject.encode(), len(text), text))
            client.receive_until(DOCUMENT.search)
            return json.loads(DOCUMENT.search(client.stream)[0])

    def consumer(self, **config):
        """What a new consumer of a new stream gets as an answer."""
        self.request("STREAM.DELETE.S", {})
        self.request("STREAM.CREATE.S", {"name": "S", "storage": "memory"})
        return self.request("CONSUMER.CREATE.S.C", {"stream_name": "S", "config": {"name": "C", "ack_policy": "explicit", **config}})

    def tls(self, version=None, suite=None, curve=None, certificate="client", first=False):
        """What the server says to a CONNECT over TLS, and its certificate."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(self.places["certs"] + "/ca.pem")
        context.maximum_version = version or ssl.TLSVersion.TLSv1_3
        if suite:
            context.set_ciphers(suite)
        if curve:
            context.set_ecdh_curve(curve)
        if certificate:
            context.load_cert_chain(*("%s/%s%s.pem" % (self.places["certs"], certificate, end) for end in ("", "-key")))
        with self.client(tls=context, first=first) as client:
            return client.error or (client.connect(), client.sock.getpeercert(True) if not client.error else b"")


# ---- what shows that a change is in force

def varz(path, value):
    def shows(scene):
        found = scene.page("/varz")
        for key in path.split("."):
            found = (found or {}).get(key)
        return found == value
    return shows


def logs(text, data=b"PUB a 8\r\n12345678\r\n"):
    return lambda scene: text in scene.logged_for(data)


def answers(text, data=b"", **login):
    return lambda scene: text in scene.answer(data, **login)


def tls_refuses(**how):
    return lambda scene: "PONG" not in scene.tls(**how)[0]


def serves_rsa(scene):
    return len(scene.tls()[1]) > 700


def speaks_tls_first(scene):
    return not tls_refuses(first=True)(scene)


def logs_utc(scene):
    hours = {time.gmtime(time.time() - ago).tm_hour for ago in (0, 600)}
    return int(re.findall(r" (\d\d):\d\d:\d\d", scene.log())[-1]) in hours


def refuses_second_client(scene):
    with scene.client() as first:
        return "maximum connections" in first.connect() + scene.answer()


def has_file(pattern):
    return lambda scene: any(scene.places["folder"].glob(pattern))


def never_stalls(scene):
    """Whether a subscriber that does not read becomes a slow consumer without a wait of its publisher."""
    before = scene.page("/varz")
    with scene.client(receive_bytes=4096) as subscriber, scene.client() as publisher:
        subscriber.connect()
        subscriber.send(b"SUB a 1\r\n")
        subscriber.ping()
        publisher.connect()
        while (now := scene.page("/varz"))["slow_consumers"] == before["slow_consumers"]:
            publisher.send(b"PUB a 16384\r\n%s\r\n" % bytes(16384) * 16)
            publisher.ping()
    return now["stalled_clients"] == before["stalled_clients"]


def acks_name_account(scene):
    scene.consumer()
    with jetstream.Js(scene) as js:
        js.request("S", b"x")
        return js.fetch("S", "C")[0].reply.startswith("$JS.ACK._.")


def drops_requests(subject):
    """Of many requests in one write, the server drops some, and says so in an advisory."""
    def shows(scene):
        with scene.client() as client, scene.client() as admin:
            client.connect()
            admin.connect(user="u", **{"pass": "p"})
            admin.send(b"SUB $JS.EVENT.ADVISORY.API.LIMIT_REACHED 1\r\n")
            admin.ping()
            client.send(b"SUB answer 1\r\n" + b"".join(b"PUB $JS.API.%s answer 2\r\n{}\r\n" % subject.format(at).encode() for at in range(20)))
            return admin.receive_until(lambda stream: b"LIMIT_REACHED" in stream, 0.2)
    return shows


def refuses_qos2(scene):
    with scene.mqtt() as client:
        return client.connect("will", will={"topic": "a", "qos": 2}) != 0


def downgrades_qos2(scene):
    with scene.mqtt() as client:
        return client.connect("downgraded") == 0 and client.try_subscribe([("a", 2)]) == [1]


def mqtt_consumer_has(key, value):
    def shows(scene):
        with scene.mqtt() as client:
            client.connect("kept%d" % time.monotonic_ns(), clean=False)
            client.subscribe("a", 1)
            return any(one["config"].get(key) == value for one in scene.request("CONSUMER.LIST.$MQTT_msgs", {})["consumers"])
    return shows


def silent_route_gets(text, count=1):
    """A route logs in and then answers nothing."""
    def shows(scene):
        with natsclient.Client(scene.listener("route")) as route:
            route.send(route_rules.peer_connect(cluster="A") + b'INFO {"server_id":"PEER","name":"PEER","cluster":"A"}\r\n')
            limit = time.monotonic() + 2  # the first PING comes after a second
            route.receive_until(lambda stream: stream.count(text) >= count or time.monotonic() > limit, 2)
            return route.stream.count(text) >= count
    return shows


def refuses_unknown_route(scene):
    context = natsclient.tls(cert=scene.places["certs"] + "/client.pem")
    return "Authorization Violation" in route_rules.said(scene.listener("route")[1], route_rules.peer_connect(cluster="A"), context)


S = 1_000_000_000
TLS12 = ssl.TLSVersion.TLSv1_2
PEER = {"cert_file": "<certs>/peer.pem", "key_file": "<certs>/peer-key.pem", "ca_file": "<certs>/ca.pem"}
RSA = {"cert_file": "<certs>/server-rsa.pem", "key_file": "<certs>/server-rsa-key.pem"}
LOGIN = {"user": "u", "password": "p"}
LONG_CONNECT = {"name": "n" * 300}
HPUB = probes.hpub("a", [b"Key: value"], b"body")
ELSEWHERE = object()  # the option has a table of its own below, or another test
OCSP, RESOLVERS, LEAFS = "auth/test_ocsp.py::", "operator_mode/test_resolvers.py::", "leafnodes/test_leaf_rules.py::"
MQTT, ROUTES, ROUTE_RULES = "mqtt/test_mqtt311.py::", "routes/test_route_reloads.py::", "routes/test_route_rules.py::"

# (file, table): the scene, the block's place in it, and a value or a Change for each option
TABLES = {
    ("server", "rb_top_options"): ("plain", (), {
        "host": "localhost", "port": 1, "server_name": "other", "log_size_limit": 1000, "log_max_num": 2,
        "client_advertise": Change("h.example:99", lambda scene: scene.info()["port"] == 99),
        "server_tags": Change(["a"], varz("tags", ["a"])),
        "server_metadata": Change({"a": "b"}, varz("metadata", {"a": "b"})),
        "debug": Change(True, logs("[DBG]")), "trace": Change(True, logs("[TRC]")), "trace_verbose": Change(True, logs("[TRC]")),
        "trace_headers": Change(True, logs("Key: value", HPUB)),
        "max_traced_msg_len": Change(4, logs('"1234...'), given={"trace": True}),
        "logtime": Change(False, lambda scene: not re.search(r"\d\d:\d\d:\d\d", scene.log().splitlines()[-1])),
        "logtime_utc": Change(True, logs_utc),
        "log_file": ELSEWHERE, "syslog": ELSEWHERE, "remote_syslog": ELSEWHERE,  # test_reload.py, and test_syslog below
        "pid_file": Change("<folder>/pid", has_file("pid")), "ports_file_dir": Change("<folder>", has_file("*.ports")),
        "http": "localhost:-1", "http_port": Change(1, beside={"http": "127.0.0.1:1"}), "https_port": Change(1, beside={"https": "127.0.0.1:1"}, scene="secure"),
        "http_base_path": "/a", "health": 1,
        "http_allowed": Change("ops.example", shown_by="security/test_safe_defaults.py::test_reload_changes_who_may_read_the_monitor"),
        "max_connections": Change(1, refuses_second_client), "max_subscriptions": 1, "max_sub_tokens": 5,
        "max_control_line": Change(200, answers("maximum control line", b"SUB %s 1\r\n" % (b"a" * 300))),
        "max_connect_line": Change(200, answers("maximum control line", **LONG_CONNECT)),
        "allowed_algorithms": Change(["ed25519"]),
        "max_payload": Change(4, answers("Maximum Payload", b"PUB a 5\r\n12345\r\n")), "max_pending": 1 << 30, "max_closed_clients": 5,
        "ping_interval": Change("7m", varz("ping_interval", 420 * S)), "ping_max": Change(7, varz("ping_max", 7)),
        "write_deadline": Change("7m", varz("write_deadline", 420 * S)),
        "no_fast_producer_stall": Change(True, never_stalls, scene="narrow"),
        "lame_duck_duration": "40s", "lame_duck_grace_period": "5s", "proxy_protocol": True,
        "proxies": Change({"trusted": [{"key": NKEY}]}, lambda scene: "nonce" in scene.info()),
        "no_header_support": True, "allow_non_tls": True, "no_system_account": True,
        "system_account": Change("A", refusal="SystemAccount", beside={"accounts": {"A": {}}}),
        "no_auth_user": Change("u", refusal="NoAuthUser", beside={"authorization": {"users": [LOGIN]}}),
        "default_js_domain": {"$G": ""},
        "feature_flags": Change({"js_ack_fc_v2": True}, acks_name_account),
        "unix_socket": "<folder>/socket", "pin_shards": True, "balance_shards": False, "shards": 3, "memory_budget": 1 << 30,
        "transport": Change("epoll", refusal="transport"),
        "operator": Change(STRANGER.jwt, refusal="operator", beside={"resolver_preload": None}, scene="operator"),
        "resolver_tls": ELSEWHERE,  # test_resolvers.py
        **dict.fromkeys("tls ocsp ocsp_cache resolver authorization websocket mqtt jetstream gateway cluster leafnodes".split(), ELSEWHERE)}),
    ("auth", "authorization_options"): ("plain", ("authorization",), {
        "user": Change("v", answers("PONG", user="v", **{"pass": "p"}), given=LOGIN),
        "pass": Change("q", answers("PONG", user="u", **{"pass": "q"}), given={"user": "u", "pass": "p"}),
        "token": Change("t", answers("Authorization Violation")), "timeout": Change(700, varz("auth_timeout", 700)),
        "users": Change([{"nkey": NKEY}], answers("Authorization Violation")), "proxy_required": True,
        "auth_callout": Change({"issuer": STRANGER.system.public, "auth_users": ["u"]}, given={"users": [LOGIN]})}),
    ("jetstream", "rb_jetstream_options"): ("plain", ("jetstream",), {
        "balance_leaders": False,
        "enabled": Change(True, scene="without"), "strict": False, "store_dir": Change("<folder>/other", refusal="storage directory"), "take_over": "<folder>",
        "max_mem_store": Change(1 << 27, varz("jetstream.config.max_memory", 1 << 27), alone=True),
        "max_file_store": Change(1 << 27, varz("jetstream.config.max_storage", 1 << 27), alone=True),
        "sync_interval": "1m", "domain": "d", "unique_tag": "az:", "limits": ELSEWHERE, "max_buffered_size": 1 << 20,
        "max_index_mem": 1 << 20, "max_buffered_msgs": 5, "extension_hint": "no_extend",
        "request_queue_limit": Change(1, drops_requests("STREAM.CREATE.Q{}"), scene="system", alone=True),
        "info_queue_limit": Change(1, drops_requests("STREAM.LIST"), scene="system"),
        "scrub_interval": "1h", "key": "k" * 32, "prev_key": "k" * 32, "cipher": Change("aes", scene="encrypted"),
        "object_storage": Change({**BUCKET, "endpoint": "https://<nobody>"}, refusal="object_storage")}),
    ("bucket", "bucket_options"): ("bucket", ("jetstream", "object_storage"), {
        "endpoint": "http://<nobody>", "bucket": "other", "prefix": "p", "region": "r", "ca_file": "<certs>/ca.pem", "key": "k",
        "addressing": Change("virtual", scene="named_bucket"), "upload_interval": "1m", "keep_deleted": "1m", "proxy": "http://<nobody>",
        "storage_class": "STANDARD_IA", "server_side_encryption": "AES256",
        "kms_key_id": Change("other", scene="kms_bucket"),
        "credential_process": ELSEWHERE, "instance_role": ELSEWHERE,  # objects/test_objects_credentials.py
        **dict.fromkeys(("access_key", "secret_key", "session_token"),
                        Change("new", shown_by="configuration/test_object_storage.py::test_renewed_credentials"))}),
    ("jetstream", "limit_options"): ("plain", ("jetstream", "limits"), {
        "max_ack_pending": Change(5, lambda scene: "error" in scene.consumer(max_ack_pending=6)),
        "max_request_batch": Change(5, lambda scene: "error" in scene.consumer(max_batch=6)),
        "duplicate_window": Change("1s", lambda scene: "error" in scene.request("STREAM.CREATE.D", {"name": "D", "duplicate_window": 2 * S})),
        "batch": ELSEWHERE,
        "default_max_consumers": Change(1, lambda scene: scene.consumer() and "error" in scene.request(
            "CONSUMER.CREATE.S.D", {"stream_name": "S", "config": {"name": "D"}})),
        "max_ha_assets": Change(5, varz("jetstream.limits.max_ha_assets", 5))}),
    ("jetstream", "batch_options"): ("plain", ("jetstream", "limits", "batch"), {
        "max_inflight_per_stream": Change(5, varz("jetstream.limits.max_batch_inflight_per_stream", 5)),
        "max_inflight_total": Change(5, varz("jetstream.limits.max_batch_inflight_total", 5)),
        "max_msgs": Change(5, varz("jetstream.limits.max_batch_size", 5)),
        "timeout": Change("7s", varz("jetstream.limits.max_batch_timeout", 7 * S))}),
    ("websocket", "rb_websocket_options"): ("plain", ("websocket",), {
        "port": 1, "host": "localhost", "advertise": "h.example:99", "no_tls": Change(False, beside={"tls": PEER}),
        "tls": Change(PEER, refusal="tls"), "same_origin": True, "allowed_origins": ["https://h.example"], "handshake_timeout": "7s",
        "compression": True, "authorization": LOGIN, "no_auth_user": Change("u", scene="users"), "jwt_cookie": Change("c", scene="operator"),
        "user_cookie": "c", "pass_cookie": "c",
        "token_cookie": "c", "headers": {"A": "b"}, "ping_interval": "7s"}),
    ("mqtt", "mqtt_options"): ("plain", ("mqtt",), {
        "port": 1, "host": "localhost", "tls": Change(PEER, refusal="tls"), "authorization": LOGIN, "no_auth_user": Change("u", scene="users"),
        "js_domain": "d",
        "ack_wait": Change("7s", varz("mqtt.ack_wait", 7 * S)), "js_api_timeout": Change("7s", shown_by=MQTT + "test_reloaded_timeout"),
        "max_ack_pending": Change(7, varz("mqtt.max_ack_pending", 7)), "stream_replicas": Change(1, shown_by=MQTT + "test_reloaded_replicas"),
        "consumer_memory_storage": Change(True, mqtt_consumer_has("mem_storage", True)),
        "consumer_inactive_threshold": Change("7m", mqtt_consumer_has("inactive_threshold", 420 * S)),
        "reject_qos2_publish": Change(True, refuses_qos2), "downgrade_qos2_subscribe": Change(True, downgrades_qos2)}),
    ("tls", "tls_options"): ("tls", ("tls",), {
        "cert_file": Change(RSA["cert_file"], serves_rsa, beside=RSA), "key_file": Change(RSA["key_file"], serves_rsa, beside=RSA),
        "certs": Change([RSA], serves_rsa, beside={"cert_file": None, "key_file": None}),
        "ca_file": Change("<certs>/other-ca.pem", tls_refuses(), given={"verify": True}),
        "verify": Change(True, tls_refuses(certificate=None)), "verify_and_map": True,
        "verify_cert_and_check_known_urls": Change(True, refuses_unknown_route, given=PEER, scene="secure", path=("cluster", "tls")),
        "insecure": Change(True, shown_by=ROUTE_RULES + "test_insecure"), "timeout": Change(700, varz("tls_timeout", 700)),
        "cipher_suites": Change(["TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384"], tls_refuses(version=TLS12, suite="ECDHE-ECDSA-AES128-GCM-SHA256")),
        "curve_preferences": Change(["CurveP384"], tls_refuses(curve="prime256v1")), "min_version": Change("1.3", tls_refuses(version=TLS12)),
        "pinned_certs": Change(["0" * 64], tls_refuses(), given={"verify": True}), "connection_rate_limit": 5,
        "handshake_first": Change(True, speaks_tls_first), "ocsp_peer": Change(True, varz("tls_ocsp_peer_verify", True), given={"verify": True})}),
    ("ocsp", "peer_options"): ("verifying", ("tls", "ocsp_peer"), {
        "verify": Change(True, shown_by=OCSP + "test_reloaded_peer"), "ca_timeout": Change(7, shown_by=OCSP + "test_reloaded_peer"),
        **dict.fromkeys(("allowed_clockskew", "cache_ttl_when_next_update_unset"), Change(7, shown_by=OCSP + "test_responses")),
        **dict.fromkeys(("warn_only", "unknown_is_good", "allow_when_ca_unreachable"), Change(True, shown_by=OCSP + "test_responses"))}),
    ("ocsp", "staple_options"): ("tls", ("ocsp",), {
        "mode": Change("never", shown_by=OCSP + "test_modes"), "url": Change("http://<nobody>", shown_by=OCSP + "test_reloaded_staple"),
        "allowed_clockskew": Change("7s", shown_by=OCSP + "test_reloaded_staple")}),
    ("ocsp", "cache_options"): ("tls", ("ocsp_cache",), {
        "type": Change("none", shown_by=OCSP + "test_reloaded_cache"), "local_store": Change("<folder>/other", shown_by=OCSP + "test_reloaded_cache"),
        "preserve_revoked": Change(True, shown_by=OCSP + "test_preserve_revoked"), "save_interval": Change(7, shown_by=OCSP + "test_reloaded_cache")}),
    ("cluster", "cluster_options"): ("links", ("cluster",), {
        "host": "localhost", "port": 1, "name": Change("other", scene="secure"),
        "authorization": Change({**LOGIN, "timeout": 7}, varz("cluster.auth_timeout", 7)),
        "routes": Change(["nats://<nobody>"], lambda scene: scene.page("/varz")["cluster"].get("urls")),
        "tls": Change(PEER, varz("cluster.tls_required", True)),
        "cluster_advertise": Change("h.example:99", lambda scene: "h.example:99" in scene.info("route").get("ip", "")),
        "no_advertise": Change(True, lambda scene: not scene.info("route").get("connect_urls")),
        "connect_retries": Change(7, shown_by=ROUTES + "test_retries"), "connect_backoff": Change(True, shown_by=ROUTES + "test_retries"),
        "permissions": Change({"import": "a"}, shown_by=ROUTES + "test_permissions"),
        "pool_size": Change(7, varz("cluster.pool_size", 7)), "accounts": Change(["A"], shown_by=ROUTES + "test_own_route"),
        "compression": Change("s2_fast", lambda scene: scene.info("route")["compression"] == "s2_fast"),
        "ping_interval": Change("20ms", silent_route_gets(b"\nPING\r", 4), given={"ping_max": 100000, "pool_size": -1}),
        "ping_max": Change(1, silent_route_gets(b"Stale Connection"), given={"ping_interval": "20ms", "ping_max": 100000, "pool_size": -1}),
        "write_deadline": Change("10s", varz("cluster.write_deadline", 10 * S), given={"write_deadline": "7s"}),
        "write_timeout": Change("close", varz("cluster.write_timeout", "close"))}),
    ("gateway", "gateway_options"): ("links", ("gateway",), {
        "port": 1, "name": "other", "host": "localhost", "authorization": Change(LOGIN, shown_by="gateways/test_gateways.py::test_reload"),
        "tls": Change(PEER, varz("gateway.tls_required", True)),
        "advertise": "h.example:99", "connect_retries": 7, "connect_backoff": True,
        "gateways": Change([{"name": "B", "url": "nats://<nobody>"}], lambda scene: scene.page("/varz")["gateway"].get("gateways")),
        "reject_unknown_cluster": True, "write_deadline": "7s", "write_timeout": "close", "ping_interval": "7s", "ping_max": 7}),
    ("leaf", "leaf_options"): ("links", ("leafnodes",), {
        "port": 1, "host": "localhost", "authorization": Change(LOGIN, shown_by=LEAFS + "test_reload_passwords"), "reconnect": "7s",
        "remotes": Change([], lambda scene: not scene.page("/varz")["leaf"].get("remotes")),
        "tls": Change(PEER, varz("leaf.tls_required", True)), "advertise": "h.example:99", "no_advertise": True, "min_version": "2.9.0",
        "compression": Change("s2_best", lambda scene: scene.info("leafnode")["compression"] == "s2_best"),
        "isolate_leafnode_interest": True, "write_deadline": "7s", "write_timeout": "close",
        "ping_interval": "7s", "ping_max": 7}),
    ("leaf_remote", "remote_options"): ("links", ("leafnodes", "remotes", 0), {
        "url": Change("nats://u:other@<nobody>", shown_by=LEAFS + "test_reload_passwords"), "no_randomize": True,
        "tls": Change(PEER, shown_by=LEAFS + "test_reload_certificate"), "hub": True, "deny_imports": ["a"],
        "deny_exports": ["a"], "ws_compression": True, "ws_no_masking": True, "jetstream_cluster_migrate": True,
        "isolate_leafnode_interest": True, "request_isolation": True, "first_info_timeout": "7s", "dial_timeout": "7s",
        "compression": Change("s2_best", shown_by=LEAFS + "test_reload_remotes"), "disabled": Change(True, shown_by=LEAFS + "test_reload_remotes"),
        "proxy": Change({"url": "http://<nobody>"}, refusal="proxy"),
        "ignore_discovered_servers": True}),
    ("resolver", "resolver_options"): ("operator", ("resolver",), {
        "type": "cache", "dir": "<folder>/other", "limit": Change(7, shown_by=RESOLVERS + "test_reloaded_full"),
        "interval": Change("7m", shown_by=RESOLVERS + "test_reloaded_full"), "allow_delete": Change(True, shown_by=RESOLVERS + "test_reloaded_full"),
        "hard_delete": Change(True, shown_by=RESOLVERS + "test_reloaded_full", given={"allow_delete": True}),
        "ttl": Change("7m", shown_by=RESOLVERS + "test_reloaded_cache", scene="cache"),
        "timeout": Change("7s", shown_by=RESOLVERS + "test_reloaded_cache")}),
}


def configuration(kind):
    common = {**LOCAL, "server_name": "one", "shards": 2, "http": "127.0.0.1:-1", "authorization": {"timeout": 600}}
    if kind == "plain":
        return {**common, "jetstream": {"store_dir": "<folder>/store", "max_mem_store": 1 << 26, "max_file_store": 1 << 26},
                "websocket": {**LOCAL, "no_tls": True}, "mqtt": LOCAL}
    if kind == "system":
        accounts = {"A": {"jetstream": True, "users": [{"user": "a", "password": "a"}]}, "SYS": {"users": [LOGIN]}}
        return {**configuration("plain"), "accounts": accounts, "system_account": "SYS", "no_auth_user": "a"}
    if kind in ("bucket", "named_bucket"):
        endpoint = "https://<nobody>" if kind == "bucket" else "https://localhost:<nobody_port>"
        return {**common, "jetstream": {"store_dir": "<folder>/store", "object_storage": {**BUCKET, "endpoint": endpoint}}}
    if kind == "kms_bucket":
        block = {**BUCKET, "endpoint": "https://<nobody>", "server_side_encryption": "aws:kms", "kms_key_id": "k"}
        return {**common, "jetstream": {"store_dir": "<folder>/store", "object_storage": block}}
    if kind == "encrypted":
        return {**common, "jetstream": {"store_dir": "<folder>/encrypted", "key": "k" * 32}}
    if kind == "narrow":
        return {**common, "max_pending": 1 << 20}
    if kind == "users":
        return {**configuration("plain"), "authorization": {"users": [LOGIN]}}
    if kind == "without":
        return {**common, "jetstream": {"enabled": False, "store_dir": "<folder>/store"}}
    if kind == "secure":
        return {**LOCAL, "shards": 2, "https": "127.0.0.1:-1", "tls": PEER, "cluster": {**LOCAL, "name": "A"}}
    if kind == "verifying":
        return {**common, "tls": {**PEER, "verify": True}}
    if kind == "tls":
        return {**common, "tls": {**PEER, "timeout": 600}, "ocsp_cache": {"type": "local", "local_store": "<folder>/cache"}}
    if kind == "links":
        return {**common, "accounts": {"A": {}, "SYS": {}}, "system_account": "SYS", "cluster": LOCAL, "gateway": {**LOCAL, "name": "A"},
                "leafnodes": {**LOCAL, "remotes": [{"url": "nats://u:p@<nobody>", "account": "A"}]}}
    operator = tokens.Operator()
    return {**common, "operator": operator.jwt, "resolver": {"type": "cache" if kind == "cache" else "full", "dir": "<folder>/jwt"},
            "websocket": {**LOCAL, "no_tls": True}, "resolver_preload": {operator.system.public: operator.system.jwt}}


@pytest.fixture
def nobody():
    """An address at which nobody listens."""
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        yield "127.0.0.1:%d" % taken.getsockname()[1]


def fault_of(scene, path, name, kind, words, change):
    """What is wrong with the reload of one option, or None."""
    if failed := [line for line in scene.reload_with(path, change.given) if line.startswith("Failed")]:
        return "the options before it are refused: %s" % failed
    if change.shows and change.shows(scene):
        return "the change shows before the reload"
    lines = [line for line in scene.reload_with(path, {**change.given, **change.beside, name: change.value}) if line not in EVERY_TIME]
    if kind == "RESTART" or change.refusal:
        wanted = "Failed to reload.* not supported for .*" + re.escape(change.refusal or words or name)
        return None if lines and re.match(wanted, lines[-1], re.I) else "it is not refused by name: %s" % lines
    if not lines or lines[-1].startswith("Failed"):
        return "no change is logged: %s" % lines
    if change.shows:
        return None if timing.until(lambda: change.shows(scene)) else "it is logged, but not in force"
    file, _, test = change.shown_by.partition("::")
    return None if file and "def %s(" % test in (TESTS / "features" / file).read_text(encoding="utf-8") else "no test shows it in force"


def test_every_row_has_a_value():
    source = {table: set(rows) for table, rows in rows_in_source().items() if not table[1].startswith("dpdk_")}
    here = {table: set(values) for table, (_, _, values) in TABLES.items()}
    different = {table: source.get(table, set()) ^ here.get(table, set()) for table in source.keys() | here.keys()}
    assert not any(different.values()), "in the source or in TABLES only: %s" % {table: names for table, names in different.items() if names}


@each("table", {"-".join(table): table for table in TABLES})
def test_in_force_or_refused(binary, certs, folder, nobody, table):
    kind, path, values = TABLES[table]
    changes = {name: value if isinstance(value, Change) else Change(value) for name, value in values.items() if value is not ELSEWHERE}
    rows, faults, groups = rows_in_source()[table], {}, collections.defaultdict(list)
    for name, change in changes.items():
        groups[change.scene or kind, change.alone and name].append(name)
    for (other, _), names in groups.items():
        scene = Scene(binary, configuration(other), certs=certs, folder=folder, nobody=nobody, nobody_port=nobody.partition(":")[2])
        with scene:
            faults |= {name: fault_of(scene, changes[name].path or path, name, *rows[name], changes[name]) for name in names}
    assert not any(faults.values()), "\n".join("%s: %s" % fault for fault in faults.items() if fault[1])


def test_syslog(binary, folder):
    path, lines = folder / "server.conf", b""
    path.write_text("", encoding="utf-8")
    with socket.socket(type=socket.SOCK_DGRAM) as syslog, servers.Server(binary, ["-c", path]) as server:
        syslog.bind(("127.0.0.1", 0))
        syslog.settimeout(timing.LIMIT)
        path.write_text('syslog: true\nremote_syslog: "udp://127.0.0.1:%d"\n' % syslog.getsockname()[1], encoding="utf-8")
        server.process.send_signal(signal.SIGHUP)
        while b"Reloaded server configuration" not in lines:
            lines += syslog.recv(1 << 16)
    assert b"Reloaded: syslog = true" in lines and b"Reloaded: remote_syslog = udp" in lines, lines.decode()
