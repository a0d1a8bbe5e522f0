"""S3 servers for tests, all on loopback: a mock with faults, MinIO and SeaweedFS. Needs only the standard library.

    with s3.Mock() as mock:
        start_server("jetstream { %s }" % mock.block(prefix="prod"))
        mock.fail("SlowDown", count=3, verb="PUT")
        del mock.objects["prod/..."]
"""

import base64
import collections
import contextlib
import dataclasses
import email.utils
import hashlib
import hmac
import http.client
import http.server
import json
import os
import pathlib
import re
import socket
import ssl
import subprocess
import threading
import time
import urllib.parse
from collections.abc import Callable, Iterator, Mapping
from datetime import UTC, datetime
from typing import Any, Literal, Self
from xml.sax.saxutils import escape, unescape

Verb = Literal["PUT", "GET", "DELETE", "LIST"]
TOOLS = pathlib.Path(__file__).resolve().parents[2] / "build-tools"
TIME_FORMAT = "%Y%m%dT%H%M%SZ"
LIMIT_S = 120


def quote(text: str, safe: str = "") -> str:
    return urllib.parse.quote(text, safe=safe)


def signature(secret_key: str, region: str, method: str, path: str, query: Mapping[str, str], headers: Mapping[str, str]) -> str:
    """Signature Version 4. `path` and `query` are not escaped; `headers` are those to sign, in lower case."""
    names = sorted(headers)
    canonical = "\n".join([method, quote(path, "/"), "&".join(f"{quote(k)}={quote(v)}" for k, v in sorted(query.items())),
                           *(f"{name}:{headers[name]}" for name in names), "", ";".join(names), headers["x-amz-content-sha256"]])
    scope = [headers["x-amz-date"][:8], region, "s3", "aws4_request"]
    text = "\n".join(["AWS4-HMAC-SHA256", headers["x-amz-date"], "/".join(scope), hashlib.sha256(canonical.encode()).hexdigest()])
    key = b"AWS4" + secret_key.encode()
    for part in [*scope, text]:
        key = hmac.digest(key, part.encode(), "sha256")
    return key.hex()


def crc32c(data: bytes) -> int:
    """Slow: for small objects."""
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    return crc ^ 0xFFFFFFFF


@dataclasses.dataclass
class Endpoint:
    """A server with one bucket, and a small client for it."""

    port: int
    bucket: str = "ringbus"
    region: str = "us-east-1"
    access_key: str = "test-access-key"
    secret_key: str = "test/secret+key"
    session_token: str | None = None
    scheme: str = "http"

    @property
    def url(self) -> str:
        return f"{self.scheme}://127.0.0.1:{self.port}"

    def block(self, **options: str | bool | None) -> str:
        """The object_storage block for this server. `options` add to it or replace; None leaves one out."""
        own = {name: getattr(self, name) for name in ("bucket", "region", "access_key", "secret_key", "session_token")}
        merged = {"endpoint": self.url, **own, **options}
        return "object_storage { %s }" % ", ".join(f"{name}: {json.dumps(value)}" for name, value in merged.items() if value is not None)

    def request(self, method: str, name: str = "", body: bytes = b"", query: Mapping[str, str] | None = None) -> tuple[int, bytes]:
        """Status and body of a request for an object, or for the bucket; without TLS."""
        path, query = f"/{self.bucket}" + (f"/{name}" if name else ""), query or {}
        headers = {"host": f"127.0.0.1:{self.port}", "x-amz-content-sha256": hashlib.sha256(body).hexdigest(),
                   "x-amz-date": datetime.now(UTC).strftime(TIME_FORMAT)}
        if self.session_token:
            headers["x-amz-security-token"] = self.session_token
        headers["authorization"] = "AWS4-HMAC-SHA256 Credential=%s/%s/%s/s3/aws4_request,SignedHeaders=%s,Signature=%s" % (
            self.access_key, headers["x-amz-date"][:8], self.region, ";".join(sorted(headers)),
            signature(self.secret_key, self.region, method, path, query, headers))
        target = quote(path, "/") + ("?" + urllib.parse.urlencode(query, quote_via=urllib.parse.quote) if query else "")
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=LIMIT_S)) as connection:
            connection.request(method, target, body, headers)
            reply = connection.getresponse()
            return reply.status, reply.read()

    def names(self, prefix: str = "") -> list[str]:
        """All names that begin with `prefix`."""
        found: list[str] = []
        while True:
            status, page = self.request("GET", query={"list-type": "2", "prefix": prefix, **({"start-after": found[-1]} if found else {})})
            assert status == 200, page
            found += [unescape(name) for name in re.findall("<Key>(.*?)</Key>", page.decode())]
            if b"<IsTruncated>true" not in page:
                return found


