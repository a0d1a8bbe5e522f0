#!/usr/bin/env python3
"""check_flags.py RINGBUS [--new] [FLAGS_FILE...]: does each command line of an earlier release still do what it did?

Each release's file begins with the lines of the one before. --new leaves those to that file, for a caller that checks all files.

  prints TEXT          ends with code 0 and prints TEXT
  info KEY VALUE       starts; what clients are told has this value
  url KIND TEXT        starts; the ports file has such an address
  log PATTERN          starts; the log has this after a client was there
  file NAME PATTERN    starts; this file in @DIR@ has this
  udp PATTERN          starts; a syslog server at @UDP@ hears this
  login OPTIONS        starts; lets in who connects with these options, and nobody without
  exits CODE           ends with this code
  writes NAME          ends with code 0, and has written this file in @DIR@
  varz PATH VALUE      starts; /varz has this value, at a path like cluster.name
  route KEY VALUE      starts; who dials the port @PORT@ is told this value
  joins ARGUMENTS      starts; a second server with these arguments gets its messages, and each tells clients of the other
  joins quietly ARGUMENTS   the same, but the first tells clients of no server
  other log PATTERN    ends with code 0, and the server that runs as @PID@ logs this
  other ends CODE      the same, and that server ends with this code
@NATS@ is a store of nats-server with the stream 'APP > FEW'. @OWN@ is a stopped store of ringbus with '$G > FEW', and @AES@/aes an encrypted one.
@FAR@/own is one whose '$G > FAR' is in the bucket of @DIR@/bucket.conf, and @MANIFEST@ is a manifest there.
"""
import glob, json, os, re, shutil, socket, subprocess, sys, tarfile, time

import s3
from check_store import unpack
from kit import HERE, LIMIT, Client, Refused, Server, expect, held_port, until

FILES = sorted(glob.glob(os.path.join(HERE, "flags-*.txt")))
GOOD = 'max_payload: 5000\n'
OTHERS = {"changed.conf": 'max_payload: 6000\n', "renamed.conf": GOOD + 'server_name: renamed\n', "key.conf": 'jetstream { key: "no secret" }\n',
          "bucket.conf": 'jetstream { object_storage { @BUCKET@, prefix: "site/one" } }\n'}  # in @DIR@, beside good.conf
STORES = {"OWN": "store-e4f690b-mishaps.tar.gz", "AES": "store-e4f690b-aes.tar.gz", "FAR": "store-7a3c307-bucket.tar.gz"}


def has(path, pattern):
    """Waits until a file has what the pattern says."""
    end = time.monotonic() + LIMIT
    while True:
        found = ""
        if os.path.exists(path):
            with open(path, errors="replace") as f:
                found = f.read()
            if re.search(pattern, found, re.M):
                return
        expect(time.monotonic() < end, '%s has no "%s": %s' % (os.path.basename(path), pattern, found[-200:]))
        time.sleep(0.02)


def run(binary, arguments, folder, code=0):
    program = binary
    if arguments[0] == "nats-server":
        program, arguments = os.path.join(folder, "nats-server"), arguments[1:]
        if not os.path.lexists(program):
            os.symlink(binary, program)
    done = subprocess.run([program, *arguments], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=LIMIT, check=False)
    text = done.stdout.decode(errors="replace")
    expect(done.returncode == code, "exit code %d: %s" % (done.returncode, text[-300:]))
    return text


def told(port):
    """The INFO that a server says first."""
    with socket.create_connection(("127.0.0.1", port), LIMIT) as s, s.makefile("rb") as lines:
        return json.loads(lines.readline()[5:])


def joins(binary, first, arguments):
    quietly = arguments[0] == "quietly"
    with Server(binary, None, arguments[quietly:]) as second, Client(first.port) as speaker, Client(second.port) as listener:
        sid = listener.subscribe("across")

        def arrives():
            speaker.publish("across", "hello")
            expect(listener.wait(sid, 1, 0.05), "no message reaches the second server: " + second.tail())

        until(arrives)
        if quietly:
            expect("connect_urls" not in told(first.port), "clients are told of servers")
        else:
            until(lambda: expect("127.0.0.1:%d" % second.port in told(first.port).get("connect_urls", []), "clients are not told of the second server"))


def store_of_nats(folder):
    """nats-server's own files from the archive of a take-over."""
    if not os.path.exists(os.path.join(folder, "nats")):
        with tarfile.open(os.path.join(HERE, "store-967e7b5-taken.tar.gz"), "r|gz") as packed:
            for entry in packed:
                if entry.isfile() and entry.name.startswith("store/APP/jetstream/APP/"):
                    path = os.path.join(folder, "nats", os.path.relpath(entry.name, "store/APP"))
                    os.makedirs(os.path.dirname(path), exist_ok=True)
                    with open(path, "wb") as f:
                        f.write(packed.extractfile(entry).read())
    return os.path.join(folder, "nats")


