"""What monitoring pages count, with every filter, compared with nats-server's (expected/monitor_totals.json)."""

import json

from harness import compare, natsclient, timing

CONFIG = """
http: "127.0.0.1:-1"
accounts {
  A { users: [{ user: a1, password: a }, { user: a2, password: a }], JETSTREAM }
  B { users: [{ user: b, password: b }], JETSTREAM }
  C { users: [{ user: c, password: c }] }
  SYS { users: [{ user: s, password: s }] }
}
system_account: SYS
"""
PLAIN = CONFIG.replace(", JETSTREAM", "")
STREAMS = CONFIG.replace("JETSTREAM", "jetstream: enabled") + 'jetstream { store_dir: "STORE" }'


class Clients:
    """Two of a1, one each of a2, b and c, and one of each user that was closed; with subscriptions."""

    def __init__(self, s):
        self.s = s
        self.closed = [self.log_in(user) for user in ("a1", "a2", "b")]
        for client in self.closed:
            client.close()
        timing.until(lambda: [s.page(page)["total"] for page in ("/connz", "/connz?state=closed", "/subsz?subs=1&test=all.1")] == [0, 3, 0])
        self.open = [self.log_in(user) for user in ("a1", "a1", "a2", "b", "c")]

    def log_in(self, user):
        client = self.s.client()
        client.connect(user=user, **{"pass": user[0]})
        client.send(b"SUB %s.x 1\r\nSUB all.* 2\r\nSUB q.> g 3\r\n" % user.encode())
        client.ping()
        return client

    def __enter__(self):
        return self

    def __exit__(self, *about):
        for client in self.open:
            client.close()


def numbers(page, *names):
    return {name: page.get(name) for name in names}


@compare.scenario(PLAIN)
def test_connz(s):
    result = {}
    with Clients(s) as clients:
        first = min(conn["cid"] for conn in s.page("/connz")["connections"])
        for query in ("", "limit=2", "offset=3", "offset=9", "limit=2&offset=4", "acc=A", "acc=C", "acc=nobody",
                      "user=a1", "user=nobody", "user=a1&acc=A", "user=a1&acc=B", "user=a1&limit=1", "state=closed",
                      "state=any", "state=all", "state=closed&acc=A", "state=any&acc=A", "state=any&acc=A&limit=2",
                      "state=closed&user=a1", "state=any&user=a1", "cid=%d" % first, "cid=%d" % (first - 1),
                      "cid=%d&state=closed" % (first - 1), "cid=%d&state=any" % (first - 1), "cid=%d&acc=B" % first,
                      "cid=%d&user=b" % first, "cid=%d&user=a1" % first, "cid=999999", "cid=999999&state=any",
                      "mqtt_client=x", "mqtt_client=x&state=any", "acc=A&filter_subject=a1.x",
                      "acc=A&filter_subject=a1.*", "acc=A&filter_subject=nothing", "acc=A&filter_subject=all.9&limit=1",
                      "filter_subject=%3E", "acc=A&filter_subject=%3E", "acc=A&filter_subject=a1.x&state=any",
                      "acc=A&filter_subject=nothing&state=closed", "acc=A&subs=1&limit=1"):
            page = s.page("/connz?" + query)
            name = query.replace("cid=%d" % first, "cid=FIRST").replace("cid=%d" % (first - 1), "cid=CLOSED")
            result[name] = numbers(page, "num_connections", "total", "offset", "limit")
            result[name]["listed"] = None if page["connections"] is None else len(page["connections"])
        assert clients.open[0].error is None
    return result


