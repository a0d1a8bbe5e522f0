"""Servers of a cluster take other options while messages flow between them: what gets lost, and what passes afterwards.

Two servers of each kind name each other; the first one reloads. A nats-server closes and dials again after a second where servers must negotiate
anew, so that only ringbus as the one that reloads is held to less. The gate checks that nothing comes twice or out of order, and
that nothing is lost where that is promised; the other runs also check how long a loss lasts.
"""

import itertools
import json
import signal
import socket
import time

import pytest

from harness import natsclient, route_rules, timing
from harness import server as servers
from harness.clusters import QUIET_SECONDS, Cluster
from harness.marks import each, mixtures
from harness.natsclient import logged_in, sync
from harness.publisher import Publisher

pytestmark = pytest.mark.paired

PACE = 0.001
MARGIN = 100  # messages before a reload, and after its end
NOTHING, BRIEF = 0, 0.5  # seconds without messages: on a busy machine a new route takes some

POOL, ALONE = "pool_size: 3", "pool_size: 3, accounts: [B]"
BEFORE_AND_AFTER = "permissions { import: { allow: ['a.>', 'mark.>'] }, export: { allow: ['a.>', 'mark.>'] } }"

# name, steps of the first server; what each account may miss when ringbus reloads
CHANGES = (
    ("pool size", (POOL, "pool_size: 5", "pool_size: 1", "pool_size: -1", POOL), {"a": BRIEF, "b": BRIEF}),
    ("compression", (POOL, POOL + ", compression: s2_fast", POOL + ", compression: off"), {"a": BRIEF, "b": BRIEF}),
    ("compression level", (POOL + ", compression: s2_fast", POOL + ", compression: s2_best", POOL + ", compression: s2_auto"),
     {"a": NOTHING, "b": NOTHING}),
    ("permissions", (POOL, POOL + ", " + BEFORE_AND_AFTER, POOL), {"a": NOTHING, "b": NOTHING}),
    ("accounts", (POOL, ALONE, POOL, ALONE), {"a": NOTHING, "b": BRIEF}),
)


class Stream(Publisher):
    """Numbers from each node to the other, in one account, until longest_gap()."""

    def __init__(self, cluster, user):
        super().__init__(self.send, PACE)
        self.senders = [logged_in(node, user) for node in cluster.nodes]
        self.takers = [logged_in(node, user) for node in cluster.nodes]
        self.user = user
        for at, taker in enumerate(self.takers):
            taker.sub("numbers", "a.%d" % (1 - at))
        sync(self.senders + self.takers)

    def send(self, count):
        for at, sender in enumerate(self.senders):
            sender.pub("a.%d" % at, b"%d" % count)
        return time.monotonic()

    def longest_gap(self, step, ordered):
        """Seconds without a message, in either direction; each must come once, and in order to the nodes named by `ordered`."""
        self.finish()
        sync(self.senders + self.takers)
        longest = 0
        for at, taker in enumerate(self.takers):
            got = [int(body) for _, _, body in taker.got.get("numbers", ())]
            wrong = [pair for pair in itertools.pairwise(got) if pair[0] > pair[1] and at in ordered]
            assert len(got) == len(set(got)), "%s: messages of %s to n%d come twice" % (step, self.user, at)
            assert not wrong, "%s: messages of %s to n%d come in another order: %s" % (step, self.user, at, wrong[:5])
            missing = sorted(set(range(self.count)) - set(got))
            longest = max(longest, self.results[missing[-1]] - self.results[missing[0]] + PACE if missing else 0)
        for client in self.senders + self.takers:
            client.close()
        return longest


def connections(step):
    """Between a server with these options and one with a pool of three."""
    size = int(step.split("pool_size: ")[1].split(",")[0])
    return 1 if size < 0 else max(size, 3) + 1


def check_change(binaries, steps, allowed):
    with Cluster(binaries, block=(steps[0], POOL)) as cluster:
        cluster.start().wait_met()
        cluster.wait_quiet(4)
        for at, step in enumerate(steps[1:]):
            streams, made = [Stream(cluster, user) for user in "ab"], cluster.routes_made()
            for stream in streams:
                stream.start()
            streams[-1].wait_more(MARGIN)
            cluster[0].change(block=step)
            if allowed["a"] == BRIEF or ALONE in steps and at == 0:  # there are new routes
                assert timing.until(lambda: cluster.routes_made() > made), "%s: no new route\n%s" % (step, cluster.log())
            if all(node.ringbus for node in cluster.nodes):
                cluster.wait_quiet(5 if ALONE in steps else connections(step))  # the old routes are gone
            else:
                timing.pause(QUIET_SECONDS)  # a nats-server can go on dialling for a pool that has become smaller
            cluster.wait_met()
            streams[-1].wait_more(MARGIN)
            for stream in streams:
                # A nats-server that takes an account's route away asks for its messages on the shared one while it still delivers
                # those that it has read from the closed one.
                returns = not cluster[0].ringbus and stream.user == "b" and ALONE in steps and step == POOL
                gap, most = stream.longest_gap(step, (1,) if returns else (0, 1)), allowed[stream.user]
                assert gap <= (most and timing.bound(most)), \
                    "%s: no messages of account %s for %.0f ms\n%s" % (step, stream.user, gap * 1000, cluster.log())


