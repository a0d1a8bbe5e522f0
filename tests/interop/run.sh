#!/bin/sh
# Interop tests: real clients and raw exchanges against a ringbus binary.
#
#   run.sh [--ringbus PATH] [--streams-ringbus PATH] [--only py|streams|c|js|go|etcd|clients|observers] [--without-uring] [--stalls] [--replicas]
#
# py  raw TCP exchanges compared byte by byte with the real nats-server where it is installed
#     ($NATS_SERVER, PATH, ~/go/bin), else with the recorded bytes; logins, accounts, TLS and
#     WebSocket compared as documents in the same way (expected/); the process checks; the system account; and what
#     security advisories were about; the nats tool and nats-py (in a virtual environment of their own)
# streams  JetStream in the same way, record by record
# c   nats.c; Debian's libnats-dev is installed when it is missing and we are root or have sudo
# js  nats.js on Node 18 or later, installed by npm into a temporary directory
# go  nats.go with the extensions of orbit.go, built by the go command
# etcd  src/raft and etcd's raft with the same schedules, built by the go command
# clients: the last four. When nothing is said everything runs: py, streams and clients beside each other.
# observers  only when it is named: prometheus-nats-exporter, nats-surveyor and Telegraf, built by the go command unless
#     they are on the PATH, on both servers; the Grafana boards' queries in Prometheus, where that is installed
#
# A binary with slow checks ends where a turn takes too many steps. --streams-ringbus: the one for "streams".
# --without-uring starts each ringbus as in a container whose seccomp profile refuses io_uring: epoll serves.
# --stalls starts each ringbus with threads that pause at random (tests/support/stalls.c).
# --replicas runs only the JetStream programs of the clients and the nats tool, on three servers with three replicas.
#
# A part whose client cannot be had is skipped with a line that says why. Servers listen on loopback
# ports of their own choice and are ended by pid. The last line is
# "N passed, N failed, N skipped"; the exit code is 0 when nothing failed.
set -u

here=$(CDPATH='' cd -- "$(dirname -- "$0")" && pwd) || exit 1
ringbus=$here/../../build/ringbus
streams_ringbus=
only=
without_uring=
stalls=
replicas=

usage() {
    echo "usage: $0 [--ringbus PATH] [--streams-ringbus PATH] [--only py|streams|c|js|go|etcd|clients|observers] [--without-uring] [--stalls] [--replicas]" >&2
    exit 2
}

while [ $# -gt 0 ]; do
    case $1 in
    --ringbus) [ $# -ge 2 ] || usage; ringbus=$2; shift 2 ;;
    --ringbus=*) ringbus=${1#*=}; shift ;;
    --streams-ringbus) [ $# -ge 2 ] || usage; streams_ringbus=$2; shift 2 ;;
    --only) [ $# -ge 2 ] || usage; only=$2; shift 2 ;;
    --only=*) only=${1#*=}; shift ;;
    --without-uring) without_uring=1; shift ;;
    --stalls) stalls=1; shift ;;
    --replicas) replicas=1; only=replicas; shift ;;
    *) usage ;;
    esac
done
[ "$only" != streams ] || ringbus=${streams_ringbus:-$ringbus}
case $only in '' | py | streams | c | js | go | etcd | clients | observers | replicas) ;; *) usage ;; esac
if [ ! -x "$ringbus" ] || [ -d "$ringbus" ]; then
    echo "$ringbus is no program; build first or use --ringbus PATH" >&2
    exit 2
fi
ringbus=$(CDPATH='' cd -- "$(dirname -- "$ringbus")" && pwd)/$(basename -- "$ringbus")

work=$(mktemp -d "${TMPDIR:-/tmp}/interop.XXXXXX") || exit 1
child='' beside=''
cleanup() {
    for pid in $child $beside; do
        kill "$pid" 2>/dev/null # it ends the servers it started
        wait "$pid" 2>/dev/null
    done
    child='' beside=''
    rm -rf -- "$work"
}
trap cleanup EXIT
trap 'exit 130' INT
trap 'exit 143' TERM HUP

