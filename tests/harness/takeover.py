"""What the tests of features/takeover/test_takeover.py share with others."""

import re
import subprocess

from harness import js_servers, timing
from harness.checks import expect_same, until
from harness.nats_stores import client, publish, pull, seq_of, shown

PREFIX = "JetStream take-over: "


def report_of(node):
    return [line.split(PREFIX)[1] for line in node.log().splitlines() if re.search(PREFIX + r"(taken|damaged|left out|\d+ stream)", line)]


def differences_of(node, verdict="differs"):
    assert node.wait_line(lambda line: "remove them" in line or "Keep them:" in line), node.log()  # the end of the report
    return [rest for line in node.log().splitlines() if (rest := line.partition(PREFIX + verdict + ": ")[2])]


def run_command(log, words):
    """Runs the shell command with which a line of the log ends."""
    subprocess.run(re.search(re.escape(words) + r".*?: (cd .*)", log).group(1), shell=True, check=True, timeout=timing.LIMIT)


def copy_ahead(binary, old, *flags, code=0):
    """Runs --copy-ahead with the configuration of a nats-server that runs. Returns what it prints."""
    result = subprocess.run([binary, "-c", old.config_path, "--copy-ahead", *flags], capture_output=True, text=True, timeout=timing.LIMIT, check=False)
    assert result.returncode == code, result
    return result.stdout + result.stderr


def read_whole(log):
    """Why the copies of streams were of no use, by the streams' names."""
    return dict(re.findall(r"stream '\S+ > (\S+)' is read whole, because (.*)", log))


def go_on(node, expected):
    """Clients continue where they were."""
    with client(node) as js:
        last = expected["app ORDERS"]["state"]["last_seq"]
        assert publish(js, "orders.1", "again", {"Nats-Msg-Id": 33}) == {"stream": "ORDERS", "seq": 33, "duplicate": True}, "an id is forgotten"
        assert publish(js, "orders.1", "next")["seq"] == last + 1, "a sequence is used again"
        delivered = expected["app ORDERS"]["consumers"]["work"]["delivered"][1]
        following = next(one[0] for one in expected["app ORDERS"]["messages"] if one[0] > delivered)
        assert seq_of(pull(js, "ORDERS", "work", 1)[0]) == following, "the worker has lost its place"
        assert seq_of(pull(js, "ORDERS", "late", 1)[0]) == 21, "the consumer for new messages has lost its place"
        for seq in (1, 4):  # pending, and acknowledged only now
            assert js.request("$JS.ACK.JOBS.worker.1.%d.%d.0.0" % (seq, seq), "+ACK") is not None, "an ack is not confirmed"
        until("a shorter queue", lambda: js.state("JOBS")["messages"] == 6)
        assert publish(js, "emptied.a")["seq"] == 1001, "an emptied stream begins anew"
        assert "error" in publish(js, "full.a"), "a full stream takes more"
        assert js_servers.error_of(js.raw("STREAM.MSG.DELETE.SEALED", {"seq": 1})) == 10109, "a stream is not sealed"
        publish(js, "origin.a", "after")
        until("the copies", lambda: js.state("MIRROR")["last_seq"] >= 7 and js.state("SOURCED")["last_seq"] >= 4)
        assert js.message("SOURCED", 4)["data"] == "after", "a source copies its origin again"
        if "app COUNT" in expected:
            assert publish(js, "count.a", "", {"Nats-Incr": "+1"})["val"] == "4", "a counter has lost its total"
        for name in ("KV_settings", "NEW"):
            config = {"name": name, **expected["app " + name]["config"]}
            assert "error" not in js.raw("STREAM.CREATE." + name, config), "an application cannot declare %s again" % name


def expect_cluster(cluster, expected):
    cluster.wait_whole()
    for name, stream in expected.items():
        if name.startswith("app "):
            cluster.settled(name[4:], stream["config"]["num_replicas"])
    expect_same(expected, shown(cluster["n1"]))
