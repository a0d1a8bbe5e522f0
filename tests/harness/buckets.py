"""Streams with old messages in a bucket: what the tests of features/objects share."""

import json
import subprocess
import time
from datetime import datetime

from harness import timing
from harness.checks import until
from harness.js_servers import error_of
from harness.server import Server

LOCAL = "ringbus.local_bytes"
BATCH = 200
ADMIN = "accounts { $SYS { users: [{user: sys, password: sys}] } }"


def block(bucket, **options):
    return bucket.block(**{"prefix": "prod", "upload_interval": "100ms", "keep_deleted": "0s", **options})


def server_of(binary, store, bucket, settings="max_file_store: 4G", more="", **options):
    """`options`: of the object_storage block."""
    return Server(binary, name="n", config='%s\njetstream { store_dir: "%s", %s\n%s }' % (more, store, settings, block(bucket, **options)))


def body_of(seq, size=1000):
    return ("<%d>" % seq).ljust(size, "x")


def fill(js, seqs, size=1000, subject=lambda seq: "s.%d" % (seq % 7)):
    """Publishes to the stream S, which must give each message its number."""
    seqs = list(seqs)
    for at in range(0, len(seqs), BATCH):
        inbox, part = js.inbox(), seqs[at:at + BATCH]
        for seq in part:
            js.publish(subject(seq), body_of(seq, size), reply=inbox)
        acks = [json.loads(one.body) for one in js.collect(inbox, len(part), timing.LIMIT)]
        assert [ack.get("seq") for ack in acks] == part, [ack for ack in acks if "error" in ack][:1]


def info(js, stream="S"):
    answer = js.raw("STREAM.INFO." + stream)
    assert not error_of(answer), answer
    return answer


def usage(js, stream="S"):
    return info(js, stream)["object_storage"]


def update(js, stream="S", **changes):
    return js.raw("STREAM.UPDATE." + stream, {**info(js, stream)["config"], **changes})


def wait_offloaded(js, local_bytes=0, stream="S"):
    """Until all is uploaded, and at most so much is on the disk."""
    def done():
        now = usage(js, stream)
        assert now["lag_messages"] == 0 and now["local_bytes"] <= local_bytes, now
        return now
    return until("the upload", done)


def replay(js, count, stream="S", **config):
    """The sequences and bodies that a new consumer delivers."""
    js.consumer(stream, "replay", ack_policy="none", **config)
    found = []
    while len(found) < count:
        want = min(BATCH, count - len(found))
        part = js.fetch(stream, "replay", {"batch": want}, want, timing.LIMIT)
        assert len(part) == want, "%d of %d messages" % (len(found) + len(part), count)
        found += [(int(one.reply.split(".")[5]), one.body.decode()) for one in part]
    assert js.about(stream, "replay")["num_pending"] == 0
    assert js.raw("CONSUMER.DELETE.%s.replay" % stream)["success"]
    return found


def expect_messages(js, seqs, size=1000):
    found = replay(js, len(seqs))
    assert [seq for seq, _ in found] == list(seqs)
    assert not [seq for seq, body in found if body != body_of(seq, size)]


def names(mock, kind="", prefix="prod"):
    """`kind`: "objects" or "manifests". Marks are left out."""
    return sorted(name for name in list(mock.objects)
                  if name.startswith("%s/%s" % (prefix, kind)) and "/owners/" not in name and not name.endswith(".deleted"))


def holding(mock, text):
    return [name for name, body in dict(mock.objects).items() if text.encode() in body]


def stored_bytes(mock, prefix="prod"):
    return sum(len(body) for name, body in dict(mock.objects).items() if name.startswith(prefix + "/objects/"))


def wait_manifest(mock, js, prefix="prod"):
    """Until the bucket has just one manifest, of a time after this call."""
    now = "%016x" % time.time_ns()
    assert js.raw("STREAM.PURGE.S", {"filter": "s.none"})["purged"] == 0  # makes a manifest due, and leaves no trace in it
    return until("a manifest", lambda: len(found := names(mock, "manifests", prefix)) == 1 and found[0].split("/")[-1] > now and found[0])


def metric(server, name):
    """The sum of its samples."""
    return sum(float(line.split()[-1]) for line in server.page_text("/metrics").splitlines() if line.split("{")[0].split(" ")[0] == name)


def findings(server):
    return {line.split('kind="')[1].split('"')[0] for line in server.page_text("/metrics").splitlines() if line.startswith("ringbus_finding{")}


def saved(js, *streams):
    """Until the bucket has all that the streams had at this call."""
    for stream in streams or ["S"]:
        now = time.time_ns()
        for _ in range(2):  # the first manifest may have begun earlier
            update(js, stream, description=str(now))

            def has_newer(stream=stream, now=now):
                stamp = usage(js, stream).get("manifest")
                return stamp and datetime.fromisoformat(stamp).timestamp() * 1e9 > now
            until("a manifest of " + stream, has_newer)
            now = time.time_ns()


def recover(admin, **wish):
    """The answer when the recovery is done."""
    def done():
        answer = admin.raw("META.RECOVER", wish, seconds=timing.LIMIT)
        return answer if answer.get("done", "error" in answer) else None
    return until("the recovery", done)


def command(binary, folder, bucket, *arguments, code=0, **options):
    """What `ringbus --bucket` prints."""
    (folder / "tool.conf").write_text("jetstream { %s }" % block(bucket, **options))
    done = subprocess.run([binary, "-c", folder / "tool.conf", "--bucket", *arguments], capture_output=True, text=True, check=False, timeout=timing.LIMIT)
    assert done.returncode == code and "Sanitizer" not in done.stderr, done.stdout + done.stderr
    return done.stdout + done.stderr