@mixtures("rr")
@pytest.mark.parametrize("stall", [0, 2])
@pytest.mark.timed
def test_early_reload(binaries, stall):
    """The first server reloads within a second of its start: its dialer pauses after a failed attempt, and the first timers of its
    routes have not fired. The second server stands still for `stall` seconds from then on."""
    with Cluster(binaries, block=POOL) as cluster:
        cluster[0].start()
        cluster[0].wait_log("Error trying to connect to route")
        cluster[1].start()
        cluster.wait_met()
        stream = Stream(cluster, "a")
        stream.start()
        cluster[1].process.send_signal(signal.SIGSTOP)
        cluster[0].change(block="pool_size: 5")
        timing.pause(stall)
        cluster[1].process.send_signal(signal.SIGCONT)
        cluster.wait_quiet(6)
        stream.wait_more(MARGIN)
        gap = stream.longest_gap("early reload", (0, 1))
        assert gap <= BRIEF, "no messages for %.0f ms\n%s" % (gap * 1000, cluster.log())
        # One duplicate is n1's own: it dials again when its old route has ended.
        assert cluster[1].log().count("Duplicate Route - Remote: n0") <= 1, "n1 does not see a renewal\n" + cluster.log()


@mixtures("rr rn nr")
@pytest.mark.bounded
def test_own_route(binaries):
    """An account that one server's reload moves gets a connection of its own, whoever has dialled; the other server's configuration does not name it."""
    for routes in (((0, 1), ()), ((), (0, 1))):
        with Cluster(binaries, block=POOL, routes=routes) as cluster:
            cluster.start().wait_met()
            cluster.wait_quiet(4)
            cluster[0].change(block=ALONE)
            cluster.wait_quiet(5)
            cluster.wait_met()
            if routes[0] or cluster[0].ringbus:  # else a nats-server has nobody to dial for the account
                cluster[1].stop()
                cluster[1].start()  # has forgotten the account's route
                cluster.wait_met(accounts=("b",))


@mixtures("rr rn nr")
def test_permissions(binaries):
    """Permissions that come and go with a reload end and begin what passes, for subscriptions that exist, as if they had been there from the start."""
    route_rules.check_permissions(binaries, "", route_rules.PERMISSIONS)
    if servers.is_ringbus(binaries[0]):  # a nats-server can keep a deny that its reload removed
        route_rules.check_permissions(binaries, route_rules.PERMISSIONS, "")


@mixtures("rr rn")
@each("change", {name: rest for name, *rest in CHANGES})
@pytest.mark.bounded
def test_change(binaries, change):
    check_change(binaries, *change)


@mixtures("nr")
@each("change", {name: rest for name, *rest in CHANGES if name == "accounts"})
@pytest.mark.bounded
def test_change_of_accounts_on_nats_server(binaries, change):
    check_change(binaries, *change)


@pytest.mark.timed
def test_retries(binary):
    """A peer tells of a server that hangs up. It is dialled five times, and the last pause is above the 4 s that hold without backoff."""
    with Cluster([binary], block="pool_size: -1") as cluster, socket.create_server(("127.0.0.1", 0)) as told:
        cluster.start()
        cluster[0].change(block="pool_size: -1, connect_retries: 4, connect_backoff: true")
        with natsclient.Client(("127.0.0.1", cluster.ports[0])) as peer:
            port, times = told.getsockname()[1], []
            other = {"server_id": "TOLD", "cluster": "C", "host": "127.0.0.1", "port": port, "ip": "nats-route://127.0.0.1:%d/" % port}
            peer.send(route_rules.peer_connect() + b'INFO {"server_id":"PEER","name":"PEER","cluster":"C"}\r\nINFO %s\r\n' % json.dumps(other).encode())
            told.settimeout(20)
            for _ in range(5):
                told.accept()[0].close()
                times.append(time.monotonic())
        assert times[-1] - times[-2] > 5, "the attempts come at %s" % times


def test_told_again_during_the_last_attempt(binary):
    """The server has come back while an attempt hangs. No peer will tell of it a third time."""
    with Cluster([binary], block="pool_size: -1") as cluster, socket.create_server(("127.0.0.1", 0)) as told:
        cluster.start()
        with natsclient.Client(("127.0.0.1", cluster.ports[0])) as peer:
            port = told.getsockname()[1]
            other = {"server_id": "TOLD", "cluster": "C", "host": "127.0.0.1", "port": port, "ip": "nats-route://127.0.0.1:%d/" % port}
            gossip = b"INFO %s\r\n" % json.dumps(other).encode()
            peer.send(route_rules.peer_connect() + b'INFO {"server_id":"PEER","name":"PEER","cluster":"C"}\r\n' + gossip)
            told.settimeout(timing.LIMIT)
            with told.accept()[0]:
                peer.send(gossip)
                peer.ping()
            told.accept()[0].close()
