#!/usr/bin/env python3
"""static.py PROGRAM: in a root file system without libraries, it finds its hub by /etc/hosts and by DNS, and trusts the authorities
where RHEL keeps them. package.sh runs this in a network namespace of its own."""

import os
import pathlib
import shutil
import socket
import subprocess
import sys
import tempfile
import threading

TESTS = pathlib.Path(__file__).resolve().parents[1]
sys.path.insert(0, str(TESTS))
from harness import server as servers

HUB = 'leafnodes { listen: "127.0.0.1:7422", tls { cert_file: "%s/server-wild.pem", key_file: "%s/server-wild-key.pem" } }'


def serve_names(sock):
    """Knows the IPv4 address of dns.example.org, and nothing else."""
    while True:
        query, sender = sock.recvfrom(512)
        known = query.endswith(b"\3dns\7example\3org\0\0\1\0\1")
        record = b"\xc0\x0c\0\1\0\1\0\0\0\1\0\4\x7f\0\0\1"
        sock.sendto(query[:2] + b"\x81\x80\0\1\0%c\0\0\0\0" % known + query[12:] + record * known, sender)


servers.stop_servers_at_exit()
subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
for variable in ("SSL_CERT_FILE", "SSL_CERT_DIR"):
    os.environ.pop(variable, None)
names = socket.socket(type=socket.SOCK_DGRAM)
names.bind(("127.0.0.1", 53))
threading.Thread(target=serve_names, args=(names,), daemon=True).start()
with tempfile.TemporaryDirectory() as root:
    subprocess.run(["sh", TESTS / "support/certs.sh", root], check=True)
    os.makedirs(root + "/etc/pki/tls/certs")
    shutil.copy(root + "/ca.pem", root + "/etc/pki/tls/certs/ca-bundle.crt")
    shutil.copy(sys.argv[1], root + "/ringbus")
    for name, text in (("hosts", "127.0.0.1 file.example.org"), ("resolv.conf", "nameserver 127.0.0.1"), ("nsswitch.conf", "hosts: resolve")):
        pathlib.Path(root, "etc", name).write_text(text + "\n")
    for host in ("file", "dns"):
        pathlib.Path(root, "edge.conf").write_text('listen: "127.0.0.1:-1"\nleafnodes { remotes: [{ url: "tls://%s.example.org:7422" }] }' % host)
        with servers.Server(sys.argv[1], config=HUB % (root, root)), servers.Server("chroot", base_args=[root, "/ringbus", "-c", "/edge.conf"]) as edge:
            assert edge.wait_line(lambda line: "Leafnode connection created" in line), edge.log()
            print(edge.log())
