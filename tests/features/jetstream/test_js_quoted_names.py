"""A name with a quote stays text in the documents that the server makes."""

import json

from harness.operators import OperatorSite

STREAM, CONSUMER = 'a"b', 'c"d'


def test_advisories(binary):
    with OperatorSite() as site:
        client = site.client(site.node(binary, "one", site.jetstream("store"), ""))
        client.sub("advisories", "$JS.EVENT.ADVISORY.*.CREATED.>")
        for subject, body in (("STREAM.CREATE." + STREAM, {"name": STREAM, "subjects": ["a"]}),
                              ("CONSUMER.CREATE.%s.%s" % (STREAM, CONSUMER), {"stream_name": STREAM, "config": {"durable_name": CONSUMER}})):
            answer = client.ask("$JS.API." + subject, body)
            assert "error" not in answer
        assert client.wait(lambda _: len(client.bodies("advisories")) == 2), client.got
        found = {(document["stream"], document.get("consumer")) for document in map(json.loads, client.bodies("advisories"))}
        assert found == {(STREAM, None), (STREAM, CONSUMER)}
