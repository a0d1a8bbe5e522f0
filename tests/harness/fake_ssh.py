#!/usr/bin/env python3
"""fake_ssh.py MACHINE COMMAND: stands in for ssh in docs/deploy/restart-cluster.sh. RINGBUS_TEST names the folder of the test's servers."""

import os
import sys
import time
import urllib.error
import urllib.request


def health(folder, machine, path="/healthz"):
    with open(os.path.join(folder, machine), encoding="ascii") as file:
        port = int(file.read())
    try:
        with urllib.request.urlopen("http://127.0.0.1:%d%s" % (port, path), timeout=10) as answer:
            return answer.read().decode().strip()
    except urllib.error.HTTPError as error:
        return error.read().decode()
    except OSError as error:
        return str(error)


def run_command(folder, machine, command):
    """What ssh would do."""
    if command.startswith("curl"):
        print(health(folder, machine, command.split(":8222")[1].rstrip("'")))
        return 0
    order = os.path.join(folder, "restart-" + machine)
    with open(order, "w", encoding="ascii"):
        pass
    while os.path.exists(order):
        time.sleep(0.05)
    return 0 if os.path.exists(os.path.join(folder, machine)) else 1


if __name__ == "__main__":
    sys.exit(run_command(os.environ["RINGBUS_TEST"], sys.argv[1], sys.argv[2]))
