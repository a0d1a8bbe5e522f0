"""Real S3 servers: the commands of docs/object-storage.md, and more messages than the disk can hold."""

import json
import re

import pytest

from harness import buckets, timing
from harness import server as servers
from harness.buckets import LOCAL, body_of, expect_messages, fill, server_of, wait_offloaded
from harness.checks import until
from harness.jetstream import Js, restart
from harness.js_disk import MB, Disk
from harness.reader import Reader
from support import s3


def real_server(package, folder):
    if not s3.program(package):
        pytest.skip("needs micromamba, which installs " + package)
    return s3.SERVERS[package](folder / "s3")


@pytest.mark.parametrize("package", ["minio-server", pytest.param("seaweedfs", marks=pytest.mark.part("seaweedfs"))])
def test_the_life_of_a_stream(binary, folder, package):
    with real_server(package, folder) as bucket, server_of(binary, folder / "store", bucket, key="secret") as server:
        with Js(server) as js:
            js.stream("S", metadata={LOCAL: "0"})
            fill(js, range(1, 1001), 16000)
            wait_offloaded(js)
        restart(server)
        with Js(server) as js:
            expect_messages(js, range(1, 1001), 16000)
            assert bucket.names("prod/objects/")
            assert js.raw("STREAM.DELETE.S")["success"]
            # The kill or the deletion may have ended an upload. The server then keeps its mark until no late write can arrive.
            until("a bucket without the stream", lambda: not bucket.names("prod/objects/") + bucket.names("prod/manifests/"))


@pytest.mark.part("crash")
def test_a_small_volume_serves_eight_times_its_size(binary, folder):
    count, size, part = 2048 * MB // 16384, 16384, 200
    with (real_server("minio-server", folder) as bucket, Disk(folder, 256 * MB) as disk,
          server_of(binary, disk.path, bucket, settings="strict: true", upload_interval="30s") as server):
        with Js(server) as js:
            js.stream("S", metadata={LOCAL: "32MB"})
            fill(js, range(1, count + 1), size)
        restart(server)
        with Js(server) as js:
            js.consumer("S", "C", ack_policy="none")
            for first in range(1, count + 1, part):
                seqs = range(first, min(first + part, count + 1))
                found = js.fetch("S", "C", {"batch": len(seqs)}, len(seqs), timing.LIMIT)
                assert [one.body.decode() for one in found] == [body_of(seq, size) for seq in seqs], first
            assert buckets.usage(js)["remote_bytes"] > 1900 * MB


def follow_the_manual(reader, bucket, start):
    """Until the bucket has all of the page's stream. Returns how to get the stream's info."""
    reader.env |= {"AWS_ACCESS_KEY_ID": bucket.access_key, "AWS_SECRET_ACCESS_KEY": bucket.secret_key}
    config, = reader.blocks("conf")
    (reader.folder / "server.conf").write_text(config.replace("https://s3.example.com", bucket.url).replace("backup:", 'upload_interval: "1s", backup:'))
    start()
    reader.run(reader.blocks("sh")[1], "Item: EVENTS#1 ")

    def info():
        return json.loads(reader.attempt("nats -s 127.0.0.1:4222 request '$JS.API.STREAM.INFO.EVENTS' '' --raw")[1])
    until("a manifest of all", lambda: (now := info())["object_storage"].get("manifest", "") > now["state"]["last_ts"])
    assert info()["object_storage"]["local_bytes"] <= 256 << 10
    return info


def lose_all(reader):
    reader.run("kill -9 $(cat pids); while kill -0 $(cat pids); do sleep 0.1; done; rm -r pids store*")


@pytest.mark.part("clients")
def test_the_manual_for_a_lost_cluster(binary, folder):
    nats = "nats -s 127.0.0.1:4222 "
    with real_server("minio-server", folder) as bucket, Reader(binary, "object-storage.md", "nats", "jq") as reader:
        def start():
            founded = reader.log().count("new metadata leader")
            reader.start("""for N in 1 2 3; do
                sed s/'"store"'/store$N/ server.conf > n$N.conf
                ringbus -c n$N.conf -n n$N -p $([ $N = 1 ] && echo 4222 || echo 423$N) --cluster_name C --cluster nats://127.0.0.1:622$N \\
                    --routes nats://127.0.0.1:6221,nats://127.0.0.1:6222,nats://127.0.0.1:6223 & echo $! >> pids
                done
            """)
            reader.wait_log("new metadata leader", founded + 3)
        info = follow_the_manual(reader, bucket, start)
        _, _, listing, recovery, _, _ = reader.blocks("sh")
        reader.run(nats + "kv add settings --replicas 3\n" + nats + "kv put settings colour green")
        until("both streams", lambda: re.search(r" 1 +C +\$G +KV_settings\n", reader.attempt(listing)[1]))
        lose_all(reader)

        start()
        reader.run(listing, "EVENTS")
        assert '"recovered":2' in until("the recovery", lambda: '"done":true' in (said := reader.attempt(recovery)[1]) and said)
        assert info()["state"]["messages"] == 2000
        reader.run(nats + "stream get EVENTS 1", "Item: EVENTS#1 ")
        reader.run(nats + "kv get settings colour --raw", "green")
        until("a majority", lambda: reader.attempt(nats + "kv put settings colour blue")[0])


@pytest.mark.part("clients")
def test_the_manual_for_an_export(binary, folder):
    with real_server("minio-server", folder) as bucket, Reader(binary, "object-storage.md", "nats", "jq") as reader:
        def start():
            ready = reader.log().count(servers.READY)
            reader.start(reader.blocks("sh")[0] + "echo $! > pids\n")
            reader.wait_log('Object storage: bucket "ringbus" is ready')
            reader.wait_log(servers.READY, ready + 1)
        info = follow_the_manual(reader, bucket, start)
        *_, export, restore = reader.blocks("sh")
        lose_all(reader)

        reader.run(export, "2000 messages")
        start()
        reader.run(restore)
        assert info()["state"]["messages"] == 2000
