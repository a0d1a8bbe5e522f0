"""A certificate authority with an OCSP responder on loopback, whose answers a test chooses. The `openssl` program makes and signs."""

import base64
import hashlib
import http.server
import os
import ssl
import subprocess
import tempfile
import threading
import time
import urllib.parse

from harness import timing

SIGNATURES = {  # the options of `openssl dgst` and the AlgorithmIdentifier; all but the first need an RSA key
    "ecdsa": ("-sha256", "300a06082a8648ce3d040302"),
    "sha256": ("-sha256", "300d06092a864886f70d01010b0500"),
    "md5": ("-md5", "300d06092a864886f70d0101040500"),
    "pss": ("-sha256 -sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:20 -sigopt rsa_mgf1_md:sha1",
            "301e06092a864886f70d01010a3011a00f300d06096086480165030402010500"),
    "pss-md5": ("-md5 -sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:20 -sigopt rsa_mgf1_md:sha1",
                "301d06092a864886f70d01010a3010a00e300c06082a864886f70d02050500"),
}
P256 = "-newkey ec -pkeyopt ec_paramgen_curve:P-256"
BASIC_RESPONSE = bytes.fromhex("06092b0601050507300101")
MUST_STAPLE, OCSP_SIGNER, AUTHORITY = "tlsfeature=status_request", "extendedKeyUsage=OCSPSigning", "basicConstraints=CA:true"


def openssl(*words, data=b""):
    return subprocess.run(["openssl", *words], input=data, capture_output=True, timeout=timing.LIMIT, check=True).stdout


