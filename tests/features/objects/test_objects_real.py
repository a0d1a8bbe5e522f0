"""Real S3 servers: the commands of docs/object-storage.md, and more messages than the disk can hold."""

import json
import shutil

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
            until("an empty bucket", lambda: not bucket.names())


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


@pytest.mark.part("clients")
def test_the_manual(binary, folder):
    with real_server("minio-server", folder) as bucket, Reader(binary, "object-storage.md", "nats", "jq") as reader:
        start, use, export, restore = reader.blocks("sh")
        config, = reader.blocks("conf")
        (reader.folder / "server.conf").write_text(config.replace("https://s3.example.com", bucket.url))
        reader.env |= {"AWS_ACCESS_KEY_ID": bucket.access_key, "AWS_SECRET_ACCESS_KEY": bucket.secret_key}
        reader.start(start + "echo $! > pid\n")
        reader.wait_log('Object storage: bucket "ringbus" is ready')
        reader.wait_log(servers.READY)
        reader.run(use, "Item: EVENTS#1 ")

        def info():
            return json.loads(reader.attempt("nats -s 127.0.0.1:4222 request '$JS.API.STREAM.INFO.EVENTS' '' --raw")[1])
        until("a manifest of all", lambda: (now := info())["object_storage"].get("manifest", "") > now["state"]["last_ts"])
        assert info()["object_storage"]["local_bytes"] <= 256 << 10
        reader.run("kill -9 $(cat pid)")
        shutil.rmtree(reader.folder / "store")

        reader.run(export, "2000 messages")
        reader.start(start)
        reader.wait_log(servers.READY, 2)
        reader.run(restore)
        assert info()["state"]["messages"] == 2000
