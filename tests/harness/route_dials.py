"""What the tests of features/routes/test_route_dials.py share with others."""

import contextlib
import json
import os
import subprocess
import tempfile
import urllib.error
import urllib.request

from harness import clusters, peers, timing
from harness.checks import expect

# Names that end in ".test" have the addresses in the file of that name in $NAMES. Without the file the lookup never ends.
RESOLVER = r"""
#define _GNU_SOURCE
#include <dlfcn.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints, struct addrinfo **found)
{
    __typeof__(getaddrinfo) *real = dlsym(RTLD_NEXT, "getaddrinfo");
    char text[4096];
    if (name == NULL || strstr(name, ".test") == NULL) return real(name, service, hints, found);
    snprintf(text, sizeof(text), "%s/%s", getenv("NAMES"), name);
    FILE *file = fopen(text, "r");
    while (file == NULL) pause();
    *found = NULL;
    for (struct addrinfo **end = found; fscanf(file, "%63s", text) == 1 && real(text, service, hints, end) == 0;) end = &(*end)->ai_next;
    fclose(file);
    return *found == NULL ? EAI_NONAME : 0;
}
"""


class Node(peers.Node):
    """A server of a site, with a monitor."""

    def __init__(self, site, name, host, port, routes, block="", more="", jetstream=False, cluster="C"):
        self.site, self.address_for_routes, self.cluster = site, (host, port), cluster
        self.more = more + ('\njetstream { store_dir: "%s" }' % tempfile.mkdtemp(dir=site.folder) if jetstream else "")
        super().__init__(site.binary, name, port, self.text(routes, block))

    def text(self, routes, block):
        return 'shards: 2\nhttp: "127.0.0.1:-1"\ncluster { name: %s, listen: "%s:%d", routes: %s\n %s }\n%s\n%s' % (
            self.cluster, *self.address_for_routes, json.dumps(["nats://" + route for route in routes]), block, peers.ACCOUNTS, self.more)

    def run(self, argv):
        options = os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0"
        env = dict(os.environ, NAMES=self.site.folder, LD_PRELOAD=self.site.resolver, ASAN_OPTIONS=options)
        return subprocess.Popen(argv, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, env=env)

    def page(self, path):
        try:
            with urllib.request.urlopen("http://127.0.0.1:%s%s" % (clusters.MONITOR.findall(self.log())[0], path), timeout=timing.LIMIT) as answer:
                return json.load(answer)
        except urllib.error.HTTPError as error:
            return json.load(error)

    def says(self, text):
        expect(self.wait_line(lambda line: text in line), "no line with %r:\n%s" % (text, self.log()))

    def lacks(self, text):
        expect(timing.until(lambda: text in self.page("/healthz").get("error", "")), "no %r in %r" % (text, self.page("/healthz")))


class Site(contextlib.ExitStack):
    """Servers with a name server of their own."""

    def __init__(self, binary, resolver):
        super().__init__()
        self.binary, self.resolver = binary, resolver
        self.folder = self.enter_context(tempfile.TemporaryDirectory(prefix="interop-dials-"))

    def start(self, *args, **options):
        return self.enter_context(Node(self, *args, **options))

    def name(self, name, addresses):
        path = os.path.join(self.folder, name)
        with open(path + ".new", "w", encoding="ascii") as file:
            file.write(" ".join(addresses))
        os.rename(path + ".new", path)


def make_resolver(folder):
    resolver = os.path.join(folder, "resolver.so")
    subprocess.run(["cc", "-shared", "-fPIC", "-x", "c", "-", "-o", resolver], input=RESOLVER.encode(), check=True)
    return resolver
