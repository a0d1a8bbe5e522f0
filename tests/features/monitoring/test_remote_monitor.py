"""Metrics and the dashboard through the system account: the servers' answers, and ringbus-monitor with the user of docs/monitoring.md.

./dev setup system builds ringbus-monitor, and installs conda-forge's Prometheus.
"""

import contextlib
import http.client
import json
import os
import re
import shutil
import signal
import ssl
import subprocess
import urllib.parse

import pytest

from harness import ROOT, browser, cluster_net, natsclient, network, prom, timing, tokens
from harness.boards import DEPLOY
from harness.checks import until
from harness.clusters import Cluster
from harness.configs import tls_block
from harness.dashboards import whole
from harness.sites import Site
from harness.tools import lacks

USER = re.search(r"^  \$SYS \{.*?^  \}\] \}\n", (ROOT / "docs/monitoring.md").read_text(), re.M | re.S)[0]
ACCOUNTS = "accounts {\n%s A { jetstream: enabled, users: [{user: app, password: app}] }\n}\n" % USER
LOGIN = {"user": "monitor", "pass": "change me"}
NAMES = ("n0", "n/1?&%", "n2")
PROMETHEUS = shutil.which("prometheus", path=os.pathsep.join((str(ROOT / "build-tools/prometheus/bin"), os.environ["PATH"])))
TOKEN = {"Authorization": "Bearer sesame"}


def with_program(test):
    return pytest.mark.part("clients")(pytest.mark.skipif(bool(lacks("ringbus-monitor")), reason=lacks("ringbus-monitor"))(test))


def series(text):
    return {(name, frozenset(labels.items())) for name, found in prom.samples(text).items() for labels, _ in found}


def command(node, *flags, user="monitor"):
    return ["ringbus-monitor", "-s", "nats://%s:%d" % node.address, "-user", user, "-port", "0", *map(str, flags)]


class Relay:
    """A ringbus-monitor that ends with the site."""

    def __init__(self, site, node, *flags):
        self.path = os.path.join(site.folder, "relay.log")
        with open(self.path, "wb") as log:
            self.process = site.enter_context(subprocess.Popen(command(node, *flags), stderr=log, env=dict(os.environ, NATS_PASSWORD=LOGIN["pass"])))
        site.callback(self.process.kill)
        timing.until(lambda: "/dashboard" in self.log() or self.process.poll() is not None)
        assert self.process.poll() is None, self.log()
        self.ports = {scheme: int(port) for scheme, port in re.findall(r"(https?)://\S+:(\d+)/", self.log())}

    def log(self):
        with open(self.path, encoding="utf-8") as file:
            return file.read()

    def fetch(self, path, headers=None, tls=None):
        connection = (http.client.HTTPSConnection("127.0.0.1", self.ports["https"], timeout=timing.LIMIT, context=tls) if tls
                      else http.client.HTTPConnection("127.0.0.1", self.ports["http"], timeout=timing.LIMIT))
        with contextlib.closing(connection):
            connection.request("GET", path, headers=headers or {})
            answer = connection.getresponse()
            return answer.status, answer.read().decode()

    def page(self, path):
        status, text = self.fetch(path)
        assert status == 200, text
        return json.loads(text)

    def metrics(self, name):
        return self.fetch("/metrics?" + urllib.parse.urlencode({"server": name}))

    def targets(self):
        return [group["labels"]["instance"] for group in self.page("/targets")]


def three(binary, **options):
    texts = [ACCOUNTS + 'jetstream { store_dir: "STORE/%d" }\nmax_payload: 2048\n' % at for at in range(3)]
    return Cluster([binary] * 3, texts, shards=1, **options)


def remote_flags(certs, host="127.0.0.1"):
    return ["-metrics", host + ":0", "-metrics-cert", certs + "/server-ecdsa.pem", "-metrics-key", certs + "/server-ecdsa-key.pem"]


def test_requests(binary):
    """The server answers with the monitor's pages, in the system account only. The manual's user can do nothing else."""
    with Site() as site:
        node = site.node(binary, "one", "", ACCOUNTS)
        client = site.enter_context(natsclient.try_login(node, **LOGIN))
        base = "$SYS.REQ.SERVER.%s." % client.info["server_id"]

        def ask(request, body=""):
            client.sub(request + body, "_MONITOR.%s.%d" % (request, len(body)))
            client.pub(base + request, body, "_MONITOR.%s.%d" % (request, len(body)))
            client.wait(lambda _: client.bodies(request + body))
            return client.bodies(request + body)[0]

        assert series(node.page("/metrics")) == series(ask("METRICS")) != set()
        assert ask("DASHBOARD").encode("latin-1").decode() == node.page("/dashboard")
        assert json.loads(ask("METRICS", "{"))["error"]["code"] == 400
        for body, has_view in (('{"query":"view=server"}', False), ('{"query":"view=server","first":true}', True)):
            assert ("shards" in json.loads(ask("DASHBOARDZ", body))["data"]) == has_view
        for request in ("RELOAD", "KICK", "LDM", "VARZ"):
            client.pub(base + request, "", "_MONITOR.x")
        client.sub("others", "_INBOX.>")
        assert len([error for error in client.errors() if "Permissions Violation" in error]) == 5
        assert site.client(node, "app").ask(base + "METRICS")["error"]["code"] == 503


