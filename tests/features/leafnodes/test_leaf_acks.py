"""An ack's subject has no domain, so it reaches each site with a stream and consumer of those names. It counts only for its own message."""

from harness.js_sites import Api
from harness.leaves import block, remote
from harness.marks import each
from harness.sites import Site
from harness.superclusters import request, settle

ACCOUNTS = "accounts { A { jetstream: enabled, users: [{ user: a, password: a }] } }\n"
POLICIES = {"explicit": "explicit", "all": "all"}


def start(site, binary, name, text):
    return Api(site, site.node(binary, name, 'jetstream { store_dir: "%s", domain: %s }\n' % (site.store(name), name) + text, ACCOUNTS))


def two_sites(site, binary):
    sites = start(site, binary, "north", block(site.ports[0])), start(site, binary, "south", block(remotes=[remote(site.ports[0])]))
    settle([api.client for api in sites])
    return sites


def add_workers(api, policy):
    api.until("CONSUMER.CREATE.JOBS.w", {"stream_name": "JOBS", "config": {"durable_name": "w", "ack_policy": policy, "ack_wait": 3600 * 10**9}})


def take(api, prefix="$JS.API."):
    """Returns the ack subject of the next job."""
    return request(api.client, prefix + "CONSUMER.MSG.NEXT.JOBS.w", b"1")[0][1]


def pending(sites):
    settle([api.client for api in sites])
    return [api.until("CONSUMER.INFO.JOBS.w")["num_ack_pending"] for api in sites]


@each("policy", POLICIES)
@each("mirrors", {"streams": False, "mirror": True})
def test_ack_stays_with_its_site(binary, policy, mirrors):
    with Site() as site:
        sites = north, south = two_sites(site, binary)
        north.create("JOBS", subjects=["north"])
        south.create("JOBS", **({"mirror": {"name": "JOBS", "external": {"api": "$JS.north.API"}}} if mirrors else {"subjects": ["south"]}))
        for subject in ("north", "north") if mirrors else ("north", "north", "south", "south"):
            north.until(subject)
        for api in sites:
            api.holds("JOBS", 2)
            add_workers(api, policy)
        here, there = take(north), take(south)
        request(north.client, here, b"-NAK")
        take(north)
        request(north.client, here, b"+ACK")  # of the first delivery
        assert pending(sites) == [0, 1]
        second = take(north)
        request(south.client, there, b"+ACK")
        assert pending(sites) == [1, 0]
        if not mirrors:  # there both acks have the same subject
            request(north.client, take(north, "$JS.south.API."), b"+ACK")
            assert pending(sites) == [1, 0], "a worker's ack for the other site has ended this site's job, or not its own"
        request(north.client, second, b"+ACK")
        assert pending(sites) == [0, 0]


def test_ack_may_come_from_another_site(binary):
    """A worker may pass its job on, while no other site has the stream's name."""
    with Site() as site:
        north, south = two_sites(site, binary)
        north.create("JOBS", subjects=["north"])
        add_workers(north, "explicit")
        north.until("north")
        ack = take(north)
        settle([north.client, south.client])
        request(south.client, ack, b"+ACK")
        assert north.until("CONSUMER.INFO.JOBS.w")["num_ack_pending"] == 0


@each("policy", POLICIES)
def test_ack_of_a_deleted_stream(binary, policy):
    with Site() as site:
        api, acks = start(site, binary, "north", ""), []
        for _ in range(2):
            api.ask("STREAM.DELETE.JOBS")
            api.create("JOBS", subjects=["north"])
            add_workers(api, policy)
            api.until("north")
            acks.append(take(api))
        api.client.pub(acks[0], "+ACK")
        api.until("north")  # durable after the ack would be
        assert api.until("CONSUMER.INFO.JOBS.w")["num_ack_pending"] == 1
