"""The S3 driver against a mock with faults, and against real servers (docs/internals/s3.md)."""

import hmac
import math
import random
import time

import pytest

from harness import timing
from harness.bucket_tool import Driver
from harness.marks import each
from support import s3

DATA = random.Random(1).randbytes(700_001)  # several pieces for the checksum, and several buffers of libcurl
ODD_NAMES = ["p/a b", "p/a%2Fb", "p/a&<b>'\"", "p/a+b=c?d#e", "p/a$~*", "p/ä€"]
VERBS = pytest.mark.parametrize("verb", ["PUT", "GET", "DELETE", "LIST"])


@pytest.fixture
def mock():
    with s3.Mock() as server:
        server.objects["p/o"] = DATA
        yield server


@pytest.fixture
def driver(binary, mock):
    with Driver(binary, mock.block()) as tool:
        yield tool


def keeps_the_contract(driver, endpoint):
    """What bucket.h promises."""
    driver.ok("PUT", "p/o", DATA)
    assert endpoint.request("GET", "p/o") == (200, DATA)
    end = len(DATA)
    for offset, size in ((0, end), (0, end + 1), (0, 1), (300_000, 200_000), (end - 1, 9), (end, 9), (end + 9, 9), (5, 0)):
        assert driver.ok("GET", "p/o", offset=offset, size=size) == DATA[offset:offset + size], (offset, size)
    driver.ok("PUT", "p/o", b"")
    assert driver.ok("GET", "p/o") == b""
    for _ in range(2):
        driver.ok("DELETE", "p/o")
    assert driver.do("GET", "p/o").error == "missing"

    names = sorted(ODD_NAMES)
    for name in [*names, "q/other"]:
        driver.ok("PUT", name, name.encode())
        assert driver.ok("GET", name) == name.encode()
    assert driver.names("p/") == (names, False)
    assert driver.names("p/a+") == (["p/a+b=c?d#e"], False)
    assert driver.names("none/") == ([], False)
    for index, name in enumerate(names):
        assert driver.names("p/", after=name) == (names[index + 1:], False)
    two, whole = (sum(len(name.encode()) + 1 for name in some) for some in (names[:2], names))
    assert [driver.names("p/", size=size) for size in (0, two - 1, two, whole)] == [
        ([], True), (names[:1], True), (names[:2], True), (names, False)]
    assert driver.status().failures == 0


@each("quirks", {"plain": {}, "ignores_range": {"ignores_range": True}, "small_pages": {"page_size": 2}, "token": {"session_token": "t/+=" * 500}})
def test_contract(binary, mock, quirks):
    vars(mock).update(quirks)
    with Driver(binary, mock.block()) as driver:
        keeps_the_contract(driver, mock)


@pytest.mark.parametrize("package, checksum", [("minio-server", "CRC-32C"), pytest.param("seaweedfs", "MD5", marks=pytest.mark.part("seaweedfs"))])
def test_real_server(binary, folder, package, checksum):
    if not s3.program(package):
        pytest.skip("needs micromamba, which installs " + package)
    with s3.SERVERS[package](folder) as server:
        with Driver(binary, server.block(prefix="c"), checks=True) as driver:
            assert timing.until(driver.log) and "verified by " + checksum in driver.log()
            assert server.names() == []
            keeps_the_contract(driver, server)
            many = ["m/%04d" % number for number in range(1010)]  # two pages
            for start in range(0, len(many), 16):
                assert {driver.result(number).error for number in [driver.submit("PUT", name) for name in many[start:start + 16]]} == {"ok"}
            assert driver.names("m/") == (many, False)
        with Driver(binary, server.block(secret_key="wrong")) as driver:
            assert driver.do("GET", "p/o").error == "denied"
        with Driver(binary, server.block(bucket="absent")) as driver:
            result = driver.do("GET", "p/o")
            assert result.error == "io" and "NoSuchBucket" in result.why