def test_user_shuts_nobody_out(binary):
    with Site() as site:
        node = site.node(binary, "one", 'jetstream { store_dir: "%s" }\n' % site.folder, "accounts {\n%s}\n" % USER)
        assert "config" in site.client(node, None).ask("$JS.API.STREAM.CREATE.S", {"name": "S"})


@with_program
@pytest.mark.timed
def test_cluster(binary):
    """Answers that exceed max_payload cross routes. Servers stay targets while they are away, also the one with the connection."""
    with three(binary, names=NAMES) as cluster:
        cluster.start().wait_whole()
        cluster.add("S")
        relay = Relay(cluster, cluster[2])
        until("three targets", lambda: relay.targets() == sorted(NAMES))
        for node in cluster.nodes:
            until("the same series", lambda node=node: series(relay.metrics(node.name)[1]) == series(node.page("/metrics")))
        assert relay.fetch("/dashboard") == relay.fetch("/dashboard/") == cluster[2].fetch("/dashboard")
        found = whole(relay, view="server")
        assert list(found) == ["n2", "n/1?&%", "n0"] and ["shards" in data for data in found.values()] == [True, False, False]
        assert relay.page("/dashboardz")["server_name"] == "n2"
        assert relay.fetch("/dashboardz?cluster=1&view=nothing") == (400, "unknown view: nothing\n")
        status, text = relay.metrics("nobody")
        assert status == 404 and '"n0"' in text

        cluster[0].process.send_signal(signal.SIGSTOP)
        assert "gives no answer" in whole(relay, hurry=1)["n0"]
        cluster[0].process.send_signal(signal.SIGCONT)

        cluster.kill(2)
        until("the other servers", lambda: set(whole(relay)) == set(NAMES[:2]) and relay.metrics("n0")[0] == 200)
        status, text = relay.metrics("n2")
        assert status == 503 and '"n2" does not answer' in text and relay.targets() == sorted(NAMES)
        cluster.start(2)
        until("the server with its new id", lambda: relay.metrics("n2")[0] == 200)
        assert relay.targets() == sorted(NAMES)


@with_program
def test_page_in_browser(binary):
    with three(binary) as cluster, browser.Browser(browser.find()) as tab:
        cluster.start().wait_whole()
        cluster.add("ORDERS")
        relay = Relay(cluster, cluster[0])
        for view, words in (("server", ["n1", "n2", "Bytes of clients per second"]), ("streams", ["ORDERS"])):
            tab.open("http://127.0.0.1:%d/#view=%s" % (relay.ports["http"], view), 1024)
            tab.wait("%s.every(word => document.querySelector('main')?.textContent.includes(word))" % json.dumps(words))
        assert not tab.complaints


@with_program
@pytest.mark.parametrize("login", ["token", "certificate", "both"])
def test_access(binary, certs, folder, login):
    token = folder / "token"
    token.write_text("sesame\n")
    flags = ["-metrics-token", token] * (login != "certificate") + ["-metrics-ca", certs + "/ca.pem"] * (login != "token")

    def status(path="/metrics?server=one", headers=TOKEN, name="client"):
        context = ssl.create_default_context(cafile=certs + "/ca.pem")
        if name:
            context.load_cert_chain("%s/%s.pem" % (certs, name), "%s/%s-key.pem" % (certs, name))
        try:
            return relay.fetch(path, headers, context)[0]
        except (ssl.SSLError, ConnectionError):
            return "refused"

    with Site() as site:
        relay = Relay(site, site.node(binary, "one", "", ACCOUNTS), *remote_flags(certs), *flags)
        assert [status(), status("/targets"), status("/dashboard"), status("/dashboardz")] == [200, 200, 404, 404]
        for name in (None, "other-client", "client-expired"):
            assert status(name=name) == (200 if login == "token" else "refused"), name
        without_token = 200 if login == "certificate" else 401
        for headers in ({}, {"Authorization": "Bearer sesam"}, {"Authorization": "Basic sesame"}):
            assert status(headers=headers) == status("/targets", headers) == without_token, headers
        token.write_text("renewed")
        assert [status(), status(headers={"Authorization": "Bearer renewed"})] == [without_token, 200]
        token.write_text("")
        assert status(headers={"Authorization": "Bearer "}) == without_token
        hosts = {"localhost:1": 200, "[::1]": 200, "example.com": 403, "localhost.example.com": 403}
        assert {host: relay.fetch("/dashboardz", {"Host": host})[0] for host in hosts} == hosts


