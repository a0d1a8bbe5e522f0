"""Runs the commands and configurations of docs/migration.md for a leaf node under a publisher: to ringbus, and back.

The old server is ringbus, and with $NATS_SERVER also nats-server.
"""

import functools
import json
import shutil
import tempfile

import pytest

from harness import jetstream
from harness.checks import Skipped, until
from harness.js_migration import Terminal, blocks
from harness.marks import mixtures
from harness.ports import free_ports
from harness.publisher import Publisher
from harness.sites import Site

pytestmark = [pytest.mark.part("migration"), pytest.mark.paired]

NEW_CONFIG, OLD_CONFIG = blocks("Over a leaf node", "conf")
NAME_SIDES, MIRROR, PROMOTE, MOVE_CONSUMERS, GO_BACK = blocks("Over a leaf node")
FIRST_CONFIG = "accounts { APP { jetstream: enabled, users: [{ user: app, password: secret }] } }\n"


def client(node):
    return jetstream.Js(node, user="app", **{"pass": "secret"})


def order(js, count):
    """Publishes the number after `count`. Returns its sequence, or False."""
    answer = js.request("orders.new", str(count + 1), {"Nats-Msg-Id": count + 1}, seconds=1.0)
    return answer is not None and answer.body and json.loads(answer.body).get("seq") or False


def work(node, consumer, count):
    """The bodies of the next messages, which are acknowledged."""
    with client(node) as js:
        found = js.fetch("ORDERS", consumer, {"batch": count}, count)
        for one in found:
            answer = js.request(one.reply, "+ACK")
            assert answer is not None and not answer.status, "%s is not confirmed" % one.reply
    return [int(one.body) for one in found]


def move(shell, publisher, source, target, round_):
    """Steps 2 to 5; the worker takes three messages before them and during them."""
    first = 9 * round_ + 1
    worked = work(source, "work", 3)
    shell.run(MIRROR)
    publisher.wait_more()
    worked += work(source, "work", 3)
    shell.run("nats -s $FROM kv put settings round %d" % round_)
    publisher.publish = functools.partial(order, client(target))
    publisher.wait_more()
    shell.run(PROMOTE)
    publisher.wait_more()
    late = work(source, "late", 1)
    shell.run(MOVE_CONSUMERS)
    worked += work(target, "work", 3)
    assert worked == list(range(first, first + 9)), "the worker got %s" % worked
    assert work(target, "late", 1) == [late[0] + 1], "the consumer that began with new messages has lost its place"
    value = shell.run("nats -s $TO kv get settings round --raw; nats -s $TO kv put settings round done >&2")
    assert value == str(round_), "the bucket has %r" % value
    with client(target) as js:
        answer = json.loads(js.request("orders.new", "1", {"Nats-Msg-Id": 1}).body)
    assert answer.get("duplicate"), "a repeated publish is stored again: %s" % answer


def there_and_back(ringbus, old_binary):
    if not shutil.which("jq"):
        raise Skipped("jq is not installed")
    port = str(free_ports(1)[0])
    with tempfile.TemporaryDirectory(prefix="interop-migration-") as folder:
        shell, store = Terminal(folder), 'jetstream { store_dir: "%s/old" }\n' % folder
        new_config = NEW_CONFIG.replace("/var/lib/ringbus", folder + "/new").replace("port: 7422", 'listen: "127.0.0.1:%s"' % port)
        with Site(shards=None) as site:
            old, new = site.node(old_binary, "old", store + FIRST_CONFIG, ""), site.node(ringbus, "new", new_config, "")
            shell.run(NAME_SIDES.replace("4222", str(old.port)).replace("4333", str(new.port)))
            shell.run("""nats -s $FROM stream add ORDERS --subjects 'orders.>' --defaults
                         nats -s $FROM consumer add ORDERS work --pull --deliver all --defaults
                         nats -s $FROM kv add settings --history 5""")
            with Publisher(functools.partial(order, client(old)), 0.005) as publisher:
                publisher.wait_more()
                shell.run("nats -s $FROM consumer add ORDERS late --pull --deliver new --defaults")
                said = old.reload(old.config.replace(FIRST_CONFIG, OLD_CONFIG.replace("7422", port)))
                assert said.startswith("Reloaded"), said
                until("the link", lambda: new.page("/leafz")["leafnodes"] == 1)
                move(shell, publisher, old, new, 0)
                shell.run(GO_BACK)
                move(shell, publisher, new, old, 1)
            numbers = list(range(1, len(publisher.results) + 1))
            assert publisher.results == numbers, "sequences were skipped or given twice: %s" % publisher.results
            with client(old) as js:
                js.consumer("ORDERS", "all", ack_policy="none")
                stored = [int(one.body) for one in js.fetch("ORDERS", "all", {"batch": len(numbers)}, len(numbers))]
            assert stored == numbers, "%d messages were acknowledged, and the stream has %s" % (len(numbers), stored)


@mixtures("rr rn")
def test_there_and_back(binaries):
    there_and_back(*binaries)