def test_virtual_hosted(binary, mock):
    """libcurl resolves all names below "localhost" to the loopback by itself."""
    with Driver(binary, mock.block(endpoint="http://localhost:%d" % mock.port, addressing="virtual")) as driver:
        keeps_the_contract(driver, mock)
    assert mock.requests[0].headers["host"] == "ringbus.localhost:%d" % mock.port


@each("case", {"trusted": ("server-ecdsa", "ca.pem", "ok"), "other_authority": ("server-ecdsa", "other-ca.pem", "io"),
               "system_authorities": ("server-ecdsa", None, "io"), "other_name": ("server-name", "ca.pem", "io")})
def test_tls(binary, certs, case):
    name, authority, outcome = case
    with s3.Mock(tls=(f"{certs}/{name}.pem", f"{certs}/{name}-key.pem")) as mock:
        with Driver(binary, mock.block(ca_file=authority and f"{certs}/{authority}")) as driver:
            result = driver.do("PUT", "o", DATA)
    assert result.error == outcome
    assert mock.objects == {"o": DATA} if outcome == "ok" else "certificate" in result.why and not mock.requests


def test_prefix_and_key(binary, mock, driver):
    assert driver.head() == ("", "")
    with Driver(binary, mock.block(prefix="a/b", key="text")) as other:
        assert other.head() == ("a/b/", hmac.digest(b"ringbus object storage", b"text", "sha256").hex())


@VERBS
@each("fault", {"slow_down": "SlowDown", "internal": "InternalError", "timeout": "RequestTimeout", "lost": "lose",
                "inside_200": s3.error("InternalError", status=200), "web_page": s3.Reply(200, b"<html>Welcome</html>"),
                "endless_error": s3.Reply(500, bytes(9 << 20))})
def test_passing_faults(mock, driver, verb, fault):
    mock.fail(fault, count=2)
    data = driver.ok(verb, "p/o", b"new", size=len(DATA))
    assert (data, mock.objects.get("p/o")) == {"PUT": (b"", b"new"), "GET": (DATA, DATA), "DELETE": (b"", None), "LIST": (b"p/o\0", DATA)}[verb]
    status = driver.status()
    assert (mock.counts[verb], status.failures, status.failing_ns) == (3, 2, 0)
    assert status.received_bytes < len(DATA) + (17 << 20 if verb == "LIST" else 1 << 20)


@each("case", {"cut_object": ("GET", "cut"), "cut_page": ("LIST", "cut"), "damaged_upload": ("PUT", "damage"), "no_etag": ("PUT", s3.Reply(200)),
               "later_range": ("GET", s3.Reply(206, DATA[1:], {"Content-Range": "bytes 1-700000/700001"})),
               "short_range": ("GET", s3.Reply(206, DATA[:9], {"Content-Range": "bytes 0-8/700001"})),
               "no_range": ("GET", s3.Reply(206, DATA[1:], {"ETag": "e"})),
               "page_without_token": ("LIST", s3.Reply(200, b"<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>"))})
def test_wrong_answers_are_not_believed(mock, driver, case):
    verb, fault = case
    mock.fail(fault)
    assert driver.ok(verb, "p/o", DATA[::-1], size=len(DATA)) == {"PUT": b"", "GET": DATA, "LIST": b"p/o\0"}[verb]
    assert mock.counts[verb] == 2 and mock.objects["p/o"] == (DATA[::-1] if verb == "PUT" else DATA)


def test_upload_is_repeated_whole_on_a_kept_connection(mock, driver):
    driver.ok("GET", "p/o")
    mock.fail("lose")
    driver.ok("PUT", "new", DATA)
    assert mock.objects["new"] == DATA and mock.received_bytes == 2 * len(DATA)


def test_list_goes_on_after_empty_and_failed_pages(mock, driver):
    mock.objects |= dict.fromkeys(["p/p", "p/q"], b"")
    mock.page_size = 1
    page = "<ListBucketResult>%s<IsTruncated>true</IsTruncated><NextContinuationToken>+/=cC9v</NextContinuationToken></ListBucketResult>"
    for fault in (s3.Reply(200, (page % "<Key>p/a</Key><Key>p/o</Key><Key>x</Key>").encode()), s3.Reply(200, (page % "").encode()), "cut"):
        mock.fail(fault)
    assert driver.names("p/", after="p/a") == (["p/o", "p/p", "p/q"], False)


