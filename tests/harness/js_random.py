"""Random stories for JetStream, told to the server under test and to nats-server at once: both must say the same.

  python3 -m harness.js_random --server PATH [--oracle PATH] [--first N] [--stories N] [--seconds S] [--kind TEXT] [--all]

A story is a list of requests that its number alone decides: streams with random configurations and updates, publishes with
random headers, and questions about what is there then. It ends at the first answer that differs, is made as short as it can be
while that answer still differs, and is printed. --all goes on after a difference.
"""

import argparse
import base64
import json
import re
import signal
import sys
import tempfile
import time

from harness import jetstream, timing
from harness import server as servers
from harness.stories import KINDS, NAMES, REPUBLISHED_TO, story

CONFIG = 'server_name: one\njetstream { store_dir: "%s"\n%s\n}\n'
SILENCE = 1.5
SILENT = "nothing came"

MASKS = ((re.compile(r'"20(?:2[4-9]|3[0-4])-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d+)?Z"'), '"<now>"'),
         (re.compile(r"20(?:2[4-9]|3[0-4])-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d+)?Z"), "<now>"),
         (re.compile(r'"_nats\.ver":"[^"]*"'), '"_nats.ver":"<ver>"'),
         (re.compile(r"(?<![0-9])1[6-9]\d{17}(?![0-9])"), "<ns>"),
         (re.compile(r'"active":\d+'), '"active":"<ns>"'),
         (re.compile(r'"placement":\{\},'), ""), # nats-server forgets it with a restart
         (re.compile(r"(Nats-Stream-Source: (?:\S+ ){5})\w{8}(?!\w)"), r"\1<any>"),
         # A stream that never had a message begins at 0, or at 1 when nats-server was asked to empty it.
         (re.compile(r'"first_seq":1(,"first_ts":"0001-01-01T00:00:00Z","last_seq":0,)'), r'"first_seq":0\1'),
         # How far mirrors and sources are, which come in any order.
         (re.compile(r',"mirror":\{"name":"[^"]*",(?:"external":\{[^}]*\},)?"lag".*?\}(?=,"ts")'), ""),
         (re.compile(r',"sources":\[\{"name":"[^"]*",(?:"external":\{[^}]*\},)?"lag".*?\](?=,"ts")'), ""),
         # nats-server says of a stream that never had a message that its sequence 0 was deleted.
         (re.compile(r'"num_deleted":1,"deleted":\[0\],'), ""))


HDRS = re.compile(r'(?<="hdrs":")[^"]*')
INCARNATION = re.compile(rb"(\r\nNats-Stream-Source: (?:\S+ ){5})\w{8}(?=\r\n)")


def masked(text):
    """An answer without what differs by nature."""
    def headers(found): # the last word of where a message came from is random
        block = INCARNATION.sub(rb"\1<any>", base64.b64decode(found.group()))
        return base64.b64encode(block).decode()

    for pattern, to in MASKS:
        text = pattern.sub(to, text)
    return HDRS.sub(headers, text)


