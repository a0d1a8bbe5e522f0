"""Runs the commands of docs/tutorial.md, docs/users.md and docs/jetstream.md. Where a reader would take a moment, the tests wait for what the page describes."""

import json
import shutil

import pytest

from harness import ROOT, timing
from harness import server as servers
from harness.reader import Reader

pytestmark = pytest.mark.part("clients")


def stream_info(reader):
    good, said = reader.attempt("nats stream info JOBS --json --timeout 1s")
    return json.loads(said) if good else None


def test_tutorial(binary):
    """The set-up of the suite stands for the first step, which installs."""
    with Reader(binary, "tutorial.md", "nats", "jq") as reader:
        _, single, subscribe, publish, stop, three, context, jobs, worker, kill, look, diagnose, count, restart, end = reader.blocks("sh")
        for name in ("worker.py", "system-user.conf"):
            shutil.copy(ROOT / "docs/examples" / name, reader.folder)
        reader.start(single)
        reader.wait_log(servers.READY)
        reader.start(subscribe)
        reader.wait_log("Subscribing on greet.*")
        reader.run(publish)
        reader.wait_log("\nhello\n")
        reader.run(stop)

        reader.start(three)
        reader.wait_log("metadata leader", 3)
        reader.run(context + jobs)
        reader.run("nats --user admin --password admin server list 3", "n3")
        reader.run("""python3 -c "import urllib.request as r; print(r.urlopen('http://127.0.0.1:8221/dashboard').status)" """, "200\n")
        reader.start(worker)
        assert servers.wait_for(reader.folder / "done.txt", lambda text: "job 10\n" in text), "the worker does nothing:\n" + reader.log()
        reader.run(kill)
        killed = servers.text_of(reader.folder / "killed.txt").strip()
        assert "job 200" not in servers.text_of(reader.folder / "done.txt"), "the worker was done before the leader was killed"
        assert timing.until(lambda: (info := stream_info(reader)) and info["cluster"].get("leader") not in (None, killed)), "no new leader"
        assert timing.until(lambda: "OFFLINE" in reader.attempt(look)[1]), "no replica is shown as offline"
        diagnose = diagnose.replace("--diagnose", "--diagnose -P n%d.pid" % (2 if killed == "n1" else 1))  # other tests have servers, too
        assert timing.until(lambda: "server_offline: %s is down" % killed in (said := reader.attempt(diagnose)[1]) and "because %s has" % killed in said)
        assert timing.until(lambda: (info := stream_info(reader)) and info["state"]["messages"] == 0), "jobs are left:\n" + reader.log()
        reader.run(count, "200\n")

        reader.start(restart)
        assert timing.until(lambda: reader.attempt(look)[1].count("current") == 2), "the server does not catch up:\n" + reader.log()
        reader.run(end)
        reader.wait_log("Server Exiting", 4)
        assert not servers.CRASH.search(reader.log()), reader.log()


def test_users(binary):
    with Reader(binary, "users.md", "nats", "openssl") as reader:
        certificates, start, stream, order, forbidden, change, start_mapped, publish = reader.blocks("sh")
        reader.run(certificates)
        reader.start(start)
        reader.wait_log(servers.READY)
        reader.run(stream)
        reader.run(order, "two of them")
        assert timing.until(lambda: '"num_ack_pending": 0' in reader.attempt("nats --context admin consumer info ORDERS PACK --json")[1]), \
            "the packer's acknowledgement does not count"
        assert "Permissions Violation" in reader.attempt(forbidden)[1], "the till may read orders"
        reader.wait_log('Subscription Violation - Subject "orders.>"')
        assert not reader.attempt("nats --context packer --timeout 1s stream rm ORDERS -f")[0], "the packer may delete the stream"

        reader.run(change)
        reader.wait_log("Reloaded server configuration")
        assert "Authorization Violation" in reader.attempt("nats --context packer rtt")[1], "the old password still counts"

        reader.start(start_mapped)
        reader.wait_log(servers.READY, 2)
        reader.run(publish, "Published")
        assert not reader.attempt(publish.replace("--tlscert till.pem --tlskey till-key.pem", ""))[0], "a client without a certificate is admitted"


def test_jetstream(binary):
    with Reader(binary, "jetstream.md", "nats") as reader:
        def commands(word):
            return next(block for block in reader.blocks("sh") if word in block)

        account, mappings = (next(line for line in reader.page.splitlines() if line.startswith(word)) for word in ("accounts { SHOP", "mappings {"))
        (reader.folder / "server.conf").write_text(account.replace("users:", mappings + ", users:"))
        reader.start("ringbus -c server.conf -a 127.0.0.1 -p 4222 -js -sd store &\n")
        reader.wait_log(servers.READY)
        reader.run("nats context add shop --server 127.0.0.1:4222 --user till --password secret --select")
        reader.run(commands("ringbus.sticky"), "ringbus.sticky: true")
        reader.run(commands("ringbus.last"), "\nline 31\n")
        reader.run(commands("SALES"), 'Ringbus-Publisher: {"acc":"SHOP","user":"till"}')
        reader.run(commands("EVENTS"), '{"stream":"EVENTS')
        reader.run(commands("$JS.API.INFO"), "Ringbus-Why: no pull request is waiting")