def der(tag, *parts):
    body = b"".join(parts)
    size = len(body).to_bytes((len(body).bit_length() + 7) // 8 or 1, "big")
    return bytes([tag]) + (size if len(body) < 128 else bytes([128 + len(size)]) + size) + body


def inside(encoded):
    """The content of the value at the front."""
    count = encoded[1] - 128 if encoded[1] > 128 else 0
    size = int.from_bytes(encoded[2:2 + count], "big") if count else encoded[1]
    return encoded[2 + count:2 + count + size]


def member(sequence, index):
    rest = inside(sequence)
    for _ in range(index):
        rest = rest[len(der(0, inside(rest))):]
    return rest


def extension(critical):
    """Extensions of a response, with one that nobody knows."""
    return der(0xa1, der(0x30, der(0x30, der(6, b"\x88\x37\x01"), der(1, b"\xff") if critical else b"", der(4, der(5)))))


def moment(offset):
    return der(0x18, time.strftime("%Y%m%d%H%M%SZ", time.gmtime(time.time() + offset)).encode())


class Cert:
    """Set `status`, the times (seconds from now) and `signer`; or `reply`, an HTTP status with a body, or None to hang up."""

    def __init__(self, folder, name, serial, issuer):
        self.file, self.key, self.serial, self.issuer = "%s/%s.pem" % (folder, name), "%s/%s.key" % (folder, name), serial, issuer
        self.status, self.this_update, self.next_update, self.signer = "good", -60, 3600, issuer
        self.reply = ()
        self.signature, self.single_extensions, self.extensions = "ecdsa", b"", b""
        self.named = None  # the certificate that the response is about, if another
        self.requests = 0
        self.gate = threading.Event()  # answers wait while it is cleared
        self.gate.set()

    def der(self):
        with open(self.file, encoding="ascii") as file:
            return ssl.PEM_cert_to_DER_cert(file.read())

    def response(self, cert_id):
        if self.named:
            cert_id = cert_id[:-1] + bytes([self.named.serial])
        status = {"good": b"\x80\x00", "revoked": der(0xa1, moment(-60)), "unknown": b"\x82\x00"}[self.status]
        single = der(0x30, der(0x30, cert_id), status, moment(self.this_update),
                     b"" if self.next_update is None else der(0xa0, moment(self.next_update)), self.single_extensions)
        signer = self.signer.der()
        key = inside(member(member(inside(signer), 6), 1))[1:]
        data = der(0x30, der(0xa2, der(4, hashlib.sha1(key).digest())), moment(0), der(0x30, single), self.extensions)
        options, algorithm = SIGNATURES[self.signature]
        signature = openssl("dgst", *options.split(), "-sign", self.signer.key, data=data)
        basic = der(0x30, data, bytes.fromhex(algorithm), der(3, b"\0", signature), b"" if self.signer is self.issuer else der(0xa0, der(0x30, signer)))
        return der(0x30, b"\x0a\x01\x00", der(0xa0, der(0x30, BASIC_RESPONSE, der(4, basic))))


class Handler(http.server.BaseHTTPRequestHandler):
    def answer(self, request):
        cert_id = inside(inside(inside(inside(inside(request)))))
        authority = self.server.authority  # type: ignore[attr-defined]
        cert = authority.certs[cert_id[-1]]
        with authority.lock:
            cert.requests += 1
        cert.gate.wait(timing.LIMIT)
        if cert.reply is not None:
            self.send(*(cert.reply or (200, cert.response(cert_id))))

    def send(self, code, body, *header):
        self.send_response(code)
        self.send_header("Content-Length", str(len(body)))
        if header:
            self.send_header(*header)
        self.end_headers()
        self.wfile.write(body)

    def parse_request(self):
        return super().parse_request() and not self.server.authority.proxy(self)  # type: ignore[attr-defined]

    def do_GET(self):
        if self.path.startswith("/moved/"):
            self.send(302, b"", "Location", self.path.removeprefix("/moved"))
        else:
            self.answer(base64.b64decode(urllib.parse.unquote(self.path[1:])))

    def do_POST(self):
        request = self.rfile.read(int(self.headers["Content-Length"]))
        if self.path == "/":
            self.answer(request)
        else:
            self.send(405, b"")

    def log_message(self, *unused):
        pass


class Listener(http.server.ThreadingHTTPServer):
    request_queue_size = 256

    def handle_error(self, *unused):
        """A server hangs up on an answer that is late or too long."""


class Authority:
    """A context manager; `folder` is the test's to use. `proxy` sees each request's handler first, and returns true if it has answered."""

    def __init__(self):
        self.proxy = lambda handler: False
        self.directory = tempfile.TemporaryDirectory(prefix="interop-ocsp-")
        self.folder, self.certs, self.lock = self.directory.name, {}, threading.Lock()
        self.listener = Listener(("127.0.0.1", 0), Handler)
        self.listener.authority = self  # type: ignore[attr-defined]
        self.url = "http://127.0.0.1:%d" % self.listener.server_port
        self.root = None
        self.root = self.issue("root", AUTHORITY, url="")

    def __enter__(self):
        threading.Thread(target=self.listener.serve_forever, args=(timing.POLL,), daemon=True).start()
        return self

    def __exit__(self, *unused):
        for cert in self.certs.values():
            cert.gate.set()
        self.listener.shutdown()
        self.listener.server_close()
        self.directory.cleanup()

    def issue(self, name, *extensions, url=None, issuer=None, options=P256):
        """`url`: of the responder in the certificate, by default this one; "" for none."""
        cert = Cert(self.folder, name, len(self.certs) + 1, issuer or self.root)
        self.certs[cert.serial] = cert
        url = self.url if url is None else url
        named = [*extensions, "subjectAltName=DNS:localhost,IP:127.0.0.1", *(["authorityInfoAccess=OCSP;URI:" + url] if url else [])]
        openssl("req", "-x509", "-config", os.devnull, *options.split(), "-noenc", "-keyout", cert.key,
                "-out", cert.file, "-subj", "/O=Test/CN=" + name, "-set_serial", str(cert.serial),
                *(("-CA", cert.issuer.file, "-CAkey", cert.issuer.key) if cert.issuer else ()),
                *(word for extension in named for word in ("-addext", extension)))
        return cert

    def tls(self, cert, more=""):
        return 'tls { cert_file: "%s", key_file: "%s", ca_file: "%s", %s }\n' % (cert.file, cert.key, self.root.file, more)

    def context(self, cert=None, version=ssl.TLSVersion.TLSv1_3):
        """A client's."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(self.root.file)
        context.maximum_version = version
        if cert:
            context.load_cert_chain(cert.file, cert.key)
        return context