# A program in the place of ringbus, beside the tools that tests look for there.
if [ -n "$without_uring$stalls" ]; then
    build=$(dirname -- "$ringbus")
    refuser=${without_uring:+$build/tests/support/without_uring}
    preload=${stalls:+$build/tests/support/libstalls.so}
    for file in "$refuser" "$preload"; do
        if [ -n "$file" ] && [ ! -f "$file" ]; then
            echo "$file is missing; build it first" >&2
            exit 2
        fi
    done
    mkdir "$work/build" && ln -s "$build/tests" "$work/build/tests" || exit 1
    printf '#!/bin/sh\n%s exec %s "%s" "$@"\n' "${preload:+LD_PRELOAD=\"$preload\"}" "${refuser:+\"$refuser\"}" "$ringbus" \
        >"$work/build/ringbus"
    chmod +x "$work/build/ringbus"
    ringbus=$work/build/ringbus
fi

passed=0 failed=0 skipped=0

skip() { # part, reason
    echo "SKIP $1: $2"
    skipped=$((skipped + 1))
}

# Adds "PASSED FAILED [SKIPPED]", what a program said at its end; nothing: it did not come to its end.
add_counts() { # name, counts
    if [ -z "$2" ]; then
        echo "FAIL $1: it ended without a summary"
        failed=$((failed + 1))
        return
    fi
    # shellcheck disable=SC2086 # several words
    set -- $2
    passed=$((passed + $1))
    failed=$((failed + $2))
    skipped=$((skipped + ${3:-0}))
}

# Runs a test program and adds the counts of its last line "NAME: N passed, N failed[, N skipped]".
run() { # name, command...
    name=$1
    shift
    [ -z "$replicas" ] || [ "${name#js_}" != "$name" ] || return 0
    mkfifo "$work/pipe" || exit 1
    tee "$work/output" <"$work/pipe" &
    tee_pid=$!
    "$@" >"$work/pipe" 2>&1 &
    child=$!
    wait "$child"
    code=$?
    child=''
    wait "$tee_pid"
    rm -f "$work/pipe"
    before=$failed
    add_counts "$name" "$(sed -n \
        "\$s/^$name: \([0-9]*\) passed, \([0-9]*\) failed\(, \([0-9]*\) skipped\)*\$/\1 \2 \4/p" "$work/output")"
    if [ "$code" -ne 0 ] && [ "$failed" -eq "$before" ]; then
        echo "FAIL $name: it ended with code $code"
        failed=$((failed + 1))
    fi
}

run_py() {
    if ! command -v python3 >/dev/null; then
        skip py "python3 is not installed"
        return
    fi
    export PYTHONDONTWRITEBYTECODE=1
    run exchange python3 "$here/py/exchange.py" --server "$ringbus"
    run process python3 "$here/py/process.py" --server "$ringbus"
    run hard_clients python3 "$here/py/hard_clients.py" --server "$ringbus"
    run reload python3 "$here/py/reload.py" --server "$ringbus"
    run lameduck python3 "$here/py/lameduck.py" --server "$ringbus"
    run routes python3 "$here/py/routes.py" --server "$ringbus"
    run route_rules python3 "$here/py/route_rules.py" --server "$ringbus"
    run route_reloads python3 "$here/py/route_reloads.py" --server "$ringbus"
    run configs python3 "$here/py/configs.py" --server "$ringbus"
    run system python3 "$here/py/system.py" --server "$ringbus"
    run cluster_system python3 "$here/py/cluster_system.py" --server "$ringbus"
    run cluster_accounts python3 "$here/py/cluster_accounts.py" --server "$ringbus"
    run monitor python3 "$here/py/monitor.py" --server "$ringbus"
    run dashboard python3 "$here/py/dashboard.py" --server "$ringbus"
    run boards python3 "$here/py/boards.py" --server "$ringbus"
    run monitor_requests python3 "$here/py/monitor_requests.py" --server "$ringbus"
    run advisories python3 "$here/py/advisories.py" --server "$ringbus"
    run advisories_js python3 "$here/py/advisories_js.py" --server "$ringbus"
    for name in logins accounts shares tls websocket trace wire_log monitor_totals; do
        run "$name" python3 "$here/py/$name.py" --server "$ringbus"
    done
    run_cli
    run_nats_py
}

