"""The object_storage block in a whole server: its check at the start, credentials and reloads."""

import math
import os
import re

import pytest

from harness import server as servers
from harness import timing
from harness.marks import each
from support import s3

NO_KEYS = {"access_key": None, "secret_key": None}
READY = "is ready; uploads"


@pytest.fixture
def mock(monkeypatch, folder):
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("HOME", str(folder))
    with s3.Mock(region="eu-test-1") as server:
        yield server


@pytest.fixture
def server(binary, folder, mock):
    """Not started yet. configure() and change() take options of the block."""
    def config(**options):
        return 'jetstream { store_dir: "%s/store", %s }' % (folder, mock.block(**{"prefix": "prod", **options}))
    made = servers.Server(binary, config=config, name="one", shards=2)
    yield made
    made.stop()


@pytest.fixture
def check(binary, folder):
    """What `ringbus -t` says."""
    def run(block, before=""):
        (folder / "t.conf").write_text("%sjetstream { %s }" % (before, block), encoding="utf-8")
        return servers.try_config(binary, "t.conf", folder)
    return run


def profile(mock, name="default"):
    return f"[{name}]\naws_access_key_id = {mock.access_key}\naws_secret_access_key = {mock.secret_key}\n"


def test_start_tries_each_verb(server, mock):
    server.start().wait_log(READY)
    assert set(mock.counts) == {"PUT", "GET", "LIST", "DELETE"} and mock.objects == {}
    (name,) = {request.name for request in mock.requests}
    assert re.fullmatch("prod/check-[0-9a-f]{16}", name)


def test_libcurl_is_loaded_only_for_the_block(binary, server):
    with servers.Server(binary) as plain:
        assert ["libcurl" in servers.text_of("/proc/%d/maps" % one.pid) for one in (plain, server.start())] == [False, True]


def test_without_libcurl(check, mock, folder, monkeypatch):
    (folder / "libcurl.so.4").write_bytes(b"")
    monkeypatch.setenv("LD_LIBRARY_PATH", str(folder))
    code, words = check(mock.block())
    assert code == 1 and "install the package libcurl4" in words


@each("case", {"write": ("PUT", "s3:PutObject"), "read": ("GET", "s3:GetObject"), "list": ("LIST", "s3:ListBucket"),
               "delete": ("DELETE", "s3:DeleteObject")})
def test_start_says_what_is_missing(server, mock, case):
    verb, permission = case
    fault = mock.fail("AccessDenied", count=math.inf, verb=verb)
    server.start()
    assert timing.until(lambda: server.reload() and mock.counts[verb] >= 3)  # a reload repeats the check at once
    assert len(mock.objects) <= 1
    fault.count = 0
    assert timing.until(lambda: server.reload() and READY in server.log())
    (line,) = (line for line in server.lines if "[ERR]" in line)
    assert permission in line and "AccessDenied" in line and mock.objects == {}


@each("case", {"read": ("GET", s3.Reply(200, b"other", {"ETag": "e"}), "other bytes"),
               "list": ("LIST", s3.Reply(200, b"<ListBucketResult><IsTruncated>false</IsTruncated></ListBucketResult>"), "list lacks")})
def test_start_compares_what_it_gets(server, mock, case):
    verb, reply, words = case
    mock.fail(reply, verb=verb)
    server.start().wait_log(words)


def test_silent_bucket_delays_neither_start_nor_stop(server, mock):
    mock.fail("hold", count=math.inf)
    server.start()
    assert timing.until(lambda: mock.requests) and server.ailment() == ""
    assert server.stop() == 0 and "cannot write" not in server.log()


def test_bucket_that_comes_later(server, mock):
    mock.down = True
    server.start().wait_log('requests to bucket "ringbus" fail')
    mock.down = False
    server.wait_log(READY)
    assert server.log().count("is back") == 1


def test_renewed_credentials(server, mock):
    old = [mock.access_key, mock.secret_key]
    server.configure(key="the-key-text")
    new = {"access_key": "new-access", "secret_key": "new-secret", "session_token": "new-token"}
    vars(mock).update(new)
    server.start().wait_log("InvalidAccessKeyId")
    server.change(**new)
    server.wait_log(READY)
    shown = server.log() + "".join(server.page_text(path) for path in ("/varz", "/jsz?config=1", "/metrics"))
    assert "Reloaded: object_storage credentials" in shown
    assert [text for text in (*old, *new.values(), "the-key-text") if text in shown] == []


def test_reload_checks_new_credentials(server):
    server.start().wait_log(READY)
    server.change(secret_key="mistyped")
    server.wait_log("cannot write")


def test_renewed_credentials_file(server, mock, folder):
    path = folder / "credentials"
    path.write_text(profile(mock, "ringbus"), encoding="utf-8")
    mock.secret_key = "rotated"
    server.configure(**NO_KEYS, credentials_file=str(path), profile="ringbus").start().wait_log("SignatureDoesNotMatch")
    path.write_text("", encoding="utf-8")
    assert "no such profile" in server.reload()
    path.write_text(profile(mock, "ringbus"), encoding="utf-8")
    server.reload()
    server.wait_log(READY)


