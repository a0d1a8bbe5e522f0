#!/usr/bin/env python3
"""The worker of docs/tutorial.md: takes the jobs of the consumer WORKER, and prints each when it is done.

  worker.py nats://HOST:PORT...
"""

import asyncio
import sys

import nats
import nats.errors


async def report(error: Exception) -> None:
    print(f"worker: {error}", file=sys.stderr)


async def main() -> None:
    # When its server ends, the client connects to another one, however long that takes.
    connection = await nats.connect(sys.argv[1:], max_reconnect_attempts=-1, error_cb=report)
    jobs = await connection.jetstream().pull_subscribe_bind("WORKER", "JOBS")
    while True:
        try:
            for job in await jobs.fetch(1, timeout=2):
                await asyncio.sleep(0.1)  # the work
                print(job.data.decode(), flush=True)
                await job.ack_sync()  # after the work, so that the job comes again if this program ends before
        except TimeoutError:
            pass  # there is no job, or the request went to a leader that is gone
        except nats.errors.Error as error:
            await report(error)  # such as "no responders" during an election
            await asyncio.sleep(0.2)


if __name__ == "__main__":
    asyncio.run(main())
