"""The real Telegraf, for observers.py: it reads the monitor, publishes the figures to a subject and to a stream, and consumes both."""

import pathlib
import subprocess
import tempfile

from harness import timing
from harness.watched import Watched, monitor_of

CONFIG = """
[agent]
  interval = "500ms"
  flush_interval = "500ms"
[[inputs.nats]]
  server = "{monitor}"
[[outputs.nats]]
  {login}
  namepass = ["nats"]
  subject = "plain"
[[outputs.nats]]
  {login}
  namepass = ["nats"]
  subject = "kept"
  [outputs.nats.jetstream]
    name = "TELEGRAF"
    num_replicas = {replicas}
[[inputs.nats_consumer]]
  {login}
  subjects = ["plain"]
  jetstream_subjects = ["kept"]
  name_override = "consumed"
[[outputs.file]]
  namepass = ["consumed"]
  files = ["{output}"]
"""


def consumed(output):
    """The last figures that came through each subject."""
    found = {}
    for line in output.read_text().split("\n")[:-1]:
        tags, fields, _ = line.split(" ")
        found[tags.rpartition("subject=")[2]] = dict(field.split("=") for field in fields.split(","))
    return found


def observe(telegraf, binaries):
    """What Telegraf got through these servers, and what it made there."""
    with Watched(binaries) as watched, tempfile.TemporaryDirectory() as directory:
        config, output, log = (pathlib.Path(directory, name) for name in ("telegraf.conf", "metrics", "log"))
        node, js = watched.nodes[0], watched.js
        login = 'servers = ["nats://127.0.0.1:%d"]\n  username = "%s"\n  password = "a"' % (node.port, watched.names.user)
        config.write_text(CONFIG.format(monitor=monitor_of(node), login=login, replicas=len(binaries), output=output))
        output.touch()

        def consumer():
            return js.raw("CONSUMER.INFO.TELEGRAF.telegraf_consumers")

        def flows():
            return len(consumed(output)) == 2 and consumer().get("ack_floor", {}).get("stream_seq", 0) >= 3

        with log.open("w") as file, subprocess.Popen([telegraf, "--config", config], stdin=subprocess.DEVNULL, stdout=file, stderr=file) as process:
            try:
                assert timing.until(flows), "Telegraf got %s:\n%s" % (consumed(output), log.read_text())
            finally:
                process.kill()
        assert " E! " not in log.read_text(), "Telegraf complains:\n" + log.read_text()
        seen = {subject: (sorted(fields), [fields[name] for name in ("connections", "routes", "remotes", "slow_consumers")])
                for subject, fields in consumed(output).items()}
        seen["stream"] = {**js.raw("STREAM.INFO.TELEGRAF")["config"], "metadata": None}
        seen["consumer"] = {**consumer()["config"], "metadata": None, "deliver_subject": None}
        return seen
