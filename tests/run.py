#!/usr/bin/env python3
"""Which test runs in which suite (docs/internals/testing.md). ./dev calls this after its set-up, in the top folder.

  run.py quick|full|system|sweep|coverage [PART...]

RINGBUS_SEED: the first seed of a sweep (default: the time). RINGBUS_SECONDS: how long it runs each simulator and fuzz target (30).
"""

import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time

from harness.tools import lacks
from support import jobs
from support.jobs import Job

ROOT = pathlib.Path.cwd()
CORES = len(os.sched_getaffinity(0))
TOOLS = str(ROOT / "build-tools" / "bin")
ASAN, TSAN, RELEASE, CHECKS = (str(ROOT / name / "ringbus") for name in ("build-asan", "build-tsan", "build", "build-checks"))
TIMED, ALL = {"RINGBUS_CHECKS": "timed"}, {"RINGBUS_CHECKS": "all"}
LIVE = {**ALL, "NATS_SERVER": TOOLS + "/nats-server"}
SEED = os.environ.get("RINGBUS_SEED") or str(int(time.time()))
SECONDS = os.environ.get("RINGBUS_SECONDS") or "30"

# 0.5.0, from which a cluster is upgraded; 0.4.0, which it refuses
RELEASES = ("7a3c307", "e4f690b")

# The two suites of the gate, with the seconds of CPU time that each part may take on a 2 GHz Xeon, from a fresh clone.
BUDGETS = {
    "quick": {"build": 250, "compat": 140, "features": 50, "smoke": 5, "embed": 10, "sim": 10, "unit": 70},
    "full": {"build": 750, "rolling": 20, "compat": 240, "lint": 300, "kept": 120, "tsan": 60, "smoke": 5, "interop": 560, "sim": 220, "unit": 390, "corpus": 5},
}
GATE_SCRATCH_BYTES = 4 << 30

# What the quick suite takes of the part "interop": above all the rooms that have no unit tests.
QUICK_FEATURES = """protocol/test_exchange.py auth/test_logins.py auth/test_callout.py operator_mode/test_resolvers.py routes/test_routes.py
leafnodes/test_leaf_handshake.py gateways/test_gateways.py mqtt/test_mqtt311.py jetstream/test_js_publish.py jetstream/test_js_pull.py
takeover/test_takeover.py::test_recorded_store[2.15-plain-term]""".split()
# Unit tests and features in which several shards write the tables that they share.
TABLE_TESTS = ("budget", "work", "interest", "churn")
TABLE_FEATURES = """jetstream/test_js_shards.py auth/test_cluster_accounts.py leafnodes/test_leaf_extension.py::test_single_edge
monitoring/test_link_monitor.py""".split()

# The values of the mark "part" in tests/features. A suite below runs each, and tests/conftest.py refuses others.
PYTEST_PARTS = "interop smoke embed clients migration crash deploy dpdk cards systemd long faults takeover observers limits seaweedfs".split()

# The gate may skip only what a machine can lack: Go, Node.js, micromamba, the history of a shallow clone, or what a seccomp profile refuses.
GATE_SKIPS = re.compile(r": needs (Go|Node|micromamba|the commit|setarch)|io_uring")

# name: folder below tests/sim, seeds in the gate, further fixed seeds in the sweep
SIMULATORS = {
    "system": ("system", "21..23", "24..80"),
    "wide": ("wide", "1..2", "3..60"),
    "limits": ("limits", "1..4", "73..288"),
    "neighbours": ("neighbours", "1..11", "78..231"),
    "cluster": ("cluster", "1..6", "7..60"),
    "links": ("links", "1..6", "7..60"),
    "meta": ("meta", "1..4", "5..60"),
    "streams": ("streams", "1..4", "5..60"),
    "voters": ("voters", "1..5", "6..35"),
    "node": ("", "1..100", "101..700"),
    "accounts": ("", "a1..100", "a101..700"),
    "raft": ("raft", "1..60", "61..300"),
    "js": ("js", "1..10", "11..50"),
    "replica": ("replica", "1..15", "16..70"),
    "store": ("store", "1..30", "31..150"),
    "wal": ("wal", "1..140", "141..1000"),
}
# Those that encrypt their disks in the seeds from 1,000,000 on: how many of these in the gate, in the system suite, in the sweep
WITH_KEYS = {"wal": (20, 300, 3000), "store": (4, 60, 600), "system": (0, 8, 80)}
# Those whose servers have balance_shards in the seeds from 50,000 on: how many of these in the gate, and in the sweep
BALANCED = {"system": (2, 60), "cluster": (2, 30), "limits": (2, 72), "wide": (1, 20)}
# The seeds that these keep take four times as long under the sanitizers. So the gate runs them optimised, and the system suite sanitized.
LONG_LISTS = ("system", "streams")
PLATFORMS = "debian12 debian13 package standalone dpdk newest glibc2.34 musl arm64 linux6.1".split()


