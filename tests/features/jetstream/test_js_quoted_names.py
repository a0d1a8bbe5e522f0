"""A name with a quote stays text in the documents that the server makes."""

import json

from harness.checks import expect
from harness.operators import Site

STREAM, CONSUMER = 'a"b', 'c"d'


def test_advisories(binary):
    with Site() as site:
        client = site.client(site.node(binary, "one", site.jetstream("store"), ""))
        client.sub("advisories", "$JS.EVENT.ADVISORY.*.CREATED.>")
        for subject, body in (("STREAM.CREATE." + STREAM, {"name": STREAM, "subjects": ["a"]}),
                              ("CONSUMER.CREATE.%s.%s" % (STREAM, CONSUMER), {"stream_name": STREAM, "config": {"durable_name": CONSUMER}})):
            answer = client.ask("$JS.API." + subject, body)
            expect("error" not in answer, answer)
        expect(client.wait(lambda _: len(client.bodies("advisories")) == 2), client.got)
        found = {(document["stream"], document.get("consumer")) for document in map(json.loads, client.bodies("advisories"))}
        expect(found == {(STREAM, None), (STREAM, CONSUMER)}, found)