@with_program
def test_login_by_nkey_and_certificate(binary, certs, folder):
    key = tokens.Key("U")
    (folder / "seed").write_text(key.seed)
    with Site() as site:
        node = site.node(binary, "one", tls_block(certs, "server-ecdsa", "verify: true, handshake_first: true") + "\n",
                         ACCOUNTS.replace('user: monitor, password: "change me"', "nkey: " + key.public))
        relay = Relay(site, node, "-nkey", folder / "seed", "-tlsfirst", "-tlsca", certs + "/ca.pem", "-tlscert", certs + "/client.pem", "-tlskey", certs + "/client-key.pem")
        assert relay.metrics("one")[0] == 200


@with_program
def test_refused_starts(binary, certs, folder):
    (folder / "empty").touch()
    with Site() as site:
        node = site.node(binary, "one", "", ACCOUNTS.replace("}] }\n", '}, {user: mute, password: mute, permissions: {publish: x}}] }\n', 1))
        for flags, user, password, words in (
                ([], "monitor", "wrong", "Authorization Violation"), ([], "app", "app", "is the user one of the system account?"),
                ([], "mute", "mute", "Permissions Violation"), (["-metrics", "127.0.0.1:0"], "", "", "needs -metrics-cert"),
                (remote_flags(certs), "", "", "needs a login"), (["-metrics-token", folder / "empty"], "", "", "need -metrics"),
                ([*remote_flags(certs), "-metrics-token", folder / "empty"], "", "", "is empty"),
                ([*remote_flags(certs), "-metrics-ca", folder / "empty"], "", "", "has no certificate")):
            done = subprocess.run(command(node, *flags, user=user), env=dict(os.environ, NATS_PASSWORD=password), capture_output=True, text=True,
                                  timeout=timing.LIMIT, check=False)
            assert done.returncode == 1 and words in done.stderr, (flags, user, done.stderr)


def start_prometheus(site, net, folder, certs, port):
    """With the shipped files, but seconds for their minutes. Returns a function that gives the labels of a query's results."""
    config = (DEPLOY / "prometheus-cluster.yml").read_text().replace("15s", "2s").replace("global:", "global:\n  evaluation_interval: 1s")
    config = config.replace("ringbus-monitor:8225", "%s:%d" % (cluster_net.address(cluster_net.CLIENTS), port))
    (folder / "prometheus.yml").write_text(config.replace("      ca_file:", "      server_name: localhost\n      ca_file:"))
    (folder / "prometheus-rules.yml").write_text(re.sub(r"for: (\d+)m", r"for: \1s", (DEPLOY / "prometheus-rules.yml").read_text()))
    shutil.copy(certs + "/ca.pem", folder / "ringbus-monitor-ca.pem")
    process = site.enter_context(subprocess.Popen([*net.inside(1), PROMETHEUS, "--config.file=prometheus.yml", "--web.listen-address=127.0.0.1:9090"], cwd=folder))
    site.callback(process.kill)

    def query(text):
        url = "http://127.0.0.1:9090/api/v1/query?" + urllib.parse.urlencode({"query": text})
        return [one["metric"] for one in json.loads(network.inside(net.keepers[1].pid, lambda: prom.get(url)))["data"]["result"]]

    until("Prometheus", lambda: query("vector(1)"), not_yet=OSError)
    return query


@with_program
@pytest.mark.timed
@pytest.mark.skipif(not PROMETHEUS, reason="needs micromamba, for Prometheus")
def test_prometheus_elsewhere(binary, certs, folder):
    """The servers listen on a loopback that Prometheus cannot reach."""
    def same_series(query, node):
        """Prometheus drops empty labels, adds its own, and from 3.0 on writes bounds as floats."""
        def plain(name, labels):
            return name, frozenset((key, float(value) if key == "le" else value) for key, value in labels if value and key not in ("job", "instance", "__name__"))
        scraped = {plain(one["__name__"], one.items()) for one in query('{instance="%s",__name__!~"up|scrape_.*|ALERTS.*"}' % node.name)}
        assert scraped == {plain(*one) for one in series(node.page("/metrics"))}
        return len(scraped) > 300

    def work():
        with three(binary) as cluster:
            net = cluster_net.Net(1)
            cluster.callback(net.end)
            cluster.start().wait_whole()
            cluster.add("S")
            cluster.done("CONSUMER.CREATE.S.c", {"stream_name": "S", "config": {"durable_name": "c"}})
            (folder / "ringbus-monitor-token").write_text("sesame\n")
            relay = Relay(cluster, cluster[0], *remote_flags(certs, cluster_net.address(cluster_net.CLIENTS)), "-metrics-token", folder / "ringbus-monitor-token")
            query = start_prometheus(cluster, net, folder, certs, relay.ports["https"])

            def firing():
                return {(one["alertname"], one.get("instance") or one.get("about")) for one in query('ALERTS{alertstate="firing",severity="critical"}')}

            for node in cluster.nodes:
                until("the series of " + node.name, lambda node=node: same_series(query, node))
            until("no alert", lambda: not firing())
            cluster[0].stop()
            until("the alerts", lambda: firing() == {("RingbusDown", "n0"), ("RingbusServerOffline", "n0")})
            cluster.start(0)
            until("their end", lambda: not firing() and len(query("up == 1")) == 3)

    cluster_net.in_own_network(work)
