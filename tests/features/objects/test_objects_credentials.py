"""Sources of credentials, each with a mock on loopback; the proxy, and the headers of uploads."""

import http.server
import json
import os
import threading
import urllib.parse
from datetime import UTC, datetime, timedelta

import pytest

from harness.buckets import LOCAL, fill, server_of, wait_offloaded
from harness.checks import until
from harness.jetstream import Js
from harness.server import Server, try_config

NO_KEYS = {"access_key": None, "secret_key": None}
READY = "is ready; uploads"
ROLES = "/latest/meta-data/iam/security-credentials/"


@pytest.fixture(autouse=True)
def no_variables(monkeypatch, folder):
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("HOME", str(folder))


def issued(mock, token_key="Token"):
    return {"Version": 1, "AccessKeyId": mock.access_key, "SecretAccessKey": mock.secret_key, token_key: mock.session_token,
            "Expiration": (datetime.now(UTC) + timedelta(seconds=2)).strftime("%Y-%m-%dT%H:%M:%SZ")}


def answer_of(mock, method, path, headers, form):
    """As STS, a container's agent and an instance's metadata service. None: refused."""
    if (method, path) == ("POST", "/") and form.items() >= {"WebIdentityToken": "a+b", "RoleArn": "arn:aws:iam::1:role/r"}.items():
        return "<Credentials>%s</Credentials>" % "".join(f"<{key}>{value}</{key}>" for key, value in issued(mock, "SessionToken").items())
    if (method, path) == ("PUT", "/latest/api/token") and headers["X-aws-ec2-metadata-token-ttl-seconds"]:
        return "session"
    if path.startswith(ROLES) and headers["X-aws-ec2-metadata-token"] == "session":
        return "role\n" if path == ROLES else json.dumps(issued(mock))
    return json.dumps(issued(mock)) if path == "/container" and headers["Authorization"] == "a+b" else None


@pytest.fixture
def service(mock):
    class Handler(http.server.BaseHTTPRequestHandler):
        def log_message(self, *_):
            pass

        def serve(self):
            form = dict(urllib.parse.parse_qsl(self.rfile.read(int(self.headers.get("content-length", 0))).decode()))
            body = answer_of(mock, self.command, self.path, self.headers, form)
            running.paths.append(self.path)
            self.send_response(403 if body is None else 200)
            self.end_headers()
            self.wfile.write((body or "<Error><Code>AccessDenied</Code><Message>a+b</Message></Error>").encode())

        do_GET = do_PUT = do_POST = serve

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as running:
        running.url, running.paths = "http://127.0.0.1:%d" % running.server_port, []
        threading.Thread(target=running.serve_forever, args=(0.02,), daemon=True).start()
        yield running
        running.shutdown()


