"""A mirror whose origin answers what no ringbus would. A client plays that origin's API."""

import json

import pytest

from harness import timing
from harness.marks import each
from harness.operators import OperatorSite

ACCOUNTS = "accounts { A { jetstream: enabled, users: [{ user: a, password: a }] } }\n"


@pytest.fixture
def client(binary):
    """It gets the requests of the mirror M, at the sid "api"."""
    with OperatorSite() as site:
        client = site.client(site.node(binary, "one", site.jetstream("store"), "no_auth_user: a\n" + ACCOUNTS))
        client.sub("api", "far.API.CONSUMER.CREATE.>")
        made = client.ask("$JS.API.STREAM.CREATE.M", {"name": "M", "mirror": {"name": "O", "external": {"api": "far.API"}}})
        assert "error" not in made
        yield client


def answer_until(client, document, words):
    """Answers each request of the mirror until its info has these words. Returns the configurations that it has asked for."""
    configs = []

    def reported():
        for _, reply, body in client.got.pop("api", ()):
            configs.append(json.loads(body)["config"])
            client.pub(reply, json.dumps(document).encode())
        return words in json.dumps(client.ask("$JS.API.STREAM.INFO.M")["mirror"])

    assert timing.until(reported), "the info lacks %r" % words
    return configs


def test_answer_without_a_consumer(client):
    answer_until(client, {}, "describes no consumer")


@each("code", {"invalid JSON": 10025, "API level": 10185})
def test_older_origin_gets_a_plain_request(client, code):
    configs = answer_until(client, {"error": {"code": 400, "err_code": code, "description": "unknown field"}}, "unknown field")
    assert set(configs[-1]) < set(configs[0]), configs
