"""A slip in a configuration switches no protection off and logs no secret, and other sites' pages cannot read the monitor."""

import http.client
import socket
import subprocess

import pytest

from harness import timing
from harness.configs import tls_block
from harness.ports import free_ports
from harness.server import Server

PAGES = "/ /varz /connz /routez /gatewayz /leafz /subsz /accountz /jsz /stacksz /debug/vars /metrics /dashboard /dashboardz /dashboardz?cluster=1".split()
GATEWAY = 'gateway { name: A, port: 1, %s\n gateways: [{ name: B, urls: ["nats://127.0.0.1:2", "tls://u:hush@127.0.0.1:3"], %s }] }'


def check_file(binary, folder, text, *flags, **variables):
    (folder / "t.conf").write_text(text)
    done = subprocess.run(["env", *map("=".join, variables.items()), binary, "-t", "-c", folder / "t.conf", *flags],
                          capture_output=True, text=True, timeout=timing.LIMIT, check=False)
    return done.returncode, done.stdout + done.stderr


@pytest.mark.parametrize("text, flags, cause", [
    ("jetstream { key: $EMPTY\n}", (), "`key` is empty"),
    ('jetstream { ek: "", prev_key: hush }', (), "`key` is empty"),
    ('jetstream { enabled: false, key: "" }', ("-js",), "`key` is empty"),
    ("jetstream { cipher: aes, prev_key: hush }", (), "`cipher` needs a `key`"),
    ('cluster { port: 1, routes: ["nats://127.0.0.1:2", "TLS://u:hush@127.0.0.1:3"] }', (), "`cluster` has no `tls` block"),
    ("cluster { port: 1 }", ("-routes", "tls://u:hush@127.0.0.1:3"), "`cluster` has no `tls` block"),
    ("port: 1", ("-cluster", "tls://u:hush@127.0.0.1:3"), "`cluster` has no `tls` block"),
    (GATEWAY % ("", ""), (), "`gateway` has no `tls` block"),
    ("\nauthorization { user: a, password: $hush }", (), "variable reference on line 2"),
    ("WORD: $hush\nauthorization { user: a, password: $WORD }", (), "variable reference on line 1"),
    ("authorization { user: a, password: $DOLLAR }", (), "'DOLLAR' on line 1"),
    ('leafnodes { remotes: [{ url: "ws://127.0.0.1:1/?token=a:hush@hush" }] }', (), "error parsing leafnode url"),
    ('leafnodes { remotes: [{ url: "ws://u:hush#hush@127.0.0.1:1" }] }', (), "error parsing leafnode url"),
    ('http_allowed: "*"', (), "has a wildcard"),
    ('http_allowed: ["a.example", "https://b.example/page"]', (), '"https://b.example/page" is neither a host'),
    ('http_allowed: "a.example b.example"', (), "is neither a host"),
    ("http_allowed: [%s]" % ('"a.example",' * 300), (), "is longer than 2047 bytes"),
], ids=lambda value: str(value)[:40])
def test_slip_is_refused_without_its_secret(binary, folder, text, flags, cause):
    code, said = check_file(binary, folder, text, *flags, EMPTY="", DOLLAR="$hush")
    assert code == 1 and cause in said and "hush" not in said, said


def test_files_without_a_slip_are_valid(binary, folder, certs):
    tls = tls_block(certs)
    for text, *flags in (('jetstream { key: a, prev_key: "" }',), ("jetstream { prev_key: a }",), (GATEWAY % (tls, ""),), (GATEWAY % ("", tls),),
                         ("cluster { %s }" % tls, "-cluster", "tls://127.0.0.1:1", "-routes", "tls://127.0.0.1:2"),
                         ("authorization { user: a, password: '$hush' }",)):
        code, said = check_file(binary, folder, text, *flags)
        assert code == 0, said


def test_reload_refuses_a_tls_route_without_tls(binary):
    config = 'cluster { listen: "127.0.0.1:-1", routes: [%s] }'
    with Server(binary, config=config % "") as server:
        assert "has no `tls` block" in server.reload(config % ('"tls://u:hush@127.0.0.1:%d"' % free_ports(1)[0]))
        assert "hush" not in server.log()


