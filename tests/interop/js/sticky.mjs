// Workers that consume with the default buffer, for tests/features/clients/test_sticky.py: node sticky.mjs HOST PORT WORKERS
//
// Prints the worker and the subject of each message, until its input ends.

import { connect } from "@nats-io/transport-node";
import { jetstream } from "@nats-io/jetstream";

for (let worker = 0; worker < Number(process.argv[4]); worker++) {
  const conn = await connect({ servers: `${process.argv[2]}:${process.argv[3]}` });
  const consumer = await jetstream(conn).consumers.get("S", "C");
  await consumer.consume({
    callback: (message) => {
      console.log(`${process.pid}-${worker} ${message.subject}`);
      message.ack();
    },
  });
}
process.stdin.on("end", () => process.exit()).resume();