def pytest(name, part, server, *words, env=None, workers=0, wrapper=(), may_be_empty=False):
    """The tests of tests/features that belong to `part`; `words` narrow them down."""
    assert part in PYTEST_PARTS
    command = ["python3", "-m", "pytest", "-q", "--server=" + server, "--part=" + part, "-n", str(workers), "--maxschedchunk=16", *words]
    return Job(name, [*wrapper, *command], env or {}, "tests", junit=True, may_be_empty=may_be_empty)


def by_marks(name, part, server, *words, env=None):
    """Outside the gate, tests depend on time. So only those whose marks allow it share the machine."""
    return [pytest(name + suffix, part, server, "-m", marks, *words, env=env, workers=workers, may_be_empty=True)
            for suffix, marks, workers in (("_waiting", "waits", 6), ("_paired", "paired", 2), ("_alone", "not (waits or paired)", 0))]


def meson_tests(build, suite, env=None, wrapper=()):
    tests = json.loads(pathlib.Path(build, "meson-info", "intro-tests.json").read_text(encoding="utf-8"))
    return [Job(test["name"], [*wrapper, *test["cmd"]], env or {}, build)
            for test in sorted(tests, key=lambda test: -test["priority"]) if "ringbus:" + suite in test["suite"]]


def wrapped(name, prefix):
    """A program that starts the release build behind `prefix`, beside the tools that tests look for there."""
    folder = ROOT / "build" / name
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir()
    (folder / "tests").symlink_to("../tests")
    (folder / "ringbus").write_text('#!/bin/sh\nexec %s "%s" "$@"\n' % (prefix, RELEASE), encoding="utf-8")
    (folder / "ringbus").chmod(0o755)
    return str(folder / "ringbus")


def simulator(name, label, *words, build="build-asan"):
    folder = SIMULATORS[name][0]
    return Job(label, [os.path.join(build, "tests/sim", folder, "ringbus_sim" + (folder and "_" + folder)), *words], summary=True)


def fuzz_targets():
    return sorted(path.stem for path in pathlib.Path("tests/fuzz").glob("fuzz_*.c"))


def corpus_of(target):
    return "tests/fuzz/corpus/" + target.removeprefix("fuzz_")


def clients(server, build, env):
    return [Job("nats_c", [build + "/tests/interop/interop", server], env, summary=True),
            Job("nats_js", ["node", "tests/interop/js/interop.mjs", server], env, summary=True, skip=lacks("node")),
            pytest("clients", "clients", server, env=env)]


def with_nats_server():
    """The environment for tests that skip themselves without one."""
    return LIVE if shutil.which(LIVE["NATS_SERVER"]) else ALL


def wal_kill(*words):
    return Job("wal_kill", ["tests/crash/wal_kill", *words], directory="build", summary=True)


def compat(env):
    return [Job("compat", ["sh", "tests/compat/check.sh", "build"], env, summary=True)]


def with_keys(column, build="build-asan"):
    return [simulator(name, name + "_keys", "--seeds", "1000001..%d" % (1000000 + counts[column]), build=build)
            for name, counts in WITH_KEYS.items() if counts[column]]


def balanced(column, build="build-asan"):
    return [simulator(name, name + "_balanced", "--seeds", "50001..%d" % (50000 + counts[column]), build=build) for name, counts in BALANCED.items()]


