"""Real programs that watch servers: prometheus-nats-exporter, nats-surveyor and Telegraf on ringbus and on nats-server, alone and as a
cluster of three, and Prometheus with the boards of docs/deploy.

All checks are timed, and those that compare need $NATS_SERVER.
Each program is looked for on the PATH, and a check is skipped without it; "./dev sweep observers" builds the first three. The published
Grafana boards of the first two are read from Go's module cache.
"""

import fnmatch
import functools
import json
import os
import pathlib
import re
import shutil
import subprocess
import tempfile
import urllib.parse

import pytest

from harness import boards, prom, telegraf, timing
from harness import server as servers
from harness.checks import Skipped
from harness.ports import free_ports
from harness.watched import Watched, monitor_of

pytestmark = pytest.mark.part("observers")

EXPORTER, SURVEYOR = "prometheus-nats-exporter", "nats-surveyor"
FLAGS = {EXPORTER: "-varz -connz_detailed -subz -routez -accstatz -accountz -leafz -gatewayz -healthz -healthz_js_enabled_only "
                   "-healthz_js_server_only -jsz=all -use_internal_server_id".split(),
         SURVEYOR: "--user admin --password pw --accounts --accounts-detailed --gatewayz --jsz all".split()}
# Metrics that ringbus lacks on purpose (docs/differences.md), and those that depend on the moment.
LACKING = ("*_meta_snapshot_*", "*_meta_pending_*", "gnatsd_varz_http_req_stats_*", "go_*", "process_*")
# Metrics whose values, summed over all samples, are the same for both servers. The surveyor repeats a varying number of nats_stream_*.
EQUAL = """gnatsd_varz_connections gnatsd_varz_routes gnatsd_varz_remotes gnatsd_varz_max_* gnatsd_healthz_* gnatsd_connz_subscriptions
gnatsd_accstatz_current_connections gnatsd_varz_jetstream_config_max_* gnatsd_varz_jetstream_stats_storage jetstream_server_*
jetstream_stream_*_seq jetstream_stream_total_* jetstream_stream_*_lag jetstream_consumer_num_* jetstream_consumer_*_seq
nats_core_connection_count nats_core_route_count nats_core_jetstream_filestore_* nats_core_jetstream_cluster_raft_group_leader
nats_core_jetstream_cluster_raft_group_replicas nats_core_jetstream_cluster_raft_group_size nats_core_account_jetstream_*_count
nats_consumer_num_* nats_consumer_*_seq nats_survey_*_count""".split()


def matches(name, patterns):
    return any(fnmatch.fnmatch(name, pattern) for pattern in patterns)


def program(name):
    path = shutil.which(name)
    if path is None:
        raise Skipped("%s is not installed" % name)
    return path


def scraped(name, *args):
    """The samples that the exporter or the surveyor gives; it must not complain."""
    port, = free_ports(1)
    url = "http://127.0.0.1:%d/metrics" % port
    with prom.serving([program(name), "-a", "127.0.0.1", "-p", str(port), *FLAGS[name], *args], url) as log:
        text = prom.get(url)
        assert not re.search(r"\[(ERR|WARN)", log()), "%s complains:\n%s" % (name, log())
    return text


@functools.cache
def observed(name, binary, count):
    """What a program says about `count` servers; with the name "/metrics" what the servers say."""
    with Watched([binary] * count) as watched:
        if name == SURVEYOR:
            return prom.samples(scraped(name, "-s", "nats://127.0.0.1:%d" % watched.nodes[0].port, "-c", str(count)))
        return prom.samples("".join(scraped(name, monitor_of(node)) if name == EXPORTER else node.page(name) for node in watched.nodes))


def labels_of(samples):
    return {label for labels, _ in samples for label, value in labels.items() if value}


@pytest.mark.parametrize("name", [EXPORTER, SURVEYOR])
@pytest.mark.parametrize("count", [1, 3])
@pytest.mark.live
@pytest.mark.timed
def test_metrics(name, binary, count):
    program(name)
    theirs, ours = observed(name, servers.find_oracle(), count), observed(name, binary, count)
    faults, compared = [], 0
    for metric in sorted(one for one in theirs if not matches(one, LACKING)):
        if metric not in ours:
            faults.append("%s is missing" % metric)
        elif labels_of(theirs[metric]) != labels_of(ours[metric]):
            faults.append("%s differs in the labels %s" % (metric, labels_of(theirs[metric]) ^ labels_of(ours[metric])))
        elif matches(metric, EQUAL):
            compared += 1
            sums = [sum(value for _, value in one[metric]) for one in (ours, theirs)]
            faults += ["%s is %s, with nats-server %s" % (metric, *sums)] if sums[0] != sums[1] else []
    assert not faults and compared >= 15, "%d values were compared\n  %s" % (compared, "\n  ".join(faults))


def published_boards(name):
    """The Grafana boards in the module from which a program was built."""
    def go(*args):
        return subprocess.run([program("go"), *args], capture_output=True, text=True, timeout=timing.LIMIT, check=False).stdout

    module = re.search(r"^\s*mod\s+(\S+)\s+(\S+)", go("version", "-m", program(name)), re.M)
    source = pathlib.Path(go("env", "GOMODCACHE").strip(), "@".join(module.groups()) if module else "none")
    found = [*source.glob("walkthrough/*-dash.json"), *source.glob("docker-compose/grafana/provisioning/dashboards/*.json")]
    if not found:
        raise Skipped("the source of %s is not in Go's module cache" % name)
    return found