run_streams() {
    if ! command -v python3 >/dev/null; then
        skip streams "python3 is not installed"
        return
    fi
    export PYTHONDONTWRITEBYTECODE=1
    for name in js_api js_api_streams js_api_consumers js_accounts js_publish js_consumer js_acks js_pull js_priority js_monitor js_direct js_advisories js_batch js_fast_batch js_snapshot js_sources js_schedules js_pipelines js_cluster_rescue; do
        run "$name" python3 "$here/py/$name.py" --server "$ringbus"
    done
}

# What real clients log in with; see py/clients.py.
run_logins() { # name, program...
    name=$1
    shift
    run "$name" python3 "$here/py/clients.py" "$name" --server "$ringbus" -- "$@"
}

# A client's JetStream script, on both servers; see py/js_clients.py.
run_jetstream() { # name, program...
    name=$1
    shift
    run "$name" python3 "$here/py/js_clients.py" "$name" --server "$ringbus" ${replicas:+--replicas --oracle none} -- "$@"
}

run_cli() {
    tool=$(command -v nats || true)
    [ -n "$tool" ] || tool=$HOME/go/bin/nats
    if [ ! -x "$tool" ]; then
        skip nats-tool "the nats tool is not installed"
        return
    fi
    run_logins nats-tool python3 "$here/py/client_cli.py" "$tool"
    run_jetstream js_nats_tool python3 "$here/py/client_js_cli.py" "$tool"
    run js_cluster_cli python3 "$here/py/js_cluster_cli.py" --server "$ringbus"
}

run_nats_py() {
    if ! { python3 -m venv "$work/venv" &&
        "$work/venv/bin/pip" install -q "nats-py[nkeys,aiohttp]"; } >"$work/pip.log" 2>&1; then
        skip nats-py "pip could not install it: $(grep -i -m 1 'error' "$work/pip.log")"
        return
    fi
    run_logins nats-py "$work/venv/bin/python" "$here/py/client_nats_py.py"
    run_jetstream js_nats_py "$work/venv/bin/python" "$here/py/client_js_nats_py.py"
}

have_libnats() {
    pkg-config --exists libnats 2>/dev/null
}

install_libnats() {
    command -v apt-get >/dev/null || return 1
    root=
    if [ "$(id -u)" -ne 0 ]; then
        command -v sudo >/dev/null && sudo -n true 2>/dev/null || return 1
        root="sudo -n"
    fi
    packages=libnats-dev
    command -v pkg-config >/dev/null || packages="$packages pkg-config"
    # shellcheck disable=SC2086 # several words
    $root env DEBIAN_FRONTEND=noninteractive apt-get install -y -q $packages \
        >"$work/apt.log" 2>&1 && return 0
    $root apt-get update -q >>"$work/apt.log" 2>&1
    # shellcheck disable=SC2086 # several words
    $root env DEBIAN_FRONTEND=noninteractive apt-get install -y -q $packages \
        >>"$work/apt.log" 2>&1
}

run_c() {
    if ! command -v cc >/dev/null; then
        skip c "there is no C compiler"
        return
    fi
    if ! have_libnats && { ! install_libnats || ! have_libnats; }; then
        skip c "libnats-dev is not installed and could not be"
        return
    fi
    for program in interop login jetstream; do
        # shellcheck disable=SC2046 # several words
        if ! cc -std=gnu17 -D_GNU_SOURCE -O2 -Wall -Wextra -Wno-unused-parameter -Werror \
            $(pkg-config --cflags libnats) -o "$work/$program-c" "$here/c/$program"*.c \
            $(pkg-config --libs libnats) -pthread; then
            echo "FAIL c: $program.c does not compile"
            failed=$((failed + 1))
            return
        fi
    done
    run c "$work/interop-c" "$ringbus"
    if command -v python3 >/dev/null; then
        run_logins c-logins "$work/login-c"
        run_jetstream js_nats_c "$work/jetstream-c"
    else
        skip c-logins "python3 is not installed"
        skip js_nats_c "python3 is not installed"
    fi
}