def kept_seeds(names, build):
    lists = {name: pathlib.Path("tests/sim", SIMULATORS[name][0], "seeds.txt") for name in names}
    return [simulator(name, name + "_kept", "--file", str(path), build=build) for name, path in lists.items()
            if re.search(r"^\s*[^#\s]", path.read_text(encoding="utf-8"), re.M)]


def with_moves(first, factor, build="build-asan"):
    """Seeds whose clients and streams move between shards."""
    return [simulator(name, name + "_moves", "--seeds", "%s%d..%d" % ("a" * (name == "accounts"), first, first + count * factor - 1), build=build)
            for name, count in {"node": 30, "accounts": 30, "cluster": 3, "links": 3, "system": 1}.items()]


def simulations(build):
    yield from with_keys(0, build)
    yield from with_moves(90000, 1, build)
    yield from balanced(0, build)
    yield simulator("system", "system_bucket", "--seeds", "7000001..7000002", build=build)
    yield simulator("store", "store_bucket", "--seeds", "7000001..7000015", build=build)
    for name, (_, seeds, _) in SIMULATORS.items():
        yield simulator(name, name, "--seeds", seeds, build=build)
    # The seeds of "accounts" are in the list of "node".
    yield from kept_seeds([name for name in SIMULATORS if name not in ("accounts", *LONG_LISTS)], build)
    schedules = f"{build}/tests/sim/raft/ringbus_raft_schedule 1 200 >{build}/schedules && etcdraft {build}/schedules"
    yield Job("etcd_raft", ["sh", "-c", schedules], summary=True, skip=lacks("etcdraft"))


def tsan(features, unit_tests=None):
    """TSan's shadow memory needs an address layout that newer kernels leave only without randomisation. It does not see the atomics
    of libraries that are built without it, so what OpenSSL does to its own objects is left out."""
    env = {"TSAN_OPTIONS": "halt_on_error=1 allocator_may_return_null=1 second_deadlock_stack=1 ignore_noninstrumented_modules=1"}
    fixed = ["setarch", "-R"]
    if subprocess.run([*fixed, "true"], capture_output=True, check=False).returncode != 0:
        return [Job("tsan", [], skip="needs setarch -R, which this machine refuses")]
    found = {job.name: job for job in meson_tests("build-tsan", "threads", env, fixed)}
    return [pytest("features", "interop", TSAN, *("features/" + path for path in features), env=env, workers=2, wrapper=fixed),
            *(found[name] for name in unit_tests or found)]


def epoll():
    """As in a container whose seccomp profile refuses io_uring."""
    refuser = str(ROOT / "build/tests/support/without_uring")
    server = wrapped("without-uring", '"%s"' % refuser)
    return [*meson_tests("build", "threads", ALL, [refuser]), Job("nats_c", ["build/tests/interop/interop", server], ALL, summary=True),
            pytest("library", "clients", server, "-k", "nats_c", env=ALL),
            pytest("exchanges", "interop", server, "features/protocol/test_exchange.py", "features/leafnodes/test_link_load.py", workers=6)]


def dpdk():
    return [*meson_tests("build-dpdk", "dpdk", ALL), pytest("dpdk", "dpdk", str(ROOT / "build-dpdk/ringbus"), env=with_nats_server())]


def new_seeds():
    yield from with_keys(2)
    yield from with_moves(90100, 20)
    yield from balanced(1)
    for name in ("streams", "system"):
        yield simulator(name, name + "_settings", "--seeds", "2000001..2000060")
    yield simulator("system", "system_mqtt", "--seeds", "3000000..3000059")
    yield simulator("system", "system_uploads", "--seeds", "5000000..5000059")
    for first in range(1090000, 6000000, 1000000):
        yield simulator("system", "system_moves_%d" % first, "--seeds", "%d..%d" % (first, first + 9))
    yield simulator("system", "system_upgrade", "--seeds", "6000000..6000059")
    yield simulator("system", "system_late_links", "--seeds", "5100000..5100011")
    yield simulator("system", "system_uploads_moving", "--seeds", "5090000..5090011")
    yield simulator("system", "system_leads", "--seeds", "5200000..5200011")
    yield simulator("system", "system_bucket", "--seeds", "7000007..7000066")
    yield simulator("system", "system_bucket_moving", "--seeds", "7090000..7090011")
    yield simulator("store", "store_bucket", "--seeds", "7000016..7000150")
    for name, (_, _, seeds) in SIMULATORS.items():
        yield simulator(name, name, "--seeds", seeds)
        if name != "accounts":  # a timed run of "node" has both kinds
            yield simulator(name, name + "_new", "--seed", SEED, "--seconds", SECONDS)