# ---------------------------------------------------------------- the mock

STATUSES = {"AccessDenied": 403, "BadDigest": 400, "ExpiredToken": 400, "InternalError": 500, "InvalidAccessKeyId": 403,
            "InvalidRange": 416, "InvalidToken": 400, "NoSuchBucket": 404, "NoSuchKey": 404, "NotImplemented": 501,
            "RequestTimeTooSkewed": 403, "RequestTimeout": 400, "SignatureDoesNotMatch": 403, "SlowDown": 503}


@dataclasses.dataclass
class Reply:
    status: int
    body: bytes = b""
    headers: dict[str, str] = dataclasses.field(default_factory=dict)


def error(code: str, message: str = "from the mock", status: int | None = None) -> Reply:
    """S3's error document. With `status` 200 it is an error inside a 200."""
    text = f'<?xml version="1.0" encoding="UTF-8"?>\n<Error><Code>{code}</Code><Message>{escape(message)}</Message></Error>'
    return Reply(status or STATUSES[code], text.encode())


@dataclasses.dataclass
class Request:
    verb: Verb
    name: str  # of a list: the prefix
    bucket: str
    query: dict[str, str]
    headers: dict[str, str]
    at: float  # by time.monotonic()


@dataclasses.dataclass
class Fault:
    """See Mock.fail(). Set `count` to 0 to end it."""

    what: str | Reply
    count: float
    verb: Verb | None
    name: str


