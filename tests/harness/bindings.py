"""Hubs and edges whose accounts have equal, different or swapped names. Each account has a user of its own name."""

import json

from harness import leaves, timing
from harness.superclusters import request

NAMES = "ABC"  # each server has them all
# The hub's account for each one of the edge that has a remote.
NAMINGS = {"equal": {"A": "A"}, "different": {"A": "B"}, "swapped": {"A": "B", "B": "A"}}


def accounts(system="SYS", logins=None, **options):
    """Each account imports its own events and a service from the system account. `logins`: further users, with their accounts."""
    def users(name):
        return [{"user": user, "password": user} for user, account in ({name: name} | (logins or {})).items() if account == name]

    def imports(name):
        return [{"stream": {"account": system, "subject": "$SYS.ACCOUNT.%s.>" % name}}, {"service": {"account": system, "subject": "help." + name}, "to": "help"}]
    exports = [{"stream": "$SYS.ACCOUNT.*.>", "account_token_position": 3}, {"service": "help.*", "account_token_position": 2}]
    return "system_account: %s\naccounts: %s\n" % (system, json.dumps(
        {name: {"users": users(name), "imports": imports(name)} | options for name in NAMES} | {system: {"users": users(system), "exports": exports}}, indent=1))


def remotes(port, logins, scheme="nats", more=""):
    """`logins`: the hub's user for each local account."""
    return [leaves.remote(leaves.url(port, "%s:%s" % (user, user), scheme), account=local, more=more) for local, user in logins.items()]


def documents(client, sid):
    client.flush()
    return [json.loads(body.rpartition("\r\n\r\n")[2] or "{}") for _, _, body in client.got.get(sid, ())]


def comes_to_answer(client, subject, good):
    """Repeats a request that changes nothing, and may be lost, until some answer is good. Returns all answers."""
    asked = []

    def answers():
        client.flush()
        return [json.loads(body) for inbox in asked for _, _, body in inbox if body.startswith("{")]

    def answered():
        asked.append(request(client, subject, count=0))
        return any(map(good, answers()))
    assert timing.until(answered), "%s at %s: %s" % (subject, client.node.name, answers()[-3:])
    return answers()