def fuzzer(target, build, corpus, seconds):
    """New inputs go to `build`/corpus, and those that fail to `build`."""
    found = f"{build}/corpus/{target}"
    os.makedirs(found, exist_ok=True)
    return Job(target, [f"{build}/tests/fuzz/{target}", f"-max_total_time={seconds}", "-timeout=60", "-rss_limit_mb=2048", "-verbosity=0",
                        "-print_final_stats=1", f"-artifact_prefix={build}/", found, corpus])


def fuzz():
    return [fuzzer(target, "build-fuzz", corpus_of(target), SECONDS) for target in fuzz_targets()]


def live():
    found = [*by_marks("live", "interop", CHECKS, env=LIVE), *clients(CHECKS, "build-checks", LIVE), *by_marks("long", "long", CHECKS, env=LIVE),
             pytest("cluster_faults", "crash", RELEASE, "-m", "live", env=LIVE)]
    return [Job("live", [], skip=lacks("nats-server"))] if lacks("nats-server") else found


def has_commit(release):
    return subprocess.run(["sh", "-c", "git cat-file -e " + release], capture_output=True, check=False).returncode == 0


def old_server(release):
    return str(ROOT / "build-releases" / release / "build/ringbus")


def upgrade(release):
    script = "check_rolling.py" if release == RELEASES[0] else "check_refused.py"
    return Job("from_" + release, ["python3", "tests/compat/" + script, old_server(release), RELEASE], ALL,
               skip="" if has_commit(release) else "needs the commit of that release: git fetch --unshallow")


def rolling():
    files = ("features/mqtt/test_mqtt_old_leader.py", "features/objects/test_objects_recovery.py")
    return [*map(upgrade, RELEASES), pytest("previous", "migration", RELEASE, *files, workers=2,
                                            env=with_nats_server() | {"PREVIOUS_SERVER": old_server(RELEASES[0])})]


def smoke(server):
    return [pytest("smoke", "smoke", server, "features/crash/test_smoke.py")]


def stalls():
    server = wrapped("stalls", 'env "LD_PRELOAD=%s $LD_PRELOAD"' % (ROOT / "build/tests/support/libstalls.so"))
    return [pytest("stalls", "interop", server, workers=4)]


def moving():
    """Leaves out the tests that need a message to be taken at once, or a stream or client to stay on its shard."""
    return [pytest("moving", "interop", str(ROOT / "build/tests/support/moving_ringbus"), "features/jetstream", "features/mqtt",
                   "-k", "not (test_traced or test_accounts or test_js_shards or test_js_balance or test_js_bucket_driver)", workers=4)]


def replicas():
    return [pytest("scenarios", "interop", RELEASE, "--replicas", workers=3), pytest("clients", "clients", RELEASE, "--replicas")]


def untimed_parts(variant):
    folder = "build-" + variant
    return {
        "interop": ([variant], lambda: [pytest("interop", "interop", str(ROOT / folder / "ringbus"), workers=8)]),
        "sim": ([variant], lambda: simulations(folder)),
        "unit": ([variant], lambda: meson_tests(folder, "unit")),
        "corpus": ([variant], lambda: [Job(name, [f"{folder}/tests/fuzz/{name}", corpus_of(name)], summary=True) for name in fuzz_targets()]),
    }