class Mock(Endpoint):
    """Checks signatures, times and checksums as S3 does. Tests may read and change its attributes while it runs.

    `tls` is a certificate and its key. A connection that is closed costs its client an attempt, or none if libcurl had kept it.
    """

    def __init__(self, tls: tuple[str, str] | None = None, **endpoint: Any) -> None:
        self._server = _Server(self, tls)
        super().__init__(self._server.server_port, scheme="https" if tls else "http", **endpoint)
        self.objects: dict[str, bytes] = {}  # iterate over a copy
        self.delay = 0.0  # seconds before each request is served
        self.down = False  # closes the connection of each request
        self.skew = 0.0  # seconds that its clock is ahead
        self.page_size = 1000
        self.ignores_range = False
        self.knows_crc32c = False  # else it ignores that header, as old servers do; see crc32c()
        self.requests: list[Request] = []  # all that arrived, also while it was down
        self.counts: collections.Counter[Verb] = collections.Counter()
        self.received_bytes = self.sent_bytes = self.connection_count = 0  # bytes of bodies
        self._faults: list[Fault] = []
        self._lock = threading.Lock()
        self._released = threading.Event()
        self._closed = threading.Event()
        threading.Thread(target=self._server.serve_forever, args=(0.02,), daemon=True).start()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self.down = True
        self._closed.set()
        self.release()
        self._server.shutdown()
        self._server.server_close()

    def fail(self, what: str | Reply, count: float = 1, verb: Verb | None = None, name: str = "") -> Fault:
        """Spoils the next `count` requests (math.inf: all) with that verb whose name contains `name`. `what` is one of:

        a code of STATUSES, or a Reply   answers so, and does nothing else
        "lose"                           does the work, and closes the connection without an answer
        "cut"                            closes it in the middle of the answer's body
        "hold"                           serves the request only after release()
        "damage"                         changes a byte of an upload on its way
        """
        assert isinstance(what, Reply) or what in (*STATUSES, "lose", "cut", "hold", "damage"), what
        fault = Fault(what, count, verb, name)
        with self._lock:
            self._faults.append(fault)
        return fault

    def release(self) -> None:
        """Serves the requests that are held."""
        with self._lock:
            self._released.set()
            self._released = threading.Event()

    def drain(self) -> None:
        """Returns when all connections so far have ended, since a client that was killed may have left requests in them."""
        self.request("GET", "none")  # the server accepts connections in their order
        for thread in list(self._server.handlers):
            thread.join(LIMIT_S)

    def damage(self, name: str, offset: int) -> None:
        """Changes one byte of an object."""
        changed = bytearray(self.objects[name])
        changed[offset] ^= 0xFF
        self.objects[name] = bytes(changed)

    def reset_counts(self) -> None:
        with self._lock:
            self.requests.clear()
            self.counts.clear()
            self.received_bytes = self.sent_bytes = self.connection_count = 0

    def _arrive(self, request: Request, body: bytes) -> str | Reply | None:
        """Counts a request, lets it wait, and returns its fault."""
        with self._lock:
            self.requests.append(request)
            self.counts[request.verb] += 1
            self.received_bytes += len(body)
            fault = next((f for f in self._faults if f.count > 0 and f.verb in (None, request.verb) and f.name in request.name), None)
            if fault:
                fault.count -= 1
            released = self._released
        if fault and fault.what == "hold":
            released.wait()
        if self.delay:
            self._closed.wait(self.delay)
        return fault.what if fault else None

    def _refusal(self, method: str, path: str, request: Request) -> Reply | None:
        headers = request.headers
        given = re.fullmatch(r"AWS4-HMAC-SHA256 Credential=(.+)/(\d{8})/(.+)/s3/aws4_request, ?SignedHeaders=(.+), ?Signature=(.+)",
                             headers.get("authorization", ""))
        if not given or given[1] != self.access_key:
            return error("InvalidAccessKeyId")
        signed = {name: headers[name] for name in given[4].split(";")}
        if any(name not in signed for name in headers if name in ("host", "content-md5") or name.startswith("x-amz-")):
            return error("AccessDenied", "a header is not signed")
        if given.group(2, 3, 5) != (headers["x-amz-date"][:8], self.region,
                                    signature(self.secret_key, self.region, method, path, request.query, signed)):
            return error("SignatureDoesNotMatch")
        if headers.get("x-amz-security-token") != self.session_token:
            return error("InvalidToken")
        signed_at = datetime.strptime(headers["x-amz-date"], TIME_FORMAT).replace(tzinfo=UTC).timestamp()
        if abs(time.time() + self.skew - signed_at) > 900:
            return error("RequestTimeTooSkewed")
        return error("NoSuchBucket") if request.bucket != self.bucket else None

    def _put(self, request: Request, body: bytes) -> Reply:
        md5 = hashlib.md5(body).digest()
        sums = {"content-md5": lambda: md5}
        if self.knows_crc32c:
            sums["x-amz-checksum-crc32c"] = lambda: crc32c(body).to_bytes(4, "big")
        if any(base64.b64decode(request.headers[name]) != sums[name]() for name in sums if name in request.headers):
            return error("BadDigest")
        self.objects[request.name] = body
        return Reply(200, headers={"ETag": f'"{md5.hex()}"'})

    def _get(self, request: Request, _: bytes) -> Reply:
        body = self.objects.get(request.name)
        wanted = re.fullmatch(r"bytes=(\d+)-(\d+)", request.headers.get("range", ""))
        if body is None:
            return error("NoSuchKey")
        if not wanted or self.ignores_range:
            return Reply(200, body, {"ETag": '"mock"'})
        first, last = int(wanted[1]), min(int(wanted[2]), len(body) - 1)
        if first > last:
            return error("InvalidRange")
        return Reply(206, body[first:last + 1], {"ETag": '"mock"', "Content-Range": f"bytes {first}-{last}/{len(body)}"})

    def _delete(self, request: Request, _: bytes) -> Reply:
        self.objects.pop(request.name, None)
        return Reply(204)

    def _list(self, request: Request, _: bytes) -> Reply:
        token = request.query.get("continuation-token")
        after = base64.b64decode(token.removeprefix("+/=")).decode() if token else request.query.get("start-after", "")
        names = sorted(name for name in list(self.objects) if name.startswith(request.name) and name > after)
        page = names[:min(self.page_size, int(request.query.get("max-keys", 1000)))]
        parts = [f"<Contents><Key>{escape(name)}</Key></Contents>" for name in page]
        parts.append(f"<IsTruncated>{'true' if page != names else 'false'}</IsTruncated>")
        if page != names:  # with characters that a client must escape
            parts.append(f"<NextContinuationToken>+/={base64.b64encode(page[-1].encode()).decode()}</NextContinuationToken>")
        return Reply(200, f"<ListBucketResult><KeyCount>{len(page)}</KeyCount>{''.join(parts)}</ListBucketResult>".encode())


