"""The gate's run of real processes: the client nats-py, one server and three, and SIGKILL while messages are in flight.

After each kill every acknowledged message is there once, every key has its value, and every confirmed ack is remembered. Nothing depends on
speed: an election may come at any time, so a request without an answer is sent again, a message with its id. Needs a python with nats-py.
"""

import asyncio
import signal
import tempfile
import time

import nats
import nats.js.errors

from harness import server as servers
from harness import timing
from harness.configs import cluster_block
from harness.ports import free_ports

COUNT = 20  # messages of each step
NO_PEERS = 10005  # a server has not joined yet, or was silent for a while
NO_ANSWER = (asyncio.TimeoutError, nats.errors.NoRespondersError, nats.js.errors.NoStreamResponseError, nats.js.errors.ServiceUnavailableError)


async def answered(what, request):
    """The first result of `request` that is not None. Each try may take twice as long as the one before that timed out."""
    end, seconds, last = time.monotonic() + timing.LIMIT, 1, None
    while time.monotonic() < end:
        try:
            result = await asyncio.wait_for(request(), seconds)
            if result is not None:
                return result
        except NO_ANSWER as error:
            last = error
            seconds = min(2 * seconds, timing.LIMIT / 4) if isinstance(error, asyncio.TimeoutError) else seconds
        except nats.errors.Error as error:
            if getattr(error, "err_code", None) != NO_PEERS:
                raise AssertionError("%s: %s" % (what, error)) from error
            last = error
        await asyncio.sleep(timing.POLL)
    raise AssertionError("%s: no answer; last: %r" % (what, last))


class Application:
    """A stream, a consumer and a bucket, and what the servers have confirmed of them."""

    def __init__(self, connection, replicas):
        self.js, self.replicas = connection.jetstream(timeout=timing.LIMIT), replicas
        self.sent, self.messages, self.keys, self.acked = 0, {}, {}, set()
        self.bucket = self.pull = None

    async def begin(self):
        await answered("the stream", lambda: self.js.add_stream(name="S", subjects=["s"], num_replicas=self.replicas, duplicate_window=3600))
        await answered("the consumer", lambda: self.js.add_consumer("S", durable_name="C", ack_wait=1))
        self.bucket = await answered("the bucket", lambda: self.js.create_key_value(bucket="B", replicas=self.replicas))
        self.pull = await self.js.pull_subscribe_bind("C", "S")

    async def publish(self, number):
        body = b"message %d" % number
        ack = await answered("a publish", lambda: self.js.publish("s", body, headers={"Nats-Msg-Id": str(number)}))
        assert self.messages.setdefault(ack.seq, body) == body, "two messages were acknowledged as %d" % ack.seq

    def publishes(self):
        self.sent += COUNT
        return [asyncio.create_task(self.publish(number)) for number in range(self.sent - COUNT, self.sent)]

    async def work(self):
        await asyncio.gather(*self.publishes())
        key, value = "key%d" % self.sent, b"value %d" % self.sent
        self.keys[key] = (await answered("a put", lambda: self.bucket.put(key, value)), value)
        end = time.monotonic() + timing.LIMIT
        while len(self.acked) < len(self.messages):
            assert time.monotonic() < end, "never delivered: %s" % sorted(set(self.messages) - self.acked)
            # A message that was lost on its way comes again after the ack wait.
            for message in await answered("a fetch", lambda: self.pull.fetch(COUNT, timeout=1)):
                seq = message.metadata.sequence.stream
                assert message.data == self.messages.get(seq), "message %d is delivered as %r" % (seq, message.data)
                await answered("an ack", lambda: message.ack_sync(timing.LIMIT))
                self.acked.add(seq)

    async def info(self, request):
        """That of a leader."""
        async def led():
            info = await request()
            return info if self.replicas == 1 or info.cluster and info.cluster.leader else None
        return await answered("information", led)

    async def leader(self):
        return (await self.info(lambda: self.js.stream_info("S"))).cluster.leader

    async def verify(self):
        for seq, body in self.messages.items():
            found = await answered("message %d" % seq, lambda: self.js.get_msg("S", seq))
            assert found.data == body, "message %d is %r, acknowledged was %r" % (seq, found.data, body)
        count = (await self.info(lambda: self.js.stream_info("S"))).state.messages
        assert count == len(self.messages) == self.sent, "%d messages are there, %d were acknowledged" % (count, len(self.messages))
        for key, (revision, value) in self.keys.items():
            found = await answered(key, lambda: self.bucket.get(key))
            assert found.value == value and found.revision >= revision, "%s is %r, revision %d was confirmed" % (key, found, revision)
        floor = (await self.info(lambda: self.js.consumer_info("S", "C"))).ack_floor.stream_seq
        assert floor == len(self.acked), "acks up to %d were confirmed, the consumer knows of %d" % (len(self.acked), floor)

    async def survives(self, killed, restarted):
        flight = self.publishes()
        await asyncio.wait(flight, return_when=asyncio.FIRST_COMPLETED)
        for server in killed:
            server.process.kill()
        for server in killed:
            server.stop(signal.SIGKILL)
        start(restarted)
        await asyncio.gather(*flight)
        await self.verify()
        await self.work()


def start(nodes):
    for server in nodes:
        server.start()


async def story(nodes):
    async def ignore(_error):
        """The client reports each connection that it loses."""

    connection = await nats.connect(["nats://%s:%d" % server.address for server in nodes.values()], dont_randomize=True, error_cb=ignore,
                                    connect_timeout=timing.LIMIT, max_reconnect_attempts=-1, reconnect_time_wait=timing.POLL)
    try:
        user = Application(connection, len(nodes))
        await user.begin()
        await user.work()
        if len(nodes) > 1:
            leader = nodes[await user.leader()]
            await user.survives([leader], [])
            start([leader])
        await user.survives(nodes.values(), nodes.values())
        await user.verify()
    finally:
        await connection.close()


def run(binary, count):
    ports = free_ports(2 * count)
    with tempfile.TemporaryDirectory(prefix="smoke-") as directory:
        nodes = {}
        for at in range(count):
            config = 'server_name: n%d\nshards: 2\njetstream { store_dir: "%s/n%d" }\n' % (at, directory, at)
            if count > 1:
                config += cluster_block(ports[count + at], ports[count:])
            nodes["n%d" % at] = servers.Server(binary, config=servers.patient(config), base_args=("-a", "127.0.0.1", "-p", str(ports[at])))
        try:
            start(nodes.values())
            asyncio.run(story(nodes))
        except AssertionError as failed:
            raise AssertionError("\n".join([str(failed), *("--- %s\n%s" % (name, one.log()[-2000:]) for name, one in nodes.items())])) from failed
        finally:
            for server in nodes.values():
                server.stop()