class Side:
    """One of the two, and how a story's names are written there."""

    def __init__(self, binary, directory, settings=""):
        self.running = servers.Server(binary, config=CONFIG % (directory, settings)).start()
        self.connect()

    def connect(self):
        self.js, self.inbox = jetstream.Js(self.running), ""
        self.ears = [self.js.subscribe(subject) for subject in REPUBLISHED_TO]

    def republished(self, serial, count):
        """What streams republished since the last time; waits a moment for `count` messages."""
        got, limit = [], time.monotonic() + SILENCE
        while True:
            got += [one for ear in self.ears for one in self.js.collect(ear, 1000, 0.005)]
            if len(got) >= count or time.monotonic() > limit:
                break
        return sorted(masked(json.dumps(one.record(subject=True))).replace("N%05d" % serial, "~") for one in got)

    def fast(self, step, serial):
        """All that was said to a fast batch until a publish behind its message was answered."""
        _, subject, body, headers, words = json.loads(json.dumps(step).replace("~", "N%05d" % serial))
        inbox = "_INBOX.r.%d.f." % self.js.number
        self.js.publish(subject, body, headers or None, inbox + words)
        self.js.request("a.sync", "behind", seconds=SILENCE)
        lines = []
        while True:
            one = self.js.take(lambda one: isinstance(one, jetstream.Message) and one.subject.startswith(inbox), 0.02)
            if one is None:
                return lines
            lines.append(masked(one.subject[len(inbox):] + " " + one.body.decode()).replace("N%05d" % serial, "~"))

    def restart(self):
        """ringbus is killed. nats-server may end as it likes: it has not everything on disk before."""
        ringbus = self.running.ringbus
        self.running.stop(signal.SIGKILL if ringbus else signal.SIGTERM)
        self.running.start()
        self.connect()
        return "restarted"

    def take(self, step, serial):
        """Messages of a consumer, each answered with the same word."""
        stream, consumer = step[1].replace("~", "N%05d" % serial).split(".")
        pull, got = self.js.begin(stream, consumer, step[2]), []
        more = True
        while more and len(got) < step[2].get("batch", 1) and not (got and got[-1].status):
            more = self.js.collect(pull, 1, SILENCE)
            got += more or [jetstream.Message(b"MSG nothing 1 0\r\n\r\n")]
        self.js.unsubscribe(pull)
        for one in got:
            if one.reply and not one.status and step[3]:
                self.js.request(one.reply, step[3], seconds=1)
        return [json.dumps(one.record()).replace("N%05d" % serial, "~") for one in got]

    def ask(self, step, serial):
        """Sends it without waiting."""
        kind, subject, body, *more = json.loads(json.dumps(step).replace("~", "N%05d" % serial))
        body = "" if body is None else body if isinstance(body, str) else json.dumps(body, ensure_ascii=False)
        body = body.encode("utf-8", "surrogateescape")
        prefix = {"api": "$JS.API.", "direct": "$JS.API.DIRECT.GET."}.get(kind, "")
        self.inbox = self.js.inbox()
        headers = more[0] if more and more[0] else None
        self.js.publish(prefix + subject, body, headers.encode() if isinstance(headers, str) else headers, self.inbox)

    def hear(self, serial, seconds=SILENCE):
        """All that was answered, as text."""
        lines = []
        while True:
            one = self.js.take(lambda one: isinstance(one, jetstream.Message) and one.subject == self.inbox, seconds)
            if one is None:
                lines.append(SILENT)
                break
            text = masked(one.head.decode("utf-8", "replace") + one.body.decode("utf-8", "replace"))
            lines.append(text.replace("N%05d" % serial, "~"))
            if one.status or b"\r\nNats-Num-Pending: " not in one.head:
                break
        return lines


class Pair:
    """Both servers. `at_end`: what is left after a story is compared, too."""

    def __init__(self, target, oracle, at_end):
        self.servers, self.at_end = (target, oracle), at_end
        self.serial = 10000

    def tell(self, steps):
        """(place, answers) of the first that differs, or None."""
        self.serial += 1
        try:
            for place, step in enumerate(steps):
                answers = self.say(step)
                if answers[0] != answers[1]:
                    return place, answers
            return self.end(steps) if self.at_end else None
        finally:
            for name in NAMES:
                self.say(["api", "STREAM.DELETE.~" + name, None])
            self.republished()

    def say(self, step):
        if step[0] == "restart":
            return [one.restart() for one in self.servers]
        if step[0] == "sleep":
            timing.pause(step[2])
            return ["", ""]
        if step[0] == "take":
            return [one.take(step, self.serial) for one in self.servers]
        if step[0] == "fast":
            return [one.fast(step, self.serial) for one in self.servers]
        for one in self.servers:
            one.ask(step, self.serial)
        target, oracle = (one.hear(self.serial, 0.2) for one in self.servers)
        if target == oracle == [SILENT]:
            return [target, oracle]
        if target[-1] == SILENT:
            target = target[:-1] + self.servers[0].hear(self.serial)
        if oracle[-1] == SILENT:
            oracle = oracle[:-1] + self.servers[1].hear(self.serial)
        for _ in range(20):
            if "error creating store for stream" not in oracle[0]:
                break
            timing.pause(0.05) # it removes the files of deleted streams in its own time
            self.servers[1].ask(step, self.serial)
            oracle = self.servers[1].hear(self.serial)
        return [target, oracle]

    def end(self, steps):
        """What is left is compared: states, and every message. Mirrors and sources come in their own time."""
        copies = any(isinstance(step[2], dict) and (step[2].get("mirror") or step[2].get("sources")) for step in steps)
        for name in NAMES:
            limit = time.monotonic() + (5 if copies else 0)
            while True:
                step = ["api", "STREAM.INFO.~" + name, {"deleted_details": True, "subjects_filter": ">"}]
                answers = self.say(step)
                if answers[0] == answers[1] or time.monotonic() > limit:
                    break
                timing.pause(0.1)
            if answers[0] != answers[1]:
                return step, answers
            if '"error"' in answers[0][0]:
                continue
            info = json.loads(answers[0][0])
            mixed, state = len(info["config"].get("sources", [])) > 1, info["state"]
            found = [[], []]
            for seq in range(state["first_seq"], min(state["last_seq"], state["first_seq"] + 30) + 1):
                step = ["api", "STREAM.MSG.GET.~" + name, {"seq": seq}]
                answers = self.say(step)
                for one, answer in zip(found, answers):
                    one.append(re.sub(r'"seq":\d+', "", answer[0]))
                if answers[0] != answers[1] and not mixed:
                    return step, answers
            if sorted(found[0]) != sorted(found[1]): # of several sources, which come in any order
                return ["messages of ~" + name], [sorted(one) for one in found]
        answers = self.republished()
        return None if answers[0] == answers[1] else (["republished"], answers)

    def republished(self):
        """Twice, since either may be late."""
        one, two = (one.republished(self.serial, 0) for one in self.servers)
        if len(one) < len(two):
            one = sorted(one + self.servers[0].republished(self.serial, len(two) - len(one)))
        elif len(two) < len(one):
            two = sorted(two + self.servers[1].republished(self.serial, len(one) - len(two)))
        return [one, two]


