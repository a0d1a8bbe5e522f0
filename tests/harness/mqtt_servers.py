"""Servers with an MQTT listener for the mqtt*.py: ringbus, nats-server, or mosquitto as a second opinion on MQTT 5."""

import functools
import itertools
import os
import signal

from harness import jetstream, mqtt_wire, timing
from harness import server as servers
from harness.checks import Skipped
from harness.mqtt_wire import PUBLISH
from harness.ports import free_ports
from harness.sites import Site

SHARDS = 4
_numbers = itertools.count(1)


class Broker(servers.Server):
    """`text`: more of the file; `mqtt`, `websocket`, `js`: more of these blocks. js=None: no JetStream. Its ports outlast a restart."""

    def __init__(self, binary, folder, text="", mqtt="", websocket="no_tls: true", js="", name="one", shards=SHARDS):
        self.mqtt_port, self.ws_port = free_ports(2)
        self.blocks = 'websocket { listen: "127.0.0.1:%d", %s }\n' % (self.ws_port, websocket)
        if js is not None:
            self.blocks += 'jetstream { store_dir: "%s/%s", max_mem: 64MB, max_file: 1GB\n%s }\n' % (folder, name, js)
        super().__init__(binary, name=name, config=self.text(text, mqtt), shards=shards)

    def text(self, text="", mqtt=""):
        return '%smqtt { listen: "127.0.0.1:%d", js_api_timeout: "%ds", ack_wait: "1h"\n%s }\n%s' % (
            self.blocks, self.mqtt_port, timing.LIMIT // 2, mqtt, text)

    def restart(self, sig=signal.SIGKILL):
        if not self.ringbus:
            for _ in range(10):
                timing.let_oracle_catch_up()  # its consumers write their state behind their answers
        self.stop(sig)
        self.start()


class Mosquitto(servers.Server):
    """Takes none of Broker's options. Nobody may publish below denied/."""

    ringbus = False  # "mosquitto -v" would start a server

    def __init__(self, binary, folder, **unused):
        self.mqtt_port, self.ws_port = free_ports(2)
        with open(folder + "/acl", "w", encoding="ascii") as file:
            file.write("pattern readwrite #\npattern readwrite $own/#\npattern deny denied/#\n")
        super().__init__(binary, base_args=(), config="user root\nallow_anonymous true\nmax_queued_messages 0\nset_tcp_nodelay true\n"
                         "max_packet_size 100000\nacl_file %s/acl\npersistence true\npersistence_location %s/\nlistener %d 127.0.0.1\n"
                         "listener %d 127.0.0.1\nprotocol websockets\nsocket_domain ipv4\n" % (folder, folder, self.mqtt_port, self.ws_port))

    def start(self):
        assert self.spawn().wait_line(lambda line: line.endswith(" running")), self.log()
        return self

    def restart(self):
        self.stop()  # only then it writes its store
        self.start()


class Stage(Site):
    """A site whose clients speak MQTT. `topic` is a level that no other check uses."""

    def __init__(self, binary, certs, version, shared=None):
        super().__init__()
        self.binary, self.certs, self.version, self.shared = binary, certs, version, shared
        self.mosquitto = "mosquitto" in os.path.basename(binary)
        self.ringbus = not self.mosquitto and servers.is_ringbus(binary)  # "mosquitto -v" would start a server
        self.topic = "t%d" % next(_numbers)

    @functools.cached_property
    def broker(self):
        """The server that clients go to: the one that serve() started last, or else the one that checks share."""
        return self.shared()

    def serve(self, text="", binary=None, **options):
        self.broker = (Mosquitto if self.mosquitto else Broker)(binary or self.binary, self.folder, text=text, **options)
        return self.keep(self.broker).start()

    def raw(self, node=None, version=None, tls=None, websocket=False):
        """A connection that has sent nothing."""
        node = node or self.broker
        client = mqtt_wire.MqttClient(node.ws_port if websocket else node.mqtt_port, version or self.version, tls, websocket)
        self.callback(client.close)
        return client

    def client(self, name=None, node=None, version=None, tls=None, websocket=False, present=False, **connect):
        """Connected. `name` is made unique to the check."""
        client = self.raw(node, version, tls, websocket)
        assert client.connect(self.topic + (name or "c%d" % next(_numbers)), **connect) == 0, "CONNACK"
        assert client.connack.present == present, "session present"
        return client

    def session(self, name="s", present=False, **options):
        """A client whose session outlasts its connections."""
        return self.client(name, present=present, **{"clean": False, "session_expiry": 3600} | options)

    def resume(self, name="s", **options):
        return self.session(name, True, **options)

    def nats(self, user=None, node=None):
        if self.mosquitto:
            raise Skipped("mosquitto has no NATS clients")
        return self.enter_context(jetstream.Js(node or self.broker, **{"user": user, "pass": user} if user else {}))

    def only_ringbus(self, why):
        """Ends the check on another server."""
        if not self.ringbus:
            raise Skipped(why)


def login(user):
    return {"login": (user, user)}


def hear(nats, sid):
    """The next message of a NATS subscription."""
    message = nats.take(lambda one: getattr(one, "sid", None) == sid, timing.LIMIT)
    assert message, "a NATS subscriber gets nothing"
    return message


def fields(messages, *names):
    return [tuple(getattr(one, name) for name in names) for one in messages]


def gather(members, count):
    """The messages of each member, once all together have `count`."""
    got = [[] for _ in members]

    def enough():
        for member, own in zip(members, got):
            member.ping()
            while any(one.kind == PUBLISH for one in member.held):
                own.append(member.message())
        return sum(map(len, got)) >= count

    assert timing.until(enough), "the members get only %s" % got
    return got


def contents(node):
    """The numbers of messages and consumers of each stream that the server has."""
    return {stream["name"]: (stream["state"]["messages"], stream["state"]["consumer_count"])
            for account in node.page("/jsz?accounts=1&streams=1").get("account_details", []) for stream in account.get("stream_detail", [])}


def expect_empty(node):
    assert timing.until(lambda: set(contents(node).values()) == {(0, 0)}), "the streams keep %s" % contents(node)
