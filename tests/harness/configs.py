"""Parts of configurations that many tests write."""

import json

ACCOUNTS = """
accounts {
  A { users: [{ user: a, password: a }] }
  B { users: [{ user: b, password: b }] }
}
"""
JS_ACCOUNTS = """
system_account: SYS
accounts { A { jetstream: enabled, users: [{ user: a, password: a }] }, SYS { users: [{ user: sys, password: sys }] } }
"""
HASH = "$2a$04$Vw0zKhCqDwHGKuMCeFdzFO7rJmXkzlfWsR1MJ74BLix2rKSl4WKkm"  # of "secret"


def tls_block(certs, name="peer", more=""):
    return "tls { cert_file: '%s/%s.pem', key_file: '%s/%s-key.pem', ca_file: '%s/ca.pem'%s }" % (certs, name, certs, name, certs, more and ", " + more)


def cluster_block(port=-1, routes=(), more="", name="C", host="127.0.0.1"):
    """`routes`: ports on the loopback, or texts like "user:password@host:port"."""
    urls = ["nats-route://" + (route if isinstance(route, str) else "127.0.0.1:%d" % route) for route in routes]
    return '\ncluster { %slisten: "%s:%d", routes: %s\n%s }\n' % (name and "name: %s, " % name, host, port, json.dumps(urls), more)