@pytest.mark.parametrize("source", ["file", "process", "config_file", "web_identity", "container", "instance"])
def test_credentials_are_renewed(binary, folder, mock, service, monkeypatch, source):
    def rotate(token):
        mock.session_token = token
        (folder / "next").write_text(json.dumps(issued(mock, "SessionToken")) if source != "file" else
                                     f"[default]\naws_access_key_id={mock.access_key}\naws_secret_access_key={mock.secret_key}\naws_session_token={token}")
        (folder / "next").replace(folder / "issued")
    rotate("first-token")
    (folder / "token").write_text("a+b\n")
    (folder / "config").write_text(f"[profile own]\ncredential_process = cat '{folder}/issued'\n")
    variables = {"AWS_EC2_METADATA_SERVICE_ENDPOINT": service.url + "/", "AWS_ENDPOINT_URL_STS": service.url} | {
        "config_file": {"AWS_CONFIG_FILE": f"{folder}/config", "AWS_PROFILE": "own"},
        "web_identity": {"AWS_WEB_IDENTITY_TOKEN_FILE": f"{folder}/token", "AWS_ROLE_ARN": "arn:aws:iam::1:role/r"},
        "container": {"AWS_CONTAINER_CREDENTIALS_FULL_URI": service.url + "/container", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": f"{folder}/token"},
    }.get(source, {})
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    options = {"file": {"credentials_file": f"{folder}/issued"}, "process": {"credential_process": f"cat '{folder}/issued'"},
               "instance": {"instance_role": True}}.get(source, {})
    with server_of(binary, folder / "store", mock, **NO_KEYS, session_token=None, **options) as server, Js(server) as js:
        server.wait_log(READY)
        rotate("second-token")
        js.stream("S", metadata={LOCAL: "0"})
        fill(js, [1])
        wait_offloaded(js)
        assert "-token" not in server.log() and mock.secret_key not in server.log()
    assert bool(service.paths) == (source in ("web_identity", "container", "instance"))
    assert any(path.startswith("/latest") for path in service.paths) == (source == "instance")


@pytest.mark.parametrize("source", ["credential_process", "instance_role"])
def test_a_reload_changes_the_source(binary, folder, mock, service, monkeypatch, source):
    mock.session_token = "token"
    (folder / "issued").write_text(json.dumps(issued(mock, "SessionToken")))
    monkeypatch.setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", service.url)

    def config(**options):
        return 'jetstream { store_dir: "%s/store", %s }' % (folder, mock.block(**options))
    with Server(binary, config=config(secret_key="wrong")) as server:
        server.wait_log("SignatureDoesNotMatch")
        value = f"cat '{folder}/issued'" if source == "credential_process" else True
        assert "Failed" not in server.reload(config(**NO_KEYS, session_token=None, **{source: value}))
        server.wait_log(READY)


@pytest.mark.parametrize(("command", "words"), [("exit 3", "it has exited with 3"), ("printf hidden", "its answer is no JSON object"),
                                                ("echo '{}'", 'its answer lacks "Version": 1')])
def test_a_process_that_fails_is_named(binary, folder, mock, command, words):
    with server_of(binary, folder / "store", mock, **NO_KEYS, credential_process=command) as server:
        server.wait_log("no credentials from credential_process: " + words)
        assert "hidden" not in server.log() and not mock.requests


def test_a_process_that_hangs_does_not_delay_the_stop(binary, folder, mock):
    with server_of(binary, folder / "store", mock, **NO_KEYS, credential_process=f"touch '{folder}/runs'; sleep 100") as server:
        until("the process", (folder / "runs").exists)
        assert server.stop() == 0


@pytest.mark.parametrize(("variables", "block", "words"), [
    ({}, {}, "set instance_role: true"), ({"AWS_ROLE_ARN": "r"}, {}, "assumes no other role"),
    ({"AWS_CONTAINER_CREDENTIALS_FULL_URI": "http://agent.invalid/x"}, {}, "needs https"),
    ({}, {"credential_process": "true", "instance_role": True}, "give only one"),
    ({}, {"storage_class": "glacier"}, "GLACIER is not supported"), ({}, {"server_side_encryption": "SSE-C"}, "is none of"),
    ({}, {"proxy": "socks5://hidden@localhost:1"}, "proxy is not http"), ({}, {"kms_key_id": "k"}, "needs server_side_encryption")])
def test_what_is_refused(binary, folder, mock, monkeypatch, variables, block, words):
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    (folder / "t.conf").write_text("jetstream { %s }" % mock.block(**NO_KEYS, **block))
    code, said = try_config(binary, "t.conf", folder)
    assert code == 1 and words in said and "hidden" not in said


def test_only_the_block_turns_the_proxy_on(binary, folder, mock, service, monkeypatch):
    monkeypatch.setenv("http_proxy", service.url)
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    with server_of(binary, folder / "store", mock) as server:
        server.wait_log(READY)
    assert not service.paths
    with server_of(binary, folder / "store", mock, proxy=service.url):
        until("the proxy", lambda: any(path.startswith(mock.url + "/ringbus/prod/") for path in service.paths))


def test_class_and_encryption_of_uploads(binary, folder, mock):
    with (server_of(binary, folder / "store", mock, storage_class="standard-ia", server_side_encryption="aws:kms", kms_key_id="alias/k") as server,
          Js(server) as js):
        js.stream("S", metadata={LOCAL: "0"})
        fill(js, [1])
        wait_offloaded(js)
        until("a manifest", lambda: any("/manifests/" in name for name in list(mock.objects)))
    puts = [one for one in mock.requests if one.verb == "PUT" and "/check-" not in one.name]
    assert {(one.headers["x-amz-server-side-encryption"], one.headers["x-amz-server-side-encryption-aws-kms-key-id"]) for one in puts} == {("aws:kms", "alias/k")}
    assert {("/objects/" in one.name, one.headers.get("x-amz-storage-class")) for one in puts} == {(True, "STANDARD_IA"), (False, None)}
