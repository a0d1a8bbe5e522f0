"""A name server for the servers of a site."""

import os
import subprocess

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


def resolving(site, resolver):
    """The launcher of a server that looks names up in the site's folder."""
    return ["env", "NAMES=" + site.folder, "LD_PRELOAD=" + resolver, "ASAN_OPTIONS=%s:verify_asan_link_order=0" % os.environ.get("ASAN_OPTIONS", "")]


def set_addresses(site, name, addresses):
    path = os.path.join(site.folder, name)
    with open(path + ".new", "w", encoding="ascii") as file:
        file.write(" ".join(addresses))
    os.rename(path + ".new", path)


def make_resolver(folder):
    resolver = os.path.join(folder, "resolver.so")
    subprocess.run(["cc", "-shared", "-fPIC", "-x", "c", "-", "-o", resolver], input=RESOLVER.encode(), check=True)
    return resolver