# suite: {part: (the variants of "./dev build" that it needs, a function that returns its jobs)}
SUITES = {
    "quick": {
        "compat": (["quick"], lambda: compat({"RINGBUS_COMPAT": "quick"})),
        "features": (["quick"], lambda: [pytest("features", "interop", RELEASE, *("features/" + path for path in QUICK_FEATURES), workers=4)]),
        "smoke": (["quick"], lambda: smoke(RELEASE)),
        "embed": (["quick"], lambda: [pytest("embed", "embed", RELEASE, "features/embedding")]),
        "sim": (["quick"], lambda: [simulator("system", "system", "--seeds", SIMULATORS["system"][1], build="build")]),
        "unit": (["quick"], lambda: meson_tests("build", "quick")),
    },
    "full": {
        "rolling": (["shipped", *("release-" + commit for commit in RELEASES[:1] if has_commit(commit))], lambda: [upgrade(RELEASES[0])]),
        "compat": (["shipped"], lambda: compat({"RINGBUS_COMPAT": "rest"})),
        "lint": ([], lambda: [Job("lint", ["./dev", "lint", "--no-analyzer"])]),
        "kept": (["simulators"], lambda: kept_seeds(LONG_LISTS, "build")),
        "tsan": (["tsan-tables"], lambda: tsan(TABLE_FEATURES, TABLE_TESTS)),
        "smoke": (["asan"], lambda: smoke(ASAN)),
        **untimed_parts("asan"),
    },
    "coverage": {
        **untimed_parts("coverage"),
        "kept": (["coverage"], lambda: kept_seeds(LONG_LISTS, "build-coverage")),
        "migration": (["coverage"], lambda: [pytest("migration", "migration", str(ROOT / "build-coverage/ringbus"), "features/takeover",
                                                    env=with_nats_server(), workers=2)]),
    },
    "system": {
        "release": (["release"], lambda: meson_tests("build", "unit", ALL) + compat(ALL)),
        "timed": (["checks"], lambda: by_marks("timed", "interop", CHECKS, env=TIMED)),
        "clients": (["checks"], lambda: [*clients(CHECKS, "build-checks", ALL),
                                         pytest("migration", "migration", CHECKS, env=with_nats_server(), workers=2)]),
        "crash": (["release"], lambda: [wal_kill("--rounds", "20"), *by_marks("crash", "crash", RELEASE, "--rounds=6", env=ALL)[1:]]),
        "limits": (["release"], lambda: [simulator("limits", "simulated", "--seeds", "1..72", build="build"),
                                         pytest("processes", "limits", RELEASE, env=ALL, workers=3)]),
        "neighbours": (["release"], lambda: [simulator("neighbours", "simulated", "--seeds", "1..77", build="build"),
                                             simulator("neighbours", "moving", "--seeds", "90001..90077", build="build")]),
        "costs": (["release"], lambda: [Job("requests", ["sh", "tests/costs/count.sh", "build"], skip=lacks("valgrind"))]),
        "wide": (["release"], lambda: [simulator("wide", "small", "--seeds", "3..40", build="build"),
                                       simulator("wide", "128_servers", "--seed", "9000000", build="build")]),
        "keys": (["asan"], lambda: with_keys(1)),
        "kept": (["asan"], lambda: kept_seeds(LONG_LISTS, "build-asan")),
        "offload": (["checks"], lambda: [pytest("scenarios", "interop", CHECKS, "--offload", "features/jetstream", workers=3)]),
        "deploy": (["release"], lambda: [*meson_tests("build", "deploy", ALL), pytest("manuals", "deploy", RELEASE, env=ALL)]),
        "embed": (["shipped"], lambda: [pytest("embed", "embed", RELEASE, env=with_nats_server())]),
        "epoll": (["release"], epoll),
        "tsan": (["tsan"], lambda: tsan(["takeover"])),
        "dpdk": (["dpdk-tests"], dpdk),
        "clang": (["clang"], lambda: smoke(str(ROOT / "build-clang/ringbus"))),
        "analyzer": ([], lambda: [Job("lint", ["./dev", "lint"]), Job("workflow", ["actionlint"], skip=lacks("actionlint"))]),
    },
    "sweep": {
        "live": (["checks", "release"], live),
        "rolling": (["shipped", *("release-" + commit for commit in RELEASES)], rolling),
        "seeds": (["asan"], new_seeds),
        "fuzz": (["fuzz"], fuzz),
        "faults": (["release"], lambda: [wal_kill("--rounds", "100", "--seed", SEED),
                                         pytest("kills", "crash", RELEASE, "-k", "test_kills", "--rounds=20", "--seed=" + SEED, env=ALL),
                                         *by_marks("faults", "faults", RELEASE, "--rounds=10", "--seed=" + SEED, env=ALL)[1:]]),
        "takeover": (["release"], lambda: [pytest("takeover", "takeover", RELEASE, "--seed=" + SEED, "--seconds=%f" % (10 * float(SECONDS)),
                                                  env=with_nats_server())]),
        "replicas": (["release"], replicas),
        "stalls": (["release"], stalls),
        "moving": (["release"], moving),
        "package": (["package"], lambda: [Job("package", ["tests/deploy/package.sh", "build/package"], summary=True)]),
        "systemd": (["package"], lambda: [pytest("systemd", "systemd", str(ROOT / "build-package/ringbus"))]),
        "platforms": ([], lambda: [Job(name, ["tests/platforms/run.sh", name]) for name in PLATFORMS]),
        "cards": (["dpdk"], lambda: [pytest("cards", "cards", str(ROOT / "build-dpdk/ringbus"))]),
        "observers": (["release"], lambda: [pytest("observers", "observers", RELEASE, env=with_nats_server())]),
        "seaweedfs": (["release"], lambda: [pytest("seaweedfs", "seaweedfs", RELEASE, env=ALL)]),
    },
}
ONE_THREAD_EACH = ("kept", "seeds", "fuzz")  # parts outside the gate whose jobs may share the machine