def shorter(pair, steps, found):
    """The shortest that still ends with a difference in the same request's answer."""
    place, answers = found
    steps = steps[:place + 1] if isinstance(place, int) else steps
    limit = time.monotonic() + 20

    def still(tried):
        nonlocal answers
        again = pair.tell(tried)
        if again is None or (again[0] != len(tried) - 1 if isinstance(place, int) else isinstance(again[0], int)):
            return False
        answers = again[1]
        return True

    changed = True
    while changed and time.monotonic() < limit:
        changed = False
        for at in range(len(steps) - 1 - isinstance(place, int), -1, -1):
            tried = steps[:at] + steps[at + 1:]
            if still(tried):
                steps, changed = tried, True
        for at, step in enumerate(steps):
            for part in (2, 3):
                if len(step) <= part or not isinstance(step[part], dict):
                    continue
                for key in list(step[part]):
                    less = list(steps[at])
                    less[part] = {one: value for one, value in less[part].items() if one != key}
                    tried = steps[:at] + [less] + steps[at + 1:]
                    if still(tried):
                        steps, changed = tried, True
    return steps, answers


def show(number, steps, found, answers):
    print("story %s" % number)
    for step in steps:
        text = json.dumps(step, ensure_ascii=False)
        print("    " + re.sub(r"(\w)\1{99,}", lambda run: "%s (%d times)" % (run.group(1), len(run.group())), text))
    if not isinstance(found[0], int):
        print("    then " + json.dumps(found[0]))
    one, two = ("\n".join(answer) for answer in answers)
    at = next((at for at, pair in enumerate(zip(one, two)) if pair[0] != pair[1]), min(len(one), len(two)))
    start = max(0, at - 150) if max(len(one), len(two)) > 500 else 0
    print("  server:      %r" % one[start:at + 250])
    print("  nats-server: %r" % two[start:at + 250])
    sys.stdout.flush()


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--server", metavar="PATH", required=True)
    parser.add_argument("--oracle", metavar="PATH")
    parser.add_argument("--first", type=int, default=1)
    parser.add_argument("--stories", type=int, default=100000)
    parser.add_argument("--seconds", type=float, default=20)
    parser.add_argument("--kind", default="messages", choices=KINDS)
    parser.add_argument("--all", action="store_true")
    parser.add_argument("--settings", metavar="TEXT", default="", help="lines for jetstream { } of both servers")
    options = parser.parse_args()
    timing.CHECKS, timing.GATE = "all", False  # this program is timed as a whole
    servers.stop_servers_at_exit()
    oracle = options.oracle or servers.find_oracle()
    if not oracle:
        parser.error("it needs a nats-server: --oracle or $NATS_SERVER")
    with tempfile.TemporaryDirectory(prefix="interop-random-") as directory:
        pair = Pair(Side(options.server, directory + "/target", options.settings), Side(oracle, directory + "/oracle", options.settings),
                    options.kind != "configs")
        limit, told, differ = time.monotonic() + options.seconds, 0, 0
        for number in range(options.first, options.first + options.stories):
            if time.monotonic() > limit:
                break
            steps = story(number, options.kind)
            found = pair.tell(steps)
            told += 1
            if found is not None:
                differ += 1
                show(number, *(lambda short: (short[0], found, short[1]))(shorter(pair, steps, found)))
                if not options.all:
                    break
        print("js_random %s: %d stories, %d differ" % (options.kind, told, differ))
        for one in pair.servers:
            one.running.stop()
    return 1 if differ else 0


if __name__ == "__main__":
    sys.exit(main())