def store_of(folder, name):
    if name == "NATS":
        return store_of_nats(folder)
    if name == "MANIFEST":
        return s3.names(os.path.join(store_of(folder, "FAR"), "bucket"), "site/one/manifests/")[0]
    if not os.path.exists(os.path.join(folder, name)):
        os.mkdir(os.path.join(folder, name))
        unpack(os.path.join(HERE, STORES[name]), os.path.join(folder, name))
    return os.path.join(folder, name, "store")


def case(binary, other, line):
    """One line of the file; `other` is a server that runs."""
    arguments, what = line.split(" => ")
    word, rest = what.split(" ", 1)
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as syslog, held_port() as holder:
        syslog.bind(("127.0.0.1", 0))
        syslog.settimeout(LIMIT)
        known = {"KIT": HERE, "DIR": other.dir, "PID": str(other.process.pid), "PORT": str(holder.getsockname()[1]), "UDP": str(syslog.getsockname()[1])}
        def fill(text):
            return re.sub("@([A-Z]+)@", lambda m: known.get(m[1]) or store_of(other.dir, m[1]), text)
        words = [fill(a) for a in arguments.split()]
        if word == "prints":
            text = run(binary, words, other.dir)
            return expect(rest in text, 'prints no "%s": %s' % (rest, text[:300]))
        if word == "exits":
            return run(binary, words, other.dir, int(rest))
        if word == "writes":
            run(binary, words, other.dir)
            return expect(os.path.isfile(os.path.join(other.dir, rest)), "there is no such file")
        if word == "other":
            run(binary, words, other.dir)
            kind, wanted = rest.split(" ", 1)
            if kind == "log":
                return has(other.log, wanted)
            return expect(other.process.wait(LIMIT) == int(wanted), "ended with %s" % other.process.returncode)
        with Server(binary, None, words) as server:
            key, _, wanted = fill(rest).partition(" ")
            if word == "login":
                options = json.loads(rest)
                Client(server.port, **options).close()
                try:
                    Client(server.port).close()
                except (Refused, EOFError, OSError):
                    return None
                raise Refused("lets in who has no login")
            if word == "joins":
                return joins(binary, server, fill(rest).split())
            if word == "route":
                value = told(holder.getsockname()[1]).get(key)
                return expect(str(value) == wanted, "%s is %s" % (key, value))
            if word == "varz":
                value = server.document("/varz")
                for part in key.split("."):
                    value = (value or {}).get(part)
                return expect(str(value) == wanted, "%s is %s" % (key, value))
            if word == "url":
                return expect(wanted in str(server.urls.get(key)), "addresses are %s" % server.urls)
            if word == "file":
                return has(os.path.join(other.dir, key), wanted)
            if word == "udp":
                while not re.search(rest, syslog.recv(65536).decode(errors="replace")):
                    pass
                return None
            with socket.create_connection(("127.0.0.1", server.port), LIMIT) as s:
                info = json.loads(s.recv(65536)[5:].split(b"\r\n")[0])
                if word == "info":
                    return expect(str(info.get(key)) == wanted, "%s is %s" % (key, info.get(key)))
                s.sendall(b"CONNECT {}\r\nPUB a 9\r\nfour more\r\nPING\r\n")
                s.recv(100)
            return has(server.log, rest)


def lines_of(path):
    with open(path) as f:
        return [l.strip() for l in f if l.strip() and l[0] != "#"]


def check(binary, path, only_new):
    wrong, other, lines = [], None, lines_of(path)
    earlier = {line for file in map(lines_of, FILES) if only_new and len(file) < len(lines) for line in file}
    lines = [line for line in lines if line not in earlier]
    try:
        for line in lines:
            if other is None or other.process.poll() is not None or " other " in line:
                if other:
                    other.__exit__()
                other = Server(binary, GOOD, ("-l", "@DIR@/server.log", "-P", "@DIR@/other.pid"))
                shutil.copy(os.path.join(other.dir, "server.conf"), os.path.join(other.dir, "good.conf"))
                for name, text in OTHERS.items():
                    with open(os.path.join(other.dir, name), "w") as f:
                        f.write(s3.fill_in(text, os.path.join(other.dir, "FAR", "store", "bucket")))
            try:
                case(binary, other, line)
            except (Refused, OSError, ValueError, EOFError, subprocess.TimeoutExpired) as e:
                wrong.append("%s: %s" % (line, e))
    finally:
        if other:
            other.__exit__()
    return wrong


if __name__ == "__main__":
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    paths = [a for a in sys.argv[2:] if a != "--new"]
    problems = [w for path in paths or FILES for w in check(os.path.abspath(sys.argv[1]), path, "--new" in sys.argv or not paths)]
    print("\n".join(problems), end="\n" if problems else "")
    sys.exit(bool(problems))
