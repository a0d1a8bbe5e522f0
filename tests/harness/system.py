"""What the tests of features/monitoring/test_system.py share with others."""

import itertools
import json

from harness import timing
from harness.natsclient import Client

CONNECT = ('CONNECT {"verbose":false,"headers":true,"no_responders":true,"protocol":1,"user":"%s",'
           '"pass":"%s","name":"probe","lang":"py","version":"1.0"}\r\n')

# Values of these keys differ from run to run or from server to server; only their type is compared.
VARYING = {"id", "server_id", "ver", "version", "go", "time", "timestamp", "start", "stop", "now", "uptime",
           "idle", "last_activity", "rtt", "port", "config_load_time", "config_digest", "update_time", "sid",
           "git_commit", "feature_flags"}
# Lists and objects that name what only one of the servers has inside.
OPAQUE = {"feature_flags", "memstats", "cmdline", "subscriptions_list", "accounts", "sublist_stats"}
# Members of documents that ringbus does not have: imports that nats-server gives every account, switches between its
# own versions.
ABSENT = {"imports", "feature_flags"}
NEWER = {"max_connect_line", "key_algorithms"}  # than the recordings of nats-server 2.15.3
MARKER = "$SYS.REQ.ACCOUNT.PING.CONNZ"  # every user may ask it, and every shard has a part in its answer
_inboxes = itertools.count()


def probe(node, user, password):
    """A client that is read in order; ConnectionError if it is refused."""
    client = Client(node.address, strict=True, lingers=True)
    client.drain((CONNECT % (user, password)).encode())
    return client


def send_request(client, subject, body="", headers=None):
    """Returns the subject of the answers, which is their sid, too."""
    inbox = "_INBOX.system.%d" % next(_inboxes)
    client.sub(inbox, inbox)
    client.pub(subject, body, inbox, headers)
    return inbox


def before_marker(client, count=1):
    """The messages that come before `count` servers have answered a marker request."""
    if "ringbus" not in client.info:
        timing.let_oracle_catch_up()
    marker, found = send_request(client, MARKER), []
    while sum(message.subject == marker for message in found) < count:
        found.append(client.message())
    return [message for message in found if message.subject != marker]


def answer_to(client, subject, body="", headers=None, silent=False):
    """(headers, payload) of the answer. `silent`: none is expected, and the result is None unless one comes."""
    inbox = send_request(client, subject, body, headers)
    messages = before_marker(client) if silent else iter(client.message, None)
    answer = next(((one.head, one.body) for one in messages if one.subject == inbox), None)
    client.unsub(inbox)
    return answer


# --- comparable forms ----------------------------------------------------------------------------

def shape(value, key=None, inner=False):
    """The value without what varies; objects as lists of (key, value), so that their order counts."""
    inner = inner or key == "data"
    if key in OPAQUE:
        return "..."
    if isinstance(value, list) and value and isinstance(value[0], tuple):
        return [(name, shape(item, name, inner)) for name, item in value
                if not (inner and name in ABSENT | NEWER)]
    if isinstance(value, list):
        items = sorted({repr(shape(item, None, inner)) for item in value})
        return ["list", items]
    if isinstance(value, bool) or value is None:
        return value
    if isinstance(value, (int, float)):
        return "number"
    return "text" if key in VARYING else value


def document(payload, server_id):
    text = payload.decode().replace(server_id, "ID")
    try:
        return shape(json.loads(text, object_pairs_hook=lambda pairs: pairs or ["{}"]))
    except ValueError:
        return text