def build(variants, done, results, logs):
    """Builds those that are not in `done` yet. False: one of them has failed, now or before."""
    for variant in variants:
        if variant not in done:
            print("==> building " + variant, flush=True)
            results += jobs.run([("build", Job(variant, ["./dev", "build", variant]))], 1, logs)
            done[variant] = not results[-1].failed
    return all(done[variant] for variant in variants)


def scratch_folder():
    """For the stores of the gate, in memory where there is room: a shared disk can stall for seconds, and leaders then change."""
    memory = os.statvfs("/dev/shm") if os.access("/dev/shm", os.W_OK) else None
    fits = memory and memory.f_bavail * memory.f_frsize >= GATE_SCRATCH_BYTES and not memory.f_flag & os.ST_NOEXEC
    return tempfile.TemporaryDirectory(prefix="rb-", dir="/dev/shm" if fits else None, ignore_cleanup_errors=True)


def main():
    suite, *chosen = sys.argv[1:] or [""]
    if suite not in SUITES:
        sys.exit(__doc__)
    parts = SUITES[suite]
    for name in chosen:
        if name not in parts:
            sys.exit('%s has no part "%s"; its parts are: %s' % (suite, name, " ".join(parts)))
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, jobs.interrupt)
    for name in ("NATS_SERVER", "RINGBUS_CHECKS"):  # the caller's environment does not choose the checks
        os.environ.pop(name, None)
    os.environ["PATH"] = TOOLS + os.pathsep + os.environ["PATH"]
    logs, began, built, results, together = pathlib.Path("build-logs", suite), time.monotonic(), {}, [], []
    shares_machine = suite in (*BUDGETS, "coverage")
    with scratch_folder() as scratch:
        os.environ["XDG_STATE_HOME"] = scratch + "/state"  # a server without store_dir leaves the user's home alone
        if shares_machine:
            os.environ["TMPDIR"] = scratch
            subprocess.run(["sh", "tests/support/certs.sh", scratch + "/certs"], check=True)
            os.environ["RINGBUS_CERTS"] = scratch + "/certs"
        for name in chosen or parts:
            variants, make_jobs = parts[name]
            if build(variants, built, results, logs):
                found = [(name, job) for job in make_jobs()]
                if shares_machine and name != "rolling":  # its clients have timeouts
                    together += found
                else:
                    results += jobs.run(found, CORES if name in ONE_THREAD_EACH else 1, logs)
        results += jobs.run(together, 2 * CORES, logs)  # programs with real processes mostly wait
    skips = GATE_SKIPS if suite in BUDGETS else re.compile("")
    return 0 if jobs.summarize(results, time.monotonic() - began, skips, BUDGETS.get(suite)) else 1


if __name__ == "__main__":
    sys.exit(main())