run_js() {
    if ! command -v node >/dev/null || ! command -v npm >/dev/null; then
        skip js "node and npm are not installed"
        return
    fi
    if ! node -e 'process.exit(Number(process.versions.node.split(".")[0]) >= 18 ? 0 : 1)'; then
        skip js "node is $(node --version), 18 or later is needed"
        return
    fi
    mkdir "$work/js" && cp "$here/js/package.json" "$here"/js/*.mjs "$work/js/" || exit 1
    if ! (cd "$work/js" && npm install --no-package-lock --no-audit --no-fund --ignore-scripts) \
        >"$work/npm.log" 2>&1; then
        skip js "npm could not install the client: $(grep -i -m 1 'error' "$work/npm.log")"
        return
    fi
    run js node "$work/js/interop.mjs" "$ringbus"
    if command -v python3 >/dev/null; then
        run_logins js-logins node "$work/js/login.mjs"
        run_jetstream js_nats_js node "$work/js/jetstream.mjs"
    else
        skip js-logins "python3 is not installed"
        skip js_nats_js "python3 is not installed"
    fi
}

run_go() {
    tool=$(command -v go || true)
    if [ -z "$tool" ]; then
        skip go "go is not installed"
        return
    fi
    if ! command -v python3 >/dev/null; then
        skip js_nats_go "python3 is not installed"
        return
    fi
    if ! (cd "$here/go" && "$tool" mod download) >"$work/go.log" 2>&1; then
        skip go "its modules could not be had: $(tail -n 1 "$work/go.log")"
        return
    fi
    if ! (cd "$here/go" && "$tool" build -o "$work/interop-go" .); then
        echo "FAIL go: the program does not compile"
        failed=$((failed + 1))
        return
    fi
    run_jetstream js_nats_go "$work/interop-go"
}

# The schedules come from a program that is built beside ringbus.
run_etcd() {
    schedule=$(dirname "$ringbus")/tests/sim/raft/ringbus_raft_schedule
    tool=$(command -v go || true)
    if [ -z "$tool" ]; then
        skip etcd "go is not installed"
        return
    fi
    if [ ! -x "$schedule" ]; then
        skip etcd "$schedule is not built"
        return
    fi
    if ! (cd "$here/etcd-raft" && "$tool" mod download) >"$work/go.log" 2>&1; then
        skip etcd "its modules could not be had: $(tail -n 1 "$work/go.log")"
        return
    fi
    if ! (cd "$here/etcd-raft" && "$tool" build -o "$work/etcd-raft" .); then
        echo "FAIL etcd: the program does not compile"
        failed=$((failed + 1))
        return
    fi
    "$schedule" 1 200 >"$work/schedules"
    run etcd_raft "$work/etcd-raft" "$work/schedules"
}

run_observers() {
    if ! command -v python3 >/dev/null; then
        skip observers "python3 is not installed"
        return
    fi
    export PYTHONDONTWRITEBYTECODE=1 PATH="$PATH:$work/bin"
    plugins=custom,inputs.nats,inputs.nats_consumer,outputs.nats,outputs.file,parsers.influx,serializers.influx # of Telegraf
    for module in nats-io/prometheus-nats-exporter@v0.20.2 nats-io/nats-surveyor@v0.9.11 influxdata/telegraf/cmd/telegraf@v1.37.2; do
        # The checks of a program that is missing say that they are skipped.
        command -v "$(basename "${module%@*}")" >/dev/null ||
            GOBIN=$work/bin go install -p 1 -tags "$plugins" "github.com/$module" >"$work/go.log" 2>&1 ||
            echo "$module could not be built: $(tail -n 1 "$work/go.log")"
    done
    run observers python3 "$here/py/observers.py" --server "$ringbus"
}

case $only in
'') # most of the time is waiting, for servers and clocks: the clients go on beside the others
    for part in clients streams; do
        sh "$here/run.sh" --ringbus "$ringbus" --streams-ringbus "${streams_ringbus:-$ringbus}" --only "$part" >"$work/$part.log" 2>&1 &
        beside="$beside $!"
    done
    run_py
    # shellcheck disable=SC2086 # several words
    wait $beside
    beside=''
    for part in clients streams; do
        cat "$work/$part.log"
        add_counts "$part" "$(sed -n '$s/ passed,\| failed,\| skipped$//gp' "$work/$part.log")"
    done
    ;;
clients)
    run_c
    run_js
    run_go
    run_etcd
    ;;
replicas)
    export PYTHONDONTWRITEBYTECODE=1
    run_cli
    run_nats_py
    run_c
    run_js
    run_go
    ;;
*) "run_$only" ;;
esac

echo "$passed passed, $failed failed, $skipped skipped"
[ "$failed" -eq 0 ]