@pytest.mark.parametrize("source", ["block", "variables", "home", "named_file", "named_profile"])
def test_sources_of_credentials(server, mock, folder, monkeypatch, source):
    """Those of lower rank are there too, and wrong."""
    wrong = s3.Endpoint(0, access_key="wrong")
    (folder / ".aws").mkdir()
    (folder / ".aws/credentials").write_text(profile(mock if source == "home" else wrong) + profile(mock, "own"), encoding="utf-8")
    (folder / "other").write_text(profile(wrong) + profile(mock, "second"), encoding="utf-8")
    variables = {"AWS_REGION": mock.region, "AWS_DEFAULT_REGION": "wrong"}
    if source == "named_file":
        variables |= {"AWS_SHARED_CREDENTIALS_FILE": str(folder / "other"), "AWS_PROFILE": "second", "AWS_ACCESS_KEY_ID": ""}
    elif source != "home":
        mock.session_token = "token" if source == "variables" else None
        variables |= {"AWS_ACCESS_KEY_ID": (mock if source == "variables" else wrong).access_key,
                      "AWS_SECRET_ACCESS_KEY": mock.secret_key + "\n", "AWS_SESSION_TOKEN": "token"}
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    server.configure(**({} if source == "block" else NO_KEYS), session_token=None, region=None, profile="own" if source == "named_profile" else None)
    assert server.start().logged(READY + "|cannot") and READY in server.log()


def test_reload_neither_adds_nor_removes_the_block(binary, server):
    without = re.sub("object_storage {.*?}", "", server.config)
    with servers.Server(binary, config=without) as plain:
        assert "not supported for adding jetstream object_storage" in plain.reload(server.config)
    assert "not supported for removing jetstream object_storage" in server.start().reload(without)


def test_other_spelling_is_no_change(server, mock):
    server.start().change(endpoint=mock.url + "/", prefix="prod/", addressing="path")


def test_digest_lacks_credentials(check, mock):
    def digest(text, **options):
        block = mock.block(access_key=text, session_token=text, key=text, **options).replace('"%s"' % mock.secret_key, "$SECRET")
        code, words = check(block, 'SECRET: "%s"\n' % text)
        assert code == 0, words
        return re.search("sha256:[0-9a-f]+", words)[0]
    assert digest("one") == digest("two") != digest("one", prefix="p")
    assert mock.connection_count == 0


@each("case", {
    "no_endpoint": ({"endpoint": None}, "needs an endpoint"), "no_bucket": ({"bucket": None}, "needs a bucket"),
    **{"endpoint_%d" % number: ({"endpoint": url}, 'endpoint "%s" is not https://HOST' % url) for number, url in enumerate([
        "localhost", "ftp://localhost", "http://", "http://localhost/bucket", "http://localhost:0", "http://localhost:65536", "http://[::1"])},
    "user": ({"endpoint": "http://u:hidden@localhost"}, "may have no user"), "bucket": ({"bucket": "a/b"}, 'bucket "a/b" is not a name'),
    "region": ({"region": "eu west"}, 'region "eu west" is not a name'), "long_prefix": ({"prefix": "p" * 201}, "longer than 200 bytes"),
    **{"prefix_%d" % number: ({"prefix": text}, 'prefix "%s" is not' % text) for number, text in enumerate(["/a", "a//b", "a/../b", "a b", "/"])},
    "addressing": ({"addressing": "dns"}, 'addressing "dns" is neither'), "virtual_ip": ({"addressing": "virtual"}, "needs a host name"),
    "no_ca": ({"ca_file": "absent"}, 'ca_file "absent": No such file'), "no_pem": ({"ca_file": "t.conf"}, "has no certificate"),
    "no_interval": ({"upload_interval": "0s"}, "from 10ms to 24h, not 0s"), "long_interval": ({"upload_interval": "1w"}, "from 10ms to 24h, not 168h"),
    "no_secret": ({"secret_key": None}, "secret key is missing"), "only_token": ({**NO_KEYS, "session_token": "hidden"}, "access key is missing"),
    "line_break": ({"access_key": "hidden\r\nX: y"}, "not visible ASCII"), "both": ({"profile": "p"}, "give only one of"),
    "no_credentials": (NO_KEYS, "neither access_key nor AWS_ACCESS_KEY_ID is set"), "empty_key": ({"key": ""}, "key is empty"),
    "no_file": ({**NO_KEYS, "credentials_file": "absent"}, 'file "absent": No such file'), "unknown": ({"acl": "x"}, 'unknown field "acl"')})
def test_wrong_block(check, mock, case):
    options, wanted = case
    code, words = check(mock.block(**options))
    assert code == 1 and re.search(r"t\.conf:1:\d+: .*" + re.escape(wanted), words) and "hidden" not in words and mock.secret_key not in words


def test_rules_between_options(check, mock, certs):
    assert "needs a key, because JetStream has encryption" in check(mock.block() + ", key: " + "k" * 32)[1]
    assert check(mock.block(key="other") + ", key: " + "k" * 32)[0] == 0
    assert "ca_file needs https" in check(mock.block(ca_file=certs + "/ca.pem"))[1]
