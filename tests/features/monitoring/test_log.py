"""What the log tells after an incident: who led which stream and why, and when each finding began and ended."""

import re
import signal

import pytest

from harness import timing
from harness.jetstream import Js
from harness.server import Server
from harness.watched import Watched

pytestmark = pytest.mark.waits


def leader_of(watched, js):
    name = timing.until(lambda: js.raw("STREAM.INFO.ORDERS").get("cluster", {}).get("leader"))
    return next(node for node in watched.nodes if node.name == name)


def expect_line(nodes, pattern):
    assert timing.until(lambda: any(re.search(pattern, node.log()) for node in nodes)), "no log has %r:\n%s" % (pattern, "\n".join(node.log()[-1500:] for node in nodes))


def test_start_names_the_dashboard(binary):
    with Server(binary, name="one", config='http_base_path: "/x"') as node:
        assert node.logged(r"The dashboard is at http://127\.0\.0\.1:\d+/x/dashboard$") and "] Starting ringbus\n" in node.log()
    with Server(binary) as node:
        assert node.logged("The dashboard is off: .*-m 8222")


@pytest.mark.fixed_leaders
def test_each_change_of_leader_has_its_reason(binary):
    with Watched([binary] * 3) as watched:
        elected = "new stream leader for 'A > ORDERS': \\w+, because "
        expect_line(watched.nodes, elected)
        first = watched.leader()
        assert watched.js.raw("STREAM.LEADER.STEPDOWN.ORDERS")["success"]
        expect_line([first], r"stream leader steps down for 'A > ORDERS' in favour of \w+, because a client has requested it")
        expect_line(watched.nodes, elected + first.name + " has transferred the leadership")
        second = leader_of(watched, watched.js)
        others = [node for node in watched.nodes if node is not second]
        second.process.send_signal(signal.SIGSTOP)
        expect_line(others, elected + second.name + " has (stopped answering|disconnected)")
        second.process.send_signal(signal.SIGCONT)
        expect_line([second], "steps down for 'A > ORDERS', because it has lost touch with a majority")
        watched.wait_healthy()
        third = leader_of(watched, watched.connect(second))
        third.stop(signal.SIGKILL)
        expect_line(watched.nodes, elected + third.name + " has disconnected")


@pytest.mark.fixed_leaders
@pytest.mark.bounded
def test_a_stop_logs_the_lines_that_wait(binary):
    with Watched([binary] * 3) as watched:
        node = watched.nodes[2]
        led = {name for name in ("S%d" % number for number in range(60))
               if watched.js.stream(name, num_replicas=3, storage="memory")["cluster"]["leader"] == node.name}
        node.stop()
        lines = "".join(line for line in node.log().splitlines() if "new stream leader" in line)
        assert len(led) > 10 and led <= set(re.findall(r"'A > (\w+)'", lines))
        if not timing.GATE:  # a server that stops waits only a second for a lead to move
            assert re.search(r"steps down for 'A > .* because this server is shutting down", node.log())


@pytest.mark.fixed_leaders
@pytest.mark.part("long")
def test_a_thousand_streams_take_few_lines(binary):
    with Watched([binary] * 3) as watched:
        js, names = watched.js, ["S%04d" % number for number in range(1000)]
        led = set()
        lost, *others = watched.nodes[::-1]
        for name in names:
            if js.stream(name, num_replicas=3, storage="memory")["cluster"]["leader"] == lost.name:
                led.add(name)
        watched.wait_healthy()
        before = [len(node.log()) for node in others]
        lost.stop(signal.SIGKILL)

        def lines():
            return [line for node, at in zip(others, before) for line in node.log()[at:].splitlines() if "because %s has" % lost.name in line]

        assert len(led) > 100 and timing.until(lambda: led <= set(re.findall(r"'A > (\w+)'", "".join(lines())))), "a stream is not named"
        assert len(lines()) <= 40, "%d lines" % len(lines())


def test_findings_begin_and_end_without_a_monitor(binary, folder):
    with Server(binary, config='jetstream { store_dir: "%s" }' % folder) as node, Js(node) as js:
        names = ["FULL%d" % number for number in range(40)]
        for name in names:
            js.stream(name, storage="memory", max_msgs=1, discard="new")
            js.store(name.lower() + ".a", "x")
        js.stream("SPARE", subjects=None, mirror={"name": "STOCK"})

        def named(change):
            return sorted(re.findall(r"'\$G > (\w+)'", "".join(line for line in node.log().splitlines() if change in line)))

        expect_line([node], r"\[WRN\] Finding origin_dead \(critical\) begins for '\$G > SPARE': it mirrors nothing from STOCK: stream not found\. Check that")
        assert timing.until(lambda: named("[WRN] Finding stream_full (critical) begins") == sorted(names)), node.log()
        js.stream("STOCK")
        for name in names:
            js.raw("STREAM.PURGE." + name)
        expect_line([node], r"\[INF\] Finding origin_dead ends for '\$G > SPARE', after \d+s")
        assert timing.until(lambda: named("[INF] Finding stream_full ends") == sorted(names)), node.log()
        assert named("Finding stream_full (critical) begins") == sorted(names), "a finding began twice"
        assert node.log().count("Finding stream_full") < len(names), "each stream has lines of its own"