@compare.scenario(PLAIN)
def test_subsz(s):
    """nats-server lists subscriptions of its own, too: those of an account begin with $ and come first."""
    result = {}
    with Clients(s):
        for query in ("test=a1.x", "test=all.5", "test=q.a.b", "test=q.a.b&limit=1", "test=q.a.b&offset=3",
                      "test=q.a.b&limit=2&offset=4", "test=q.a.b&offset=70", "test=q.a.b&acc=A", "test=q.a.b&acc=nobody"):
            page = s.page("/subsz?subs=1&" + query)
            result[query] = numbers(page, "total", "offset", "limit")
            listed = page.get("subscriptions_list") or []
            result[query]["listed"] = [sub["account"] + " " + sub["subject"] for sub in listed]
        for query in ("acc=A", "acc=C", "acc=nobody", "test=q.a.b"):
            result[query] = numbers(s.page("/subsz?" + query), "total") # of a list that was not asked for
        for name in "ABC":
            result["num_subscriptions " + name] = s.page("/subsz?acc=" + name)["num_subscriptions"]
        result["as in varz"] = s.page("/subsz")["num_subscriptions"] == s.page("/varz")["subscriptions"]
    return result


@compare.scenario(PLAIN)
def test_accounts(s):
    result = {}
    with Clients(s) as clients:
        for client in clients.open:
            client.send(b"PUB all.1 2\r\nhi\r\n")
            client.ping()
        natsclient.settle(clients.open)
        for query in ("", "unused=1"):
            stats = s.page("/accstatz?" + query)["account_statz"]
            result["accstatz " + query] = {
                stat["acc"]: numbers(stat, "conns", "total_conns", "leafnodes", "num_subscriptions", "sent", "received")
                for stat in stats if stat["acc"] in ("A", "B", "C")}
        for name in ("A", "B", "C"):
            detail = s.page("/accountz?acc=" + name)["account_detail"]
            result["accountz " + name] = numbers(detail, "client_cnt", "leafnode_cnt", "jetstream_enabled")
    return result


@compare.scenario(STREAMS)
def test_jsz(s):
    result = {}
    with Clients(s) as clients:
        for client, streams in ((clients.open[0], ("S1", "S2")), (clients.open[3], ("S3",))):
            for name in streams:
                config = json.dumps({"name": name, "subjects": [name + ".>"], "storage": "memory"}).encode()
                client.send(b"SUB r.%s %s\r\nPUB $JS.API.STREAM.CREATE.%s r.%s %d\r\n%s\r\n" % (
                    name.encode(), name.encode(), name.encode(), name.encode(), len(config), config))
                client.receive_until(lambda stream: b"stream_create_response" in stream)
                client.take()
                consumer = json.dumps({"stream_name": name, "config": {"durable_name": "D", "ack_policy": "explicit"}}).encode()
                client.send(b"PUB $JS.API.CONSUMER.CREATE.%s.D r.%s %d\r\n%s\r\n" % (
                    name.encode(), name.encode(), len(consumer), consumer))
                client.receive_until(lambda stream: b"consumer_create_response" in stream)
                client.take()
                for _ in range(3):
                    client.send(b"PUB %s.a r.%s 2\r\nhi\r\n" % (name.encode(), name.encode()))
                    client.receive_until(lambda stream: b'"seq"' in stream)
                    client.take()
        for query in ("", "acc=A", "acc=B", "acc=C", "accounts=1", "accounts=1&limit=1", "accounts=1&offset=1",
                      "accounts=1&limit=1&offset=1", "accounts=1&offset=9", "acc=A&streams=1", "acc=A&streams=1&consumers=1",
                      "streams=1", "accounts=1&streams=1&limit=1", "acc=A&streams=1&limit=1", "acc=A&streams=1&offset=1"):
            page = s.page("/jsz?" + query)
            result[query] = numbers(page, "streams", "consumers", "messages", "bytes", "accounts", "total")
            result[query]["details"] = {
                detail["name"]: [len(detail.get("stream_detail") or []),
                                 sum(len(stream.get("consumer_detail") or []) for stream in detail.get("stream_detail") or [])]
                for detail in page.get("account_details") or []}
            if "limit" in query or "offset" in query:
                result[query]["details"] = len(result[query]["details"]) # which is a matter of their order
    return result
