"""Configuration files against the real nats-server's -t: the same verdict, text, place and digest.

The files are the records of configs/*.txt, separated by lines of "---". A record that is meant to differ begins with
"#! TEXT": ringbus must then say TEXT (or "valid"). Where nats-server's message has no place, ringbus's place is not
compared. nats-server's answers are in expected/configs.json, under a digest of the file; with $NATS_SERVER it is asked
instead, and --record writes its answers there.
"""

import hashlib
import re
import subprocess

import pytest

from harness import TESTS, checks
from harness import server as servers
from harness.marks import each

PLACE = re.compile(r"^t\.conf:\d+:\d+: ")
PARSE_PLACE = re.compile(r" \(t\.conf:\d+:\d+\)$")
KINDS = {"true or false": "bool", "a whole number": "int64", "a fraction": "float64", "a date": "time.Time", "a text": "string",
         "a list": "[]interface {}", "a block": "map[string]interface {}"}
WRONG_KIND = re.compile(r'"[^"]*" takes (%s), not (%s)(; [a-z ]+ quotes)?$' % (("|".join(KINDS),) * 2))
# What ringbus adds to nats-server's words.
HINT = re.compile(r'; did you mean "\w+"\?$|; put it in quotes with its unit, .*|; write a size as in .*| The { of line \d+ has no }\.')
ORACLE_TRIES = 20
DIGEST = re.compile(r"is valid \((sha256:[0-9a-f]{64})\)")


def records():
    for path in sorted(TESTS.glob("interop/configs/*.txt")):
        for number, text in enumerate(path.read_text().split("\n---\n"), 1):
            text = text.strip("\n")
            if text:
                yield f"{path.stem} {number}", text + "\n"


def check(binary, folder):
    """Exit code, digest, and the lines of the complaint."""
    code, output = servers.try_config(binary, "t.conf", folder)
    digest = DIGEST.search(output)
    lines = [line for line in output.split(": ", 1)[-1].splitlines() if line]
    return code, digest.group(1) if digest else "", [] if digest else lines


def as_go_says(line):
    """A value of the wrong kind: nats-server has the words of Go's failed type assertion, without the option."""
    return WRONG_KIND.sub(lambda found: "interface conversion: interface {} is %s, not %s" % (KINDS[found[2]], KINDS[found[1]]), line)


def same_lines(ours, theirs):
    if len(ours) != len(theirs):
        return False
    left = [as_go_says(HINT.sub("", PARSE_PLACE.sub("", line))) for line in ours]
    for line in theirs:
        match = [mine for mine in left if mine == line or
                 (not PLACE.match(line) and PLACE.sub("", mine) == line)]
        if not match:
            return False
        left.remove(match[0])
    return True


def compare(text, ours, theirs):
    """What differs, or None."""
    if text.startswith("#! "):
        wanted = text.splitlines()[0][3:]
        said = "valid" if ours[0] == 0 else "\n".join(ours[2])
        return None if wanted in said else f"says {said!r}, not {wanted!r}"
    if ours[0] != theirs[0]:
        return f"exit {ours[0]} {ours[2]}, nats-server exit {theirs[0]} {theirs[2]}"
    if ours[1] != theirs[1]:
        return f"digest {ours[1]}, nats-server's {theirs[1]}"
    if not same_lines(ours[2], theirs[2]):
        return f"says {ours[2]}, nats-server {theirs[2]}"
    return None


@pytest.fixture(scope="module")
def with_certificate(tmp_path_factory):
    folder = tmp_path_factory.mktemp("configs")
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt",
                           "ec_paramgen_curve:P-256", "-nodes", "-keyout", "key.pem", "-out",
                           "cert.pem", "-days", "2", "-subj", "/CN=localhost"],
                          cwd=folder, capture_output=True, check=True)
    subprocess.run(["openssl", "ecparam", "-name", "prime256v1", "-genkey", "-noout", "-out",
                    "other.pem"], cwd=folder, capture_output=True, check=True)
    return folder


def key_of(text):
    return hashlib.sha256(text.encode()).hexdigest()[:10]


def ask_oracle(oracle, folder, text, ours):
    """Which of several faults nats-server names depends on the order of a map: its answer that is like ours, or its last one."""
    for _ in range(ORACLE_TRIES):
        theirs = check(oracle, folder)
        if compare(text, ours, theirs) is None:
            break
    return theirs


@pytest.fixture(scope="module")
def answers():
    """What nats-server says about each file, by key_of()."""
    recorded = checks.recording("configs")
    yield recorded
    if checks.RECORD:
        checks.write_recording("configs", {key: recorded[key] for _, text in records() if (key := key_of(text)) in recorded})


@each("text", dict(records()))
def test_file(text, binary, oracle, with_certificate, answers):
    differs = text.startswith("#! ")
    (with_certificate / "t.conf").write_text(text)
    ours = check(binary, with_certificate)
    if oracle and not differs:
        answers[key_of(text)] = ask_oracle(oracle, with_certificate, text, ours)
    assert differs or key_of(text) in answers, "nothing is recorded for it"
    problem = compare(text, ours, answers.get(key_of(text)))
    assert problem is None, "%r\n%s" % (text, problem)


@pytest.mark.parametrize("text, said", [
    ("max_paylod: 1", 'unknown field "max_paylod"; did you mean "max_payload"?'),
    ("PROT: 1", 'did you mean "port"?'),
    ("jetstream { stroe_dir: x }", 'did you mean "store_dir"?'),
    ("tls { certfile: x }", 'did you mean "cert_file"?'),
    ("accounts { A { users: [{ user: a, pasword: b }] } }", 'did you mean "password"?'),
    ("accounts { A { exports: [{ stream: a, acounts: [] }] } }", 'did you mean "accounts"?'),
    ("leafnodes { authorization { timout: 1 } }", 'did you mean "timeout"?'),
    ("ocsp { mod: always }", 'did you mean "mode"?'),
    ("elephant: 1", 'unknown field "elephant"\n'),
    ("x" * 5000 + ": 1", "unknown field"),
    ('jetstream { max_file: "10GB" }', "write a size as in 10GB, without quotes"),
    ("ping_interval: 2m", 'put it in quotes with its unit, as in "2m"'),
    ("port: 1\naccounts {\n A {\n }\n\n", "The { of line 2 has no }."),
], ids=lambda value: value[:20])
def test_hints(binary, tmp_path, text, said):
    (tmp_path / "t.conf").write_text(text)
    assert said in servers.try_config(binary, "t.conf", tmp_path)[1]


def test_unknown_flag(binary):
    done = subprocess.run([binary, "--stor_dir", "x"], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    assert done.stdout.endswith('flag provided but not defined: -stor_dir; did you mean "--store_dir"?\n'), "the error does not follow the usage"
