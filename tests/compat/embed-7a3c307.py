"""embed-7a3c307.py: a program written against the Python package of release 7a3c307. It uses the names that embed-e4f690b.py does not.

PYTHONPATH names the package, and LD_LIBRARY_PATH the library. A failed assertion says what is not as it was.
"""
import http.client, json, pathlib, time

import ringbus

from kit import HERE, LIMIT, Client

GRANTS = {"messages": ringbus.Grant(user="messages", max_publish_rate=100), "bytes": ringbus.Grant(user="bytes", max_publish_bytes_rate=1000), "free": ringbus.Grant(user="free")}


def port_of(url):
    return int(url.rsplit(":", 1)[1])


def takes(server, user, count):
    """Seconds until the server has taken so many messages. Each limit allows 100 a second, and the first 100 at once."""
    with Client(port_of(server.client_url), user=user) as c:
        began = time.monotonic()
        c.send(c.frame("a", "ten bytes.") * count)
        c.flush()
        return time.monotonic() - began


tls = ringbus.TLS(cert=pathlib.Path(HERE, "tls/server.pem"), key=pathlib.Path(HERE, "tls/server-key.pem"))
with ringbus.Server(shards=1, config_text="authorization { timeout: 60 }", authenticator=lambda login: GRANTS[login.user], monitor_port=ringbus.ANY_PORT,
                    cluster=ringbus.Cluster(name="inside", host="127.0.0.1", port=ringbus.ANY_PORT, tls=tls, tls_timeout=7.0)) as server:
    monitor = http.client.HTTPConnection("127.0.0.1", port_of(server.monitor_url), timeout=LIMIT)
    monitor.request("GET", "/varz")
    assert json.load(monitor.getresponse())["cluster"]["tls_timeout"] == 7
    assert takes(server, "messages", 200) >= 0.8 and takes(server, "bytes", 200) >= 0.8 and takes(server, "free", 5000) < 45