@VERBS
@each("case", {"denied": ("AccessDenied", "denied"), "expired": ("ExpiredToken", "denied"), "no_bucket": ("NoSuchBucket", "io"),
               "bare_404": (s3.Reply(404), "io"), "not_implemented": ("NotImplemented", "io")})
def test_lasting_faults(mock, driver, verb, case):
    fault, error = case
    mock.fail(fault)
    result = driver.do(verb, "p/o")
    assert result.error == error and (fault if isinstance(fault, str) else "HTTP 404") in result.why
    status = driver.status()
    assert mock.counts[verb] == 1 and status.failing_ns > 0 and status.why == result.why


def test_back_off_grows(mock, driver):
    mock.fail("SlowDown", count=3)
    driver.ok("GET", "p/o")
    times = [request.at for request in mock.requests]
    assert [later - earlier >= least for earlier, later, least in zip(times, times[1:], (0.1, 0.2, 0.4))] == [True] * 3


def test_failing_is_per_verb_and_logged_once(mock, driver):
    fault = mock.fail("AccessDenied", count=math.inf, verb="PUT")
    for _ in range(3):
        assert driver.do("PUT", "new").error == "denied"
        driver.ok("GET", "p/o")
    assert driver.status().failing_ns > 0
    fault.count = 0
    driver.ok("PUT", "new")
    assert driver.do("GET", "absent").error == "missing" and driver.status().failing_ns == 0
    first, second = driver.log().splitlines()
    assert "fail: HTTP 403 AccessDenied" in first and second.endswith("is back")


@pytest.mark.parametrize("skew", [-7200, 1000])
def test_clock_skew(mock, driver, skew):
    for mock.skew in (skew, 0):
        mock.reset_counts()
        driver.ok("PUT", "new", b"x")
        driver.ok("GET", "new")
        assert mock.counts == {"PUT": 2, "GET": 1}
    assert driver.log().count("clock differs") == 2


def test_no_other_address(binary, mock):
    with s3.Mock() as other, Driver(binary, mock.block(), env={"http_proxy": other.url, "ALL_PROXY": other.url, "no_proxy": "", "NO_PROXY": ""}) as driver:
        for status in (301, 307):
            mock.fail(s3.Reply(status, headers={"Location": other.url + "/ringbus/p/o"}))
            result = driver.do("GET", "p/o")
            assert result.error == "io" and "redirect" in result.why
        driver.ok("GET", "p/o")
        assert other.connection_count == 0


def test_text_of_the_endpoint(binary, mock):
    mock.session_token = "a-session-token-" * 9
    with Driver(binary, mock.block()) as driver:
        mock.fail(s3.error("AccessDenied", "one\n[ERR] two \x1b[2J\u202e" + "long " * 150))
        why = driver.do("GET", "p/o").why
        assert why.startswith(r"HTTP 403 AccessDenied: one\n[ERR] two") and why.isprintable() and len(driver.log().splitlines()) == 1
        for secret in (mock.access_key, mock.secret_key, mock.session_token):
            mock.fail(s3.error("AccessDenied", "you sent " + secret))
            assert driver.do("GET", "p/o").why == "HTTP 403 AccessDenied: [REDACTED]"


def test_counts_and_kept_connections(mock, driver):
    for _ in range(5):
        driver.ok("PUT", "new", DATA)
        driver.ok("GET", "new", size=1000)
    driver.ok("DELETE", "new")
    assert driver.status() == (5, 5, 1, 0, 0, 5 * len(DATA), 5000, 0, "")
    assert (mock.connection_count, mock.sent_bytes) == (1, 5000)


