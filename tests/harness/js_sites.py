"""One JetStream over several sites, as its clients and operators see it."""

import json

from harness import timing
from harness.natsclient import past_headers
from harness.superclusters import request, settle


class Api:
    """Asks JetStream, and remembers all answers."""

    def __init__(self, site, node, domain="", user="a"):
        self.client, self.answers = site.client(node, user), []
        self.prefix = "$JS.%sAPI." % (domain and domain + ".")

    def ask(self, subject, body=None):
        """Returns the first answer; status 503 as an error."""
        answers = request(self.client, subject if subject[0].islower() or subject[0] == "$" else self.prefix + subject,
                          b"" if body is None else json.dumps(body).encode())
        self.answers.append((subject, answers))
        text = answers[0][2]
        return {"error": {"code": 503, "description": "no responders"}} if text.startswith("NATS/1.0 503") else json.loads(past_headers(text))

    def until(self, subject, body=None, good=lambda answer: True):
        """Asks until the answer is no error, and `good`."""
        last = {}

        def answered():
            last["answer"] = self.ask(subject, body)
            return "error" not in last["answer"] and good(last["answer"])
        assert timing.until(answered), "%s: %r" % (subject, last)
        return last["answer"]

    def create(self, name, **config):
        return self.until("STREAM.CREATE." + name, {"name": name, **config})

    def holds(self, name, count):
        return self.until("STREAM.INFO." + name, good=lambda info: info["state"]["messages"] == count)


def expect_once(apis):
    settle([api.client for api in apis])
    doubled = [(subject, answers) for api in apis for subject, answers in api.answers if len(answers) > 1]
    assert not doubled, "answered twice: %r" % doubled


def servers_of(info):
    cluster = info["cluster"]
    return sorted([cluster.get("leader", "")] + [replica["name"] for replica in cluster.get("replicas", ())])


def wait_meta(nodes, size=None):
    """All have one leader, for which all are current."""
    def formed():
        metas = {node.name: node.page("/jsz").get("meta_cluster", {}) for node in nodes}
        leaders = {meta.get("leader") for meta in metas.values()}
        return len(leaders) == 1 and leaders <= metas.keys() and all(
            meta["cluster_size"] == (size or len(nodes)) and not node.ailment() for node, meta in zip(nodes, metas.values(), strict=True))
    assert timing.until(formed), "no meta group"