def check_published(name, through, binary):
    """Each metric of a program's boards that a cluster of nats-servers has is there for ringbus too."""
    used = {metric for path in published_boards(name) for _, target in prom.targets(path) for metric, _ in prom.selectors(target["expr"])}
    used &= set(observed(name, servers.find_oracle(), 3))
    missing = sorted(metric for metric in used - set(observed(through, binary, 3)) if not matches(metric, LACKING))
    assert not missing and len(used) >= 10, "of %d metrics these are missing: %s" % (len(used), missing)


def prometheus_config(watched):
    """docs/deploy/prometheus.yml with a target for each server, scraped each second."""
    head, _, rest = (boards.DEPLOY / "prometheus.yml").read_text().replace("15s", "1s\n  evaluation_interval: 1s").partition("    static_configs:\n")
    target = rest.partition("\n\n")[0] + "\n"
    return head + "    static_configs:\n" + "".join(
        target.replace("127.0.0.1:8222", monitor_of(node).removeprefix("http://")).replace("instance: one", "instance: " + node.name)
        for node in watched.nodes)


@pytest.mark.timed
def test_prometheus(binary):
    """Each query of our boards has a result; a lost server shows in the figures and in the alerts."""
    prometheus, (port,) = program("prometheus"), free_ports(1)
    base = "http://127.0.0.1:%d" % port
    queries = [(title, target["expr"]) for path in boards.BOARDS for title, target in prom.targets(path)]
    queries += [(name, selector) for path in boards.BOARDS for name, selector, _ in boards.variables(path)]

    def values(query):
        query = re.sub(r"\$\w+", ".*", re.sub(r"\$__\w+", "1m", query))
        result = json.loads(prom.get(base + "/api/v1/query?" + urllib.parse.urlencode({"query": query})))["data"]["result"]
        return [float(one["value"][1]) for one in result]

    def expect_figures(wanted):
        def shown():
            return {title: values(next(query for name, query in queries if name == title)) for title in wanted}

        assert timing.until(lambda: shown() == wanted), "the boards show %s" % shown()

    with Watched([binary] * 3) as watched, tempfile.TemporaryDirectory() as directory:
        config = os.path.join(directory, "prometheus.yml")
        pathlib.Path(config).write_text(prometheus_config(watched))
        shutil.copy(boards.DEPLOY / "prometheus-rules.yml", directory)
        with prom.serving([prometheus, "--config.file", config, "--storage.tsdb.path", directory + "/data",
                           "--web.listen-address", "127.0.0.1:%d" % port], base + "/-/ready"):
            expect_figures({"Servers": [3], "Streams": [3], "Messages": [60], "Messages to deliver": [15], "Consumers that stand still": [1],
                            "Streams without a leader": [0], "Replicas offline": [0], "Servers without a meta leader": [0]})
            assert timing.until(lambda: len(values("rate(ringbus_build_info[1m])")) == 3), "no second scrape"
            empty = [title for title, query in queries if not values(query)]
            assert empty == ["Replicas that are offline"], "of %d queries these have no result: %s" % (len(queries), empty)
            leader = watched.leader()
            next(node for node in watched.nodes if node is not leader).stop()
            assert '"seq"' in watched.connect(leader).store(watched.names.subject), "two servers of three store nothing"
            expect_figures({"Servers": [2], "Replicas offline": [1], "Replicas that are offline": [0], "Members of the meta group": [3]})
            assert timing.until(lambda: values(dict(queries)["Largest lag of a replica"])[0] > 0), "no lag is shown"
            for labels in ('alertname="RingbusServerOffline"', 'alertname="RingbusConsumerStuck",consumer_name="billing"', 'alertname="RingbusDown"'):
                assert timing.until(lambda: values("ALERTS{%s}" % labels) == [1]), "not one with %s among %s" % (labels, prom.get(base + "/api/v1/alerts"))


@pytest.mark.parametrize("count", [1, 3])
@pytest.mark.live
@pytest.mark.timed
def test_telegraf(binary, count):
    path = program("telegraf")
    theirs, ours = (telegraf.observe(path, [one] * count) for one in (servers.find_oracle(), binary))
    assert ours == theirs, "Telegraf saw\n  %s\nand with nats-server\n  %s" % (ours, theirs)


@pytest.mark.parametrize("name", [EXPORTER, SURVEYOR])
@pytest.mark.live
@pytest.mark.timed
def test_published_boards(name, binary):
    check_published(name, name, binary)


@pytest.mark.live
@pytest.mark.timed
def test_boards_of_the_exporter_on_the_own_metrics(binary):
    check_published(EXPORTER, "/metrics", binary)


def test_alerts_for_samples_that_end() -> None:
    promtool = shutil.which("promtool") or pytest.skip("needs promtool")
    done = subprocess.run([promtool, "test", "rules", pathlib.Path(__file__).with_name("alerts.yml")],
                          capture_output=True, text=True, timeout=timing.LIMIT, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
