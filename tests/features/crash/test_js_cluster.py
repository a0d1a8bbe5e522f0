"""JetStream on three servers that fail in every way, under load; after each round all is whole, and every replica has what was promised.

Clients (cluster_load.py) publish numbered messages, put keys, and acknowledge deliveries and jobs all the time. Meanwhile one server at a
time is killed, ended, suspended, cut off in one direction or both, has a full disk or loses what it stored; in some rounds all are killed or
ended at once. Then everything heals, and each replica in turn leads and is read: what was acknowledged is there, once, at its sequence;
confirmed acks are remembered; the consumer skipped nothing. --seed chooses the faults (the schedule of
the machine is no part of it). Stores and logs of a failure are kept. --seconds: as many rounds as there is time for.

Needs the right to make network namespaces, else it is skipped; full disks need that to mount, else they are left out.
"""

import time

import pytest

from harness import cluster_net
from harness import server as servers
from harness.checks import Skipped
from harness.js_cluster import Rig, check, make_parts, work

pytestmark = [pytest.mark.part("faults"), pytest.mark.timed, pytest.mark.fixed_leaders]


def play(cluster, parts, faults):
    count = cluster.chance.choice((1, 1, 2, 3))
    chosen = [cluster.chance.choice(faults) for _ in range(count)]
    try:
        work(cluster, parts, chosen)
        check(cluster, parts)
    except (AssertionError, servers.ServerError) as problem:
        return str(problem)
    return None


def test_random_faults(options, evidence):
    def play_rounds():
        cluster, done = Rig(options, evidence, options.seed), 0
        faults = list(cluster.faults())
        try:
            cluster.start()
            parts = make_parts(cluster)
            while time.monotonic() - cluster.began < options.seconds if options.seconds else done < options.rounds:
                problem, done = play(cluster, parts, faults), done + 1
                cluster.say("round %d: %s", done, ", ".join("%s %d (%.1f s)" % (type(part).__name__, part.done_count, part.longest) for part in parts))
                assert problem is None, "round %d, seed %d: %s" % (done, options.seed, problem)
                parts = [part.again() for part in parts]
            cluster.stop_all()
        finally:
            cluster.end()
        if "full" not in faults:
            raise Skipped("all passed but full disks, which need the right to mount")

    cluster_net.in_own_network(play_rounds)