class _Server(http.server.ThreadingHTTPServer):
    request_queue_size = 256

    def __init__(self, mock: Mock, tls: tuple[str, str] | None) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.mock = mock
        self.handlers: list[threading.Thread] = []
        if tls:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(*tls)
            self.socket = context.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)

    def process_request(self, request: Any, client_address: Any) -> None:
        thread = threading.Thread(target=self.process_request_thread, args=(request, client_address), daemon=True)
        self.handlers = [*filter(threading.Thread.is_alive, self.handlers), thread]
        thread.start()


class _Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: _Server

    def handle(self) -> None:
        with self.server.mock._lock:
            self.server.mock.connection_count += 1
        with contextlib.suppress(OSError):  # the client has gone, or does not trust the certificate
            super().handle()

    def log_message(self, format: str, *args: Any) -> None:
        pass

    def read_request(self) -> tuple[str, Request]:
        """A host "NAME.localhost" names the bucket."""
        headers = {name.lower(): value for name, value in self.headers.items()}
        escaped, _, parameters = self.path.partition("?")
        path, query = urllib.parse.unquote(escaped), dict(urllib.parse.parse_qsl(parameters, keep_blank_values=True))
        hosted = re.match(r"(.+)\.localhost\b", headers["host"])
        bucket, _, name = (hosted[1] + path if hosted else path[1:]).partition("/")
        verbs: dict[str, Verb] = {"PUT": "PUT", "DELETE": "DELETE", "GET": "GET" if name else "LIST"}
        return path, Request(verbs[self.command], name or query.get("prefix", ""), bucket, query, headers, time.monotonic())

    def serve(self) -> None:
        mock = self.server.mock
        path, request = self.read_request()
        length = int(request.headers.get("content-length", 0))
        body = self.rfile.read(length)
        fault = mock._arrive(request, body)
        self.close_connection = True
        if mock.down or len(body) < length:
            return
        if fault == "damage":
            body = bytes([body[0] ^ 1]) + body[1:]
        work = {"PUT": mock._put, "GET": mock._get, "DELETE": mock._delete, "LIST": mock._list}[request.verb]
        reply = (fault if isinstance(fault, Reply) else error(fault) if fault in STATUSES
                 else mock._refusal(self.command, path, request) or work(request, body))
        if fault == "lose":
            return
        sent = reply.body[:len(reply.body) // 2] if fault == "cut" else reply.body
        with mock._lock:
            mock.sent_bytes += len(sent)
        self.send_response_only(reply.status)
        self.send_header("Date", email.utils.formatdate(time.time() + mock.skew, usegmt=True))
        for name, value in {"Content-Length": str(len(reply.body)), **reply.headers}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(sent)
        self.close_connection = fault == "cut"

    do_PUT = do_GET = do_DELETE = serve


# ---------------------------------------------------------------- real servers

def program(package: Literal["minio-server", "seaweedfs"]) -> pathlib.Path | None:
    """What ./dev has installed of that package; None: the test is to be skipped."""
    path = TOOLS / package / "bin" / {"minio-server": "minio", "seaweedfs": "weed"}[package]
    return path if path.exists() else None


def _free_ports(count: int) -> list[int]:
    with contextlib.ExitStack() as stack:
        return [stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(count)]


@contextlib.contextmanager
def _running(command: list[Any], variables: dict[str, str], folder: pathlib.Path, endpoint: Endpoint) -> Iterator[Endpoint]:
    """Yields when the bucket has taken an object. The server's output is in `folder`/log."""
    def is_ready() -> bool:
        with contextlib.suppress(OSError, http.client.HTTPException):
            # Two writes, because a new SeaweedFS lets the second wait for 20 s.
            return (endpoint.request("PUT")[0] in (200, 409) and all(endpoint.request("PUT", "ready", b"?")[0] == 200 for _ in range(2))
                    and endpoint.request("DELETE", "ready")[0] == 204)
        return False

    log = folder / "log"
    with log.open("ab") as out:
        process = subprocess.Popen(command, env={"HOME": str(folder), "PATH": os.defpath, **variables}, cwd=folder,
                                   stdin=subprocess.DEVNULL, stdout=out, stderr=out)
    try:
        deadline = time.monotonic() + LIMIT_S
        while not is_ready():
            assert process.poll() is None and time.monotonic() < deadline, log.read_text()[-4000:]
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(0.1)
        yield endpoint
    finally:
        process.kill()
        process.wait()


def minio(folder: pathlib.Path, port: int = 0) -> contextlib.AbstractContextManager[Endpoint]:
    """Runs MinIO in `folder`. With the same folder and port it comes back with its objects."""
    endpoint = Endpoint(port or _free_ports(1)[0])
    (folder / "data").mkdir(parents=True, exist_ok=True)
    variables = {"MINIO_ROOT_USER": endpoint.access_key, "MINIO_ROOT_PASSWORD": endpoint.secret_key, "MINIO_UPDATE": "off",
                 "MINIO_CALLHOME_ENABLE": "off", "MINIO_BROWSER": "off"}
    return _running([program("minio-server"), "server", "--quiet", "--address", f"127.0.0.1:{endpoint.port}", "data"],
                    variables, folder, endpoint)


def seaweedfs(folder: pathlib.Path, port: int = 0) -> contextlib.AbstractContextManager[Endpoint]:
    """Runs SeaweedFS in `folder`."""
    parts = [f"{part}.port{kind}" for part in ("s3", "master", "volume", "filer") for kind in ("", ".grpc")]
    ports = dict(zip(parts, _free_ports(len(parts))))
    ports["s3.port"] = port or ports["s3.port"]
    endpoint = Endpoint(ports["s3.port"])
    (folder / "data").mkdir(parents=True, exist_ok=True)
    (folder / "s3.json").write_text(json.dumps({"identities": [{
        "name": "test", "actions": ["Admin"], "credentials": [{"accessKey": endpoint.access_key, "secretKey": endpoint.secret_key}]}]}))
    return _running([program("seaweedfs"), "server", "-dir=data", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false",
                     "-volume.max=32", "-s3", "-s3.config=s3.json", "-s3.port.iceberg=0",
                     f"-filer.localSocket={folder}/filer.sock", f"-s3.localSocket={folder}/s3.sock",
                     *(f"-{part}={number}" for part, number in ports.items())], {}, folder, endpoint)


SERVERS: dict[str, Callable[..., contextlib.AbstractContextManager[Endpoint]]] = {"minio-server": minio, "seaweedfs": seaweedfs}
