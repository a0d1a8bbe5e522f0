"""Prometheus's text format, the names in its queries, and programs that serve or scrape it on loopback."""

import contextlib
import json
import re
import subprocess
import tempfile
import urllib.request

from harness import timing

SAMPLE = re.compile(r"^(\w+)(?:\{(.*)\})? (\S+)$", re.M)
LABEL = re.compile(r'(\w+)\s*(=~|!~|!=|=)\s*"((?:[^"\\]|\\.)*)"')
GROUPING = re.compile(r"\b(?:by|on|without|ignoring)\s*\(([^)]*)\)")
SELECTOR = re.compile(r'(?<![\w$.])([a-zA-Z_]\w*)\b(?!\s*\()(?:\{((?:[^}"]|"[^"]*")*)\})?')
OPERATORS = {"and", "or", "unless", "bool", "offset"}


def get(url):
    with urllib.request.urlopen(url, timeout=timing.LIMIT) as answer:
        return answer.read().decode()


def samples(text):
    """{metric: [(labels, value)]}"""
    found: dict[str, list] = {}
    for name, labels, value in SAMPLE.findall(text):
        found.setdefault(name, []).append(({key: one for key, _, one in LABEL.findall(labels)}, float(value)))
    return found


def selectors(query):
    """[(metric, [(label, operator, value)])] of a query."""
    text = GROUPING.sub("", re.sub(r"\[[^]]*\]", "", query))
    return [(name, LABEL.findall(matchers)) for name, matchers in SELECTOR.findall(text) if name not in OPERATORS]


def groupings(query):
    """The labels of each `by` and `on` of a query, the outermost first."""
    return [set(re.findall(r"\w+", labels)) for labels in GROUPING.findall(query)]


def targets(path):
    """[(panel's title, target)] of a Grafana board, also of panels inside rows."""
    def walk(panels):
        for panel in panels:
            yield from ((panel.get("title"), target) for target in panel.get("targets", []) if target.get("expr"))
            yield from walk(panel.get("panels", []))

    with open(path, encoding="utf-8") as file:
        board = json.load(file)
    return list(walk(board.get("panels", []) + board.get("rows", [])))


@contextlib.contextmanager
def serving(argv, url):
    """Runs a program from when `url` answers to the end of the block; gives a function that returns what it has printed."""
    def answers():
        try:
            return bool(get(url))
        except OSError:
            return process.poll() is not None

    def log():
        with open(output.name, encoding="utf-8", errors="replace") as file:
            return file.read()

    with tempfile.NamedTemporaryFile() as output, \
            subprocess.Popen(argv, stdin=subprocess.DEVNULL, stdout=output, stderr=output) as process:
        try:
            assert timing.until(answers) and process.poll() is None, "%s did not start:\n%s" % (argv[0], log())
            yield log
        finally:
            process.kill()