def test_reads_pass_uploads(mock, driver):
    fault = mock.fail("hold", count=math.inf, verb="PUT")
    uploads = [driver.submit("PUT", "u/%d" % number, b"x") for number in range(24)]
    assert timing.until(lambda: mock.counts["PUT"] >= 16)
    driver.ok("GET", "p/o")
    assert mock.counts["PUT"] == 16
    fault.count = 0
    mock.release()
    assert {driver.result(number).error for number in uploads} == {"ok"}


def test_uploads_pass_reads(mock, driver):
    mock.fail("hold", count=math.inf, verb="GET")
    reads = [driver.submit("GET", "p/o") for _ in range(100)]
    assert timing.until(lambda: mock.counts["GET"] >= 48)
    driver.ok("PUT", "new")
    assert mock.counts["GET"] - driver.status().failures <= 48
    driver.stop()
    assert {driver.result(number).error for number in reads} == {"io"}


def test_cancel(mock, driver):
    """The tool frees a cancelled request at once, so AddressSanitizer sees any later use."""
    mock.fail("hold", count=48)
    held = [driver.submit("GET", "p/o") for _ in range(48)]
    assert timing.until(lambda: mock.counts["GET"] >= 48)
    assert {driver.cancel(number) for number in held} == {"cancelled"}
    driver.ok("GET", "p/o")
    mock.release()
    chance = random.Random(2)
    for _ in range(30):
        numbers = [driver.submit(chance.choice(["PUT", "GET", "LIST"]), "p/o", DATA, size=len(DATA)) for _ in range(4)]
        driver.result(numbers[0])
        assert {driver.cancel(number) for number in numbers} <= {"ok", "cancelled"}
    assert driver.ok("GET", "p/o", size=len(DATA)) == DATA and driver.status().failing_ns == 0


@pytest.mark.parametrize("knows_crc32c", [False, True])
def test_checksum_is_one_that_the_server_verifies(binary, mock, knows_crc32c):
    mock.knows_crc32c = knows_crc32c
    with Driver(binary, mock.block(), checks=True) as driver:
        assert timing.until(driver.log) and driver.status().failures == 0
        mock.fail("damage")
        driver.ok("PUT", "new", DATA[:300_000])
    assert mock.objects["new"] == DATA[:300_000]
    assert ("content-md5" in mock.requests[-1].headers) != knows_crc32c


def test_server_that_refuses_any_crc32c_gets_md5(binary, mock):
    mock.fail("hold")
    with Driver(binary, mock.block(), checks=True) as driver:
        mock.fail(s3.error("InvalidArgument", status=400), count=2, verb="PUT")
        assert timing.until(lambda: mock.requests)
        mock.release()
        assert timing.until(driver.log) and "verified by MD5" in driver.log()
    assert mock.counts["PUT"] == 3


@pytest.mark.timed
@pytest.mark.waits
def test_gives_up_and_notices_the_return(binary, mock):
    with Driver(binary, mock.block(), checks=True) as driver:
        assert timing.until(driver.log)
        mock.down, began = True, time.monotonic()
        assert driver.do("GET", "p/o").error == "io"
        assert 8 <= time.monotonic() - began < 11 and 8 <= mock.counts["GET"] <= 18
        mock.down, began = False, time.monotonic()
        assert timing.until(lambda: "is back" in driver.log()) and driver.log().count(" fail: ") == 1
        assert 29 < time.monotonic() - began < 32


@pytest.mark.timed
@pytest.mark.waits
def test_stalls(mock, driver):
    mock.fail("hold", verb="GET")
    mock.fail("hold", count=16, verb="PUT")
    began, uploads = time.monotonic(), [driver.submit("PUT", "u/%d" % number) for number in range(17)]
    driver.ok("GET", "p/o")
    assert 4 <= time.monotonic() - began < 6
    assert "occupy all connections" in driver.result(uploads[-1]).why and 10 <= time.monotonic() - began < 12
    assert "silent for 20 s" in driver.result(uploads[0]).why and mock.counts["PUT"] == 16


@pytest.mark.timed
@pytest.mark.waits
def test_slow_bucket(mock, driver):
    mock.delay = 5
    assert driver.ok("GET", "p/o", size=9) == DATA[:9]
