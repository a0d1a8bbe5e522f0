#!/usr/bin/env python3
"""What encryption at rest costs: server CPU per message with a key, beside the same server without one.

  encryption.py [-r ROUNDS] [--shards N] [SCENARIO...]

The scenarios are those of run.sh for one server with JetStream. Each measurement has a fresh server and store, the
configurations take turns, and the table has medians. The store is in build/, which must be on a real disk.
"""

import argparse
import json
import os
import pathlib
import statistics
import subprocess
import tempfile

BUILD = pathlib.Path(__file__).resolve().parent.parent / "build"
SERVER, LOAD = str(BUILD / "ringbus"), str(BUILD / "bench" / "ringbus_load")
SCENARIOS = "js_pub_file_500 js_pub_file_1 js_kv_put js_large_1k_500 js_large_16k_100 js_large_256k_16".split()
KEYS = {"no key": "", "aes": "key: bench, cipher: aes", "chacha": "key: bench, cipher: chacha"}


def measure(scenario, keys, shards):
    port = subprocess.run([LOAD, "free-port"], capture_output=True, text=True, check=True).stdout.strip()
    with tempfile.TemporaryDirectory(prefix="bench-store.", dir=BUILD) as store:
        config = pathlib.Path(store, "server.conf")
        config.write_text('listen: "127.0.0.1:%s"\nshards: %d\njetstream { store_dir: "%s/js", max_file: 40GB\n%s }\n'
                          % (port, shards, store, keys), encoding="utf-8")
        with subprocess.Popen([SERVER, "-c", config], stderr=subprocess.DEVNULL) as server:
            try:
                line = subprocess.run([LOAD, "-p", port, "-P", str(server.pid), "-D", store, scenario], stdout=subprocess.PIPE,
                                      check=True).stdout
            finally:
                server.terminate()
    os.sync()
    return json.loads(line)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("-r", "--rounds", type=int, default=5)
    parser.add_argument("--shards", type=int, default=1)
    parser.add_argument("scenarios", nargs="*", default=SCENARIOS)
    args = parser.parse_args()
    print("| scenario | | %s |\n|---|---|%s" % (" | ".join(KEYS), "---|" * len(KEYS)))
    for scenario in args.scenarios:
        rounds = [[measure(scenario, keys, args.shards) for keys in KEYS.values()] for _ in range(args.rounds)]
        for field, title in (("cpu_ns_per_msg", "CPU per message, ns"), ("msgs_per_s", "messages per s")):
            plain, *others = (statistics.median(one[field] for one in column) for column in zip(*rounds))
            cells = " | ".join("%.0f (%.2f)" % (value, value / plain) for value in others)
            print("| `%s` | %s | %.0f | %s |" % (scenario, title, plain, cells), flush=True)


if __name__ == "__main__":
    main()
