"""Runs scenarios of one server with their messages in a bucket (--offload).

Each stream that may have it gets the local limit 0, and a request waits until the messages before it are on no disk. What clients
see must be what a server without a bucket shows.
"""

import json
import re

from harness import compare, timing
from harness import server as servers
from support import s3

KEY = "ringbus.local_bytes"
LEFT_OUT = (
    "test_consumer_life", "test_stream_life",  # they compare the account's counts of requests, of which the waits are some
    "test_a_higher_limit_does_not_count",  # it writes its own configuration
    "test_overflow",  # it needs a delivery without the bucket's delay
)
_bucket = []


def begin():
    _bucket.append(s3.Mock())
    compare.SERVERS["start"] = start


def is_on():
    return bool(_bucket)


def start(binary, config, **options):
    config = config.replace("jetstream { store_dir:", "jetstream { %s, store_dir:" % _bucket[0].block(upload_interval="10ms"), 1)
    return servers.Server(binary, config=re.sub(r"jetstream: (enabled|true)", "jetstream { max_remote: 1G }", config), **options)


def asked(subject, body):
    """A request that makes or changes a stream, with the limit. An update that the limit does not fit removes it."""
    if not (_bucket and isinstance(body, dict) and re.match(r"STREAM\.(CREATE|UPDATE)\.", subject) and isinstance(body.get("metadata") or {}, dict)):
        return body
    fits = body.get("storage", "file") == "file" and body.get("retention", "limits") == "limits"
    return {**body, "metadata": {**(body.get("metadata") or {}), KEY: "0" if fits else ""}} if fits or subject.startswith("STREAM.UPDATE") else body


def masked(value):
    """A document without the limit and the figures."""
    if _bucket and isinstance(value, dict):
        return {key: masked(one) for key, one in value.items() if key not in (KEY, "object_storage") and one != {KEY: "0"}}
    return [masked(one) for one in value] if _bucket and isinstance(value, list) else value


def before_publish(js, subject):
    """Call with the subject of each message that a scenario sends."""
    if not _bucket or subject == "$JS.API.STREAM.LIST":
        return
    waits = js.has_published and subject.startswith("$JS.API.")
    js.has_published = not subject.startswith("$JS.") or (js.has_published and not waits)

    def are_remote():
        answer = js.request("$JS.API.STREAM.LIST")
        streams = json.loads(answer.body).get("streams") or [] if answer and answer.body else []
        return not any(one.get("object_storage", {}).get("local_bytes") for one in streams)
    assert not waits or timing.until(are_remote), "messages stay on the disk"
