"""What the tests of features/operator_mode/test_resolvers.py share with others."""

import pathlib

from harness import server as servers
from harness import timing
from harness.leaves import cluster

EXPIRED = ["-ERR 'Account Authentication Expired'"]


def files(site, name="one"):
    """The JWTs in a server's directory, by account."""
    found = {path.stem: servers.text_of(path) for path in pathlib.Path(site.directory(name)).glob("*.jwt")}
    return {account: token for account, token in found.items() if token is not None}


def tokens_of(site, *accounts):
    return {account.public: account.jwt for account in (site.operator.system, *accounts)}


def outcome(answer):
    return answer["data"]["message"] if "data" in answer else answer["error"]["description"]


# Clusters

def member(site, binary, at, **resolver):
    return site.serve(binary, name="n%d" % at, text=cluster("C", site.ports, at), **resolver)


def wait_files(site, at, *accounts):
    assert timing.until(lambda: files(site, "n%d" % at) == tokens_of(site, *accounts)), "n%d has other files" % at