def ask(server, path, **headers):
    """The status, the origin that may read the page, and the page."""
    connection = http.client.HTTPConnection("127.0.0.1", server.port_of("monitor"), timeout=timing.LIMIT)
    try:
        connection.request("GET", path, headers=headers)
        answer = connection.getresponse()
        return answer.status, answer.getheader("Access-Control-Allow-Origin"), answer.read().decode()
    finally:
        connection.close()


def test_other_sites_cannot_read_the_monitor(binary):
    with Server(binary, name="one", config="") as server:
        for path in PAGES:
            assert ask(server, path, Origin="https://other.example")[:2] == (200, None), path
            status, _, page = ask(server, path, Host="other.example:8222")
            assert status == 403 and "http_allowed" in page, path
        assert ask(server, "/varz?callback=steal")[2].startswith("{")
        for host in ("localhost", "LOCALHOST:9000", "127.0.0.1:9000", "[::1]:9000", "0.0.0.0"):
            assert ask(server, "/varz", Host=host)[0] == 200, host
        for host in ("localhost.other.example", "127.0.0.1.other.example", "192.0.2.1", "localhost:x", "other"):
            assert ask(server, "/varz", Host=host)[0] == 403, host
        assert ask(server, "/healthz?js-server-only=true", Host="192.0.2.1:8222") == (200, None, '{"status":"ok"}')
        assert ask(server, "/healthz?stream=S", Host="other.example") == (400, None, '{"status":"unavailable"}')
        assert ask(server, "/healthz?account=A", Host="other.example")[0] == 403


def test_handwritten_request_may_make_up_a_plain_name(binary):
    with Server(binary, name="one", config="") as server:
        for headers, status in (("Host: x", 200), ("Host: x.example", 403), ("Host: [2001:db8::1]", 403),
                                ("Host: x\r\nUser-Agent: Mozilla/5.0", 403), ("Host: x\r\nAccept-Encoding: gzip", 403)):
            with socket.create_connection(("127.0.0.1", server.port_of("monitor")), timing.LIMIT) as sock:
                sock.sendall(b"GET /varz HTTP/1.1\r\n%s\r\nConnection: close\r\n\r\n" % headers.encode())
                assert sock.makefile("rb").readline().split()[1] == b"%d" % status, headers


def test_reload_changes_who_may_read_the_monitor(binary):
    with Server(binary, name="one", config=lambda allowed='"first.example"': "http_allowed: " + allowed) as server:
        assert ask(server, "/varz", Host="first.example")[0] == 200
        server.change(allowed='["ops.example", "https://board.example/", "[2001:db8::1]"]')
        for host, status in (("first.example", 403), ("OPS.example:443", 200), ("board.example", 200), ("[2001:db8::1]:1", 200), ("a.ops.example", 403)):
            assert ask(server, "/connz", Host=host)[0] == status, host
        assert ask(server, "/connz", Origin="https://board.example")[:2] == (200, "https://board.example")
        for origin in ("http://board.example", "https://board.example:444", "https://board.example.other.example", "https://ops.example", "null"):
            assert ask(server, "/connz", Origin=origin)[1] is None, origin


def test_token_in_a_url_is_in_no_page_log_or_report(binary, folder):
    config = 'leafnodes { remotes: [{ url: "ws://private:hush@127.0.0.1:%d/private?token=hush#hush" }] }' % free_ports(1)[0]
    with Server(binary, name="one", config=config) as server:
        assert timing.until(lambda: "remote_missing" in ask(server, "/dashboardz")[2] and "/private?[REDACTED]" in server.log()), server.log()
        assert [path for path in PAGES if "hush" in ask(server, path)[2]] == []
        (folder / "pid").write_text(str(server.pid))
        done = subprocess.run([binary, "-P", folder / "pid", "--diagnose", folder / "report"], capture_output=True, text=True, timeout=timing.LIMIT, check=False)
        report = (folder / "report").read_text()
        assert "no leaf node connection to ws://127.0.0.1:" in report and "private" not in report
        assert "hush" not in report + done.stdout + server.log()
