#!/bin/sh
# run.sh - ringbus beside nats-server: interleaved rounds, medians, a table (method: README.md).
set -u

root=$(cd "$(dirname "$0")/.." && pwd)
given_args=
for one in "$@"; do
    case $one in
    *[!A-Za-z0-9_.,/=-]*) one="'$one'" ;;
    esac
    given_args="${given_args:+$given_args }$one"
done
rounds=5
seconds=1.0
warmup=0.3
quick=
shards=1,2,32
name=
record=
threads=1
core="pub16 1to1_16 1to1_128 1to1_16k fan20_128 fan100_128 queue8_128
pub16_churn 1to1_16_churn 1to1_128_churn 1to1_16k_churn fan20_128_churn fan100_128_churn
queue8_128_churn latency mem_conns mem_subs conns startup
tls_1to1_128 tls_1to1_16k tls_fan20_128 tls_pub16 mem_tls_conns tls_handshakes_ecdsa
tls_handshakes_rsa user_1to1_128 rate_1to1_128 import_1to1_128 service_rr mapping_pub16 login_bcrypt
mem_users_conns ws_1to1_128 ws_deflate_1to1_1k"
jetstream="js_pub_file_1 js_pub_file_500 js_pub_always_1 js_pub_always_500 js_pub_lazy_500
js_pub_memory_500 js_pull js_pull_none js_ordered js_filter js_last js_kv_put js_kv_always_1
js_kv_always_64 js_kv_get js_object js_depth js_mem_subjects js_idle_consumers js_restart"
waits="wait_leave wait_large js_wait_purge js_wait_purge_filter js_wait_subject_limit js_wait_limit
js_wait_subjects js_wait_watch js_wait_interest js_wait_filters"
cluster="cluster_1to1_16 cluster_1to1_128 cluster_1to1_16k cluster_latency cluster_fan60_128
cluster_mem_subs cluster_join cluster_wait_far cluster_wait_lost
cluster_js_pub_file_1 cluster_js_pub_file_500 cluster_js_pub_always_1 cluster_js_pub_always_500
cluster_js_pull cluster_js_failover"
users="cli_pubsub cli_request cli_js_pub_sync cli_js_pub_async cli_js_consume cli_kv_put cli_kv_get
paced_request_1000 paced_js_pub_1000"
users="$users $(for one in $users; do echo "cluster_$one"; done)"
heavy="js_streams cluster_js_streams cluster_js_large_16k_100 cluster_js_large_256k_16"
space="js_space_keys js_space_streams"
links="hub_mem hub_out_128 hub_in1_128 hub_in10_128 hub_fan_128 hub_wait_leafz hub_wait_subs hub_wait_leave
hub_wait_join hub_mem_shared
leaf_1to1_16 leaf_1to1_128 leaf_1to1_16k leaf_latency
gateway_1to1_16 gateway_1to1_128 gateway_1to1_16k gateway_latency"
operator="jwt_directory jwt_preload login_jwt"
mqtt="mqtt_qos0_128 mqtt_qos1_128 mqtt_mem_clean_qos0 mqtt_mem_kept_qos1"
apps="app_subscribe app_service app_inboxes app_js_sync app_js_jobs app_js_entity app_js_object app_kv_get app_kv_keys
app_js_lone app_js_shared app_js_lone_used app_js_shared_used app_js_sync_used app_js_delete app_js_purge
app_js_confirm app_js_stages app_js_tenants app_js_subjects app_kv_update
cluster_app_js_memory cluster_app_js_sync cluster_app_js_jobs cluster_app_js_lone cluster_app_js_stages cluster_app_kv_update"
slow="app_js_sync_slow app_js_shared_slow app_js_stages_slow app_js_tenants_slow"
slow_writes=3000
neighbours="$(for one in '' cluster_ leaf_ gateway_ hops_; do
    echo "${one}neighbour_fast_sub ${one}neighbour_slow_sub ${one}neighbour_stopped_sub"
done)
neighbour_js_fetch cluster_neighbour_js_fetch neighbour_rate neighbour_js_api cluster_neighbour_js_api"
scenarios="core jetstream waits cluster links operator users heavy space mqtt apps slow neighbours"
count=
store=
beside=
crowded=

usage() {
    cat <<END
usage: bench/run.sh [options]
  -s, --scenarios LIST  names, separated by commas or blanks (default: all);
                        "core", "jetstream", "waits", "cluster", "links", "operator", "users", "heavy",
                        "space", "mqtt", "apps", "slow", "neighbours": all of these; only when named:
                        cluster_js_idle, cluster_js_scale, cluster_js_space_keys, cluster_js_space_streams
  -r, --rounds N        rounds; the servers take turns in each (default $rounds)
  -d, --seconds S       how long each flow is measured (default $seconds)
  -t, --threads N       receiving threads of the generator (default $threads)
      --shards LIST     shards of ringbus; several are measured side by side (default $shards).
                        Beside more shards than cores, nats-server gets as many threads
      --crowded REGEX   only scenarios that match it run with more shards than cores (default: all)
      --beside DIR      also measures each program in DIR, such as other builds of ringbus
  -c, --count N         messages stored, or consumers, in js_ scenarios; those measured in cli_ and
                        paced_ scenarios; leaf nodes in hub_ scenarios; sessions in mqtt_mem_ scenarios;
                        the size of app_ and the length of neighbour_ scenarios in percent
                        (default: each its own)
      --store DIR       where the servers store (default: the build folder; must be a real disk)
  -q, --quick           one short round, for a look
  -n, --name NAME       results go to bench/results/<date>-NAME.md (default: <cores>cores, or quick)
      --record          also writes the project's figures, bench/results/README.md
environment: RINGBUS, RINGBUS_LOAD, RINGBUS_FLOOR, RINGBUS_APPS, NATS_SERVER, NATS_TOOL (nats), MOSQUITTO: the programs,
  when not in build/, PATH, build-tools/bin, ~/go/bin or /usr/sbin
END
}

fail() {
    echo "run.sh: $*" >&2
    exit 1
}

while [ $# -gt 0 ]; do
    case $1 in
    -s|-r|-d|-t|-n|-c|--scenarios|--rounds|--seconds|--threads|--shards|--name|--count|--store|--beside|--crowded)
        [ $# -ge 2 ] || fail "$1 needs a value" ;;
    esac
    case $1 in
    -s|--scenarios) scenarios=$(echo "$2" | tr ',' ' '); shift ;;
    -r|--rounds) rounds=$2; shift ;;
    -d|--seconds) seconds=$2; shift ;;
    -t|--threads) threads=$2; shift ;;
    --shards) shards=$2; shift ;;
    -c|--count) count=$2; shift ;;
    --crowded) crowded=$2; shift ;;
    --beside) beside=$2; shift ;;
    --store) store=$2; shift ;;
    -n|--name) name=$2; shift ;;
    --record) record=yes ;;
    -q|--quick) quick=-q; rounds=1; seconds=0.3; warmup=0.1 ;;
    -h|--help) usage; exit 0 ;;
    *) usage >&2; exit 2 ;;
    esac
    shift
done
case $rounds in
''|*[!0-9]*|0) fail "rounds: not a number: $rounds" ;;
esac
case $count in
*[!0-9]*) fail "count: not a number: $count" ;;
esac
scenarios=$(for one in $scenarios; do
    case $one in
    core) echo "$core" ;;
    jetstream) echo "$jetstream" ;;
    waits) echo "$waits" ;;
    cluster) echo "$cluster" ;;
    links) echo "$links" ;;
    operator) echo "$operator" ;;
    users) echo "$users" ;;
    heavy) echo "$heavy" ;;
    space) echo "$space" ;;
    mqtt) echo "$mqtt" ;;
    apps) echo "$apps" ;;
    slow) echo "$slow" ;;
    neighbours) echo "$neighbours" ;;
    *) echo "$one" ;;
    esac
done)
# nats-server takes minutes to accept 5,000 leaf nodes, so the scenarios that can share them run as one, hub_all,
# which has its rounds on one server. hub_wait_subs takes it as long, and runs once.
hub_first=
hub_round=
hub_last=
others=
for one in $scenarios; do
    case $one in
    hub_wait_join|hub_mem_shared) others="$others $one" ;;
    hub_mem) hub_first=$one ;;
    hub_wait_subs|hub_wait_leave) hub_last="$hub_last $one" ;;
    hub_*) hub_round="$hub_round $one" ;;
    *) others="$others $one" ;;
    esac
done
hub_all=$hub_first$(for _ in $(seq "$rounds"); do printf %s "$hub_round"; done)$hub_last
scenarios="${hub_all:+hub_all}$others"
case $name in
*/*) fail "a name is not a path: $name" ;;
'') name=$(nproc)cores; [ -z "$quick" ] || name=quick ;;
esac

ringbus=${RINGBUS:-$root/build/ringbus}
load=${RINGBUS_LOAD:-$root/build/bench/ringbus_load}
floor=${RINGBUS_FLOOR:-$root/build/bench/ringbus_floor}
PATH=$PATH:$root/build-tools/bin:$HOME/go/bin:/usr/sbin
nats=${NATS_SERVER:-$(command -v nats-server)}
tool=${NATS_TOOL:-$(command -v nats)}
apps_tool=${RINGBUS_APPS:-$(command -v ringbus_apps)}
mosquitto=${MOSQUITTO:-$(command -v mosquitto)}
[ -x "$ringbus" ] || fail "no $ringbus: build it first (meson setup build && ninja -C build)"
[ -x "$load" ] || fail "no $load: build it first (meson setup build && ninja -C build)"
[ -x "$nats" ] || fail "no nats-server in \$NATS_SERVER, PATH, build-tools/bin or ~/go/bin. Install it with
    go install github.com/nats-io/nats-server/v2@v2.15.4"

# The servers inherit the limit; the conns scenario needs 20,000 and some.
# shellcheck disable=SC3045 # not in POSIX, but in every sh of Linux
ulimit -Hn 65536 2>/dev/null
# shellcheck disable=SC3045
ulimit -Sn "$(ulimit -Hn)" 2>/dev/null

work=$(mktemp -d) || exit 1
store=$(mktemp -d "${store:-$root/build}/bench-store.XXXXXX") || exit 1
server_pid=
peer_pids=
load_pid=
slow_group=

stop_server() {
    for pid in $server_pid $peer_pids; do
        kill -TERM "$pid" 2>/dev/null
        tries=0
        # A zombie is still there for kill -0, so look at its state.
        while grep -q '^State:[[:space:]]*[^Z]' "/proc/$pid/status" 2>/dev/null; do
            tries=$((tries + 1))
            [ $tries -lt 100 ] || kill -KILL "$pid" 2>/dev/null
            sleep 0.05
        done
        wait "$pid" 2>/dev/null
    done
    server_pid=
    peer_pids=
}

clean_up() {
    [ -z "$load_pid" ] || kill -TERM "$load_pid" 2>/dev/null
    stop_server
    [ -z "$slow_group" ] || rmdir "$slow_group"
    rm -rf "$work" "$store"
}
trap clean_up EXIT
trap 'exit 130' INT
trap 'exit 143' TERM HUP

run_load() {
    run_generator "$load" "$@"
}

# Runs it in the background: a shell handles signals only between foreground commands.
run_generator() {
    "$@" >"$work/line" 2>"$work/load.err" &
    load_pid=$!
    wait "$load_pid"
    load_code=$?
    load_pid=
    if ! grep -q '^{' "$work/line"; then
        printf '{"server":"%s","scenario":"%s","ok":false,"error":"the generator ended with %s"}\n' \
            "$label" "$scenario" "$load_code" >"$work/line"
    fi
    cat "$work/line" >>"$work/results"
    if [ "$load_code" -ne 0 ]; then
        echo "  failed: $(cat "$work/line" "$work/load.err" | tail -n 2)" >&2
        [ ! -s "$work/server.log" ] || tail -n 3 "$work/server.log" >&2
    fi
}

# Ten patterns, the measured subject by the last one.
allow='["a.>", "b.*.c", "orders.*.created", "orders.*.paid", "_INBOX.>", "svc.*", "events.eu.>",
    "events.us.>", "metrics.*.cpu", "bench.*"]'
# Cost 10, of "p".
# shellcheck disable=SC2016 # the dollars are part of it
bcrypt='$2a$10$V4XTAuW19lppgf7dRTthju5fwsYlvQ0DNfjUigp6xCpwpt1aaS7qe'

# The accounts of a quiet client and its neighbour. $1: options of both; $2: those of the neighbour.
two_accounts() {
    echo "no_auth_user: quiet
        accounts {
            QUIET { users: [ { user: quiet, password: p } ]
                $1 }
            LOUD { users: [ { user: loud, password: p } ]
                $1
                $2 } }"
}

# The part of the configuration that a scenario needs, beside host and port (load/variant.c has the
# clients' side). $2: number of the server, if it is not the first of a cluster. WebSocket and MQTT clients come to $port.
scenario_conf() {
    case $1 in
    tls_handshakes_rsa) key=server-rsa ;;
    *) key=server-ecdsa ;;
    esac
    case "$label $1" in
    ringbus*" neighbour_rate") two_accounts "" "limits { max_publish_rate: 10000 }" ;;
    *" neighbour_rate") two_accounts "" "" ;;
    ringbus*" rate_"*) echo "accounts { A { users: [ { user: bench, password: p } ], limits { max_publish_rate: 1000000000 } } }" ;;
    *" rate_"*) echo "accounts { A { users: [ { user: bench, password: p } ] } }" ;;
    *neighbour_js_api) two_accounts "jetstream: enabled" "" ;;
    esac
    case $1 in
    tls_*|mem_tls_*)
        echo "tls { cert_file: \"$work/certs/$key.pem\", key_file: \"$work/certs/$key-key.pem\" }" ;;
    ws_deflate_*) echo "websocket { listen: \"127.0.0.1:$port\", no_tls: true, compression: true }" ;;
    ws_*) echo "websocket { listen: \"127.0.0.1:$port\", no_tls: true }" ;;
    user_*)
        echo "authorization { users: [ { user: bench, password: p, permissions: {
            publish: { allow: $allow }, subscribe: { allow: $allow } } } ] }" ;;
    import_*)
        echo 'accounts {
            A { users: [ { user: a, password: p } ], exports: [ { stream: "bench.>" } ] }
            B { users: [ { user: b, password: p } ]
                imports: [ { stream: { account: A, subject: "bench.>" }, prefix: "from.a" } ] } }' ;;
    service_rr)
        echo 'accounts {
            A { users: [ { user: a, password: p } ], exports: [ { service: "svc.echo" } ] }
            B { users: [ { user: b, password: p } ]
                imports: [ { service: { account: A, subject: "svc.echo" } } ] } }' ;;
    *js_*|*_kv_*)
        more=
        case $1 in
        *js_pub_always_*|js_kv_always_*) more=", sync_interval: always" ;;
        js_pub_lazy_*) more=", sync_interval: \"2m\"" ;;
        esac
        [ "$label" != always ] || more=", sync_interval: always"
        echo "jetstream { store_dir: \"$store/js${2:-}\", max_mem: 4GB, max_file: 40GB$more }" ;;
    mqtt_*) # each subscription of QoS 1 is a consumer, of which a stream has 1,000 by default
        echo "jetstream { store_dir: \"$store/js\", max_mem: 4GB, max_file: 40GB, limits { default_max_consumers: 100000 } }
            mqtt { listen: \"127.0.0.1:$port\", js_api_timeout: \"60s\" }" ;;
    hub_*)
        isolate=true
        [ "$1" != hub_mem_shared ] || isolate=false
        echo "http: \"127.0.0.1:$http_port\"
            leafnodes { listen: \"127.0.0.1:$link_port\", isolate_leafnode_interest: $isolate
                authorization { timeout: 120 } }" ;;
    leaf_*)
        if [ $# -eq 1 ]; then
            echo "leafnodes { listen: \"127.0.0.1:$link_port\" }"
        else
            echo "leafnodes { remotes: [ { url: \"nats://127.0.0.1:$link_port\" } ] }"
        fi ;;
    hops_*) # 1 has a route to 2, whose leaf node is 3
        case ${2:-1} in
        2) echo "leafnodes { listen: \"127.0.0.1:$link_port\" }" ;;
        3) echo "leafnodes { remotes: [ { url: \"nats://127.0.0.1:$link_port\" } ] }" ;;
        esac ;;
    gateway_*)
        if [ $# -eq 1 ]; then
            echo "gateway { name: one, listen: \"127.0.0.1:$link_port\" }"
        else
            echo "gateway { name: two, listen: \"127.0.0.1:-1\"
                gateways: [ { name: one, url: \"nats://127.0.0.1:$link_port\" } ] }"
        fi ;;
    mapping_*) echo "mappings { \"bench.*\": \"mapped.\$1\" }" ;;
    jwt_preload) cat "$work/operator.conf" "$work/preload.conf" && echo "resolver: MEMORY" ;;
    jwt_directory|login_jwt) cat "$work/operator.conf" && echo "resolver { type: full, dir: \"$work/jwt\" }" ;;
    login_*)
        echo "authorization { users: [ { user: quick, password: p },
            { user: slow, password: \"$bcrypt\" } ], timeout: 10 }" ;;
    mem_users_conns)
        awk -v allow='["a.>", "b.*.c", "u.USER.>", "_INBOX.USER.>"]' 'BEGIN {
            print "authorization { users: ["
            for (i = 0; i < 5000; i++) {
                user = sprintf("u%05d", i)
                own = allow
                gsub(/USER/, user, own)
                print "{ user: " user ", password: p, permissions: { publish: { allow: " own \
                    " }, subscribe: { allow: " own " } } }"
            }
            print "] }"
        }' ;;
    esac
}

# Takes away what the server stored. What it left in the page cache reaches the disk now, and not while the next one is
# measured: one of the two leaves a lot.
drop_store() {
    [ -d "$store/js" ] || return 0
    rm -rf "$store/js" "$store/js2" "$store/js3"
    sync -f "$store"
}

# Makes a cgroup whose processes share $slow_writes writes a second to the store's disk, if this user may.
make_slow_group() {
    disk=/sys/dev/block/$(stat -c %Hd:%Ld "$store")
    [ ! -e "$disk/partition" ] || disk=$disk/..
    disk=$(cat "$disk/dev") || return
    if [ -d /sys/fs/cgroup/blkio ]; then
        set -- "/sys/fs/cgroup/blkio/ringbus-bench-$$" blkio.throttle.write_iops_device "$disk $slow_writes"
    else
        set -- "/sys/fs/cgroup/ringbus-bench-$$" io.max "$disk wiops=$slow_writes"
    fi
    mkdir "$1" || return
    if [ -e "$1/$2" ] && echo "$3" >"$1/$2"; then slow_group=$1; else rmdir "$1"; fi
}

# The name and the cluster block of server number $1, which listens for routes on port $2.
peer_conf() {
    case "$scenario $1" in
    leaf_*|gateway_*|hops_*" 3") return ;;
    esac
    printf 'server_name: bench%s\ncluster { name: bench, listen: "127.0.0.1:%s", pool_size: -1, routes: [' \
        "$1" "$2"
    for route_port in $route_ports; do
        printf '\n    "nats://127.0.0.1:%s"' "$route_port"
    done
    printf '\n] }\n'
}

# Chooses the ports of a cluster, or of two linked servers, and writes its configurations; the first server's is the usual one.
make_cluster() {
    peer_ports=
    route_ports=$("$load" free-port)
    first_route=$route_ports
    numbers=2
    case $scenario in
    cluster_fan*|cluster_js_*|cluster_cli_*|cluster_paced_*|cluster_app_*|cluster_neighbour_js_*|hops_*) numbers="2 3" ;;
    esac
    for number in $numbers; do
        peer_ports="$peer_ports $("$load" free-port)"
        case "$scenario $number" in
        hops_*" 3") ;;
        *) route_ports="$route_ports $("$load" free-port)" ;;
        esac
    done
    peer_conf 1 "$first_route" >>"$work/server.conf"
    number=1
    for peer_port in $peer_ports; do
        number=$((number + 1))
        {
            printf 'host: "127.0.0.1"\nport: %s\n' "$peer_port"
            sed -n 's/^shards/&/p' "$work/server.conf"
            peer_conf "$number" "$(echo "$route_ports" | cut -d ' ' -f "$number")"
            scenario_conf "$scenario" "$number"
        } >"$work/peer$number.conf"
    done
}

# Runs the scenario through nats.go on the servers that have started, and ends them.
run_apps() {
    case $scenario in
    *_slow) for pid in $server_pid $peer_pids; do echo "$pid" >"$slow_group/cgroup.procs" || fail "cannot throttle $label"; done ;;
    esac
    # shellcheck disable=SC2086 # several words
    run_generator "$apps_tool" -N "$port:$server_pid" $peers -l "$label" ${count:+-n "$count"} "$scenario"
    stop_server
    drop_store
}

# One scenario on one fresh server: nothing a former scenario left behind is measured.
run_one() {
    label=$1
    scenario=$2
    port=$("$load" free-port)
    listen_port=$port
    case $scenario in
    ws_*|mqtt_*)
        listen_port=$("$load" free-port)
        [ "$listen_port" != "$port" ] || listen_port=$("$load" free-port) ;;
    hub_*|leaf_*|gateway_*|hops_*)
        link_port=$("$load" free-port)
        http_port=$("$load" free-port) ;;
    esac
    printf 'host: "127.0.0.1"\nport: %s\n' "$listen_port" >"$work/server.conf"
    scenario_conf "$scenario" >>"$work/server.conf"
    program=$nats
    unset GOMAXPROCS
    case $label in
    nats-server/*) export GOMAXPROCS="${label#*/}" ;;
    ringbus/*)
        program=$ringbus
        shard_count=${label#ringbus/}
        case $label in
        *:*) program=$beside/${label#*:} shard_count=${shard_count%%:*} ;;
        esac
        case $scenario in
        *js_streams) shard_count=4 ;;
        esac
        # RINGBUS=/path/to/nats-server compares nats-server with itself, to see the noise.
        "$program" --version 2>&1 | grep -q '^nats-server:' ||
            printf 'shards: %s\n' "$shard_count" >>"$work/server.conf" ;;
    mosquitto) # with nats-server's window, and without dropping what a subscriber has not read yet
        program=$mosquitto
        printf '%s\n' "listener $port 127.0.0.1" "user $(id -un)" 'allow_anonymous true' 'connection_messages false' \
            'max_inflight_messages 1024' 'max_queued_messages 0' >"$work/server.conf" ;;
    esac
    : >"$work/server.log"
    case $scenario in
    cluster_*|leaf_*|gateway_*|hops_*) make_cluster ;;
    neighbour_rate)
        if ! "$program" -t -c "$work/server.conf" >"$work/server.log" 2>&1 && grep -q max_publish_rate "$work/server.log"; then
            skip "n/a: $label refuses max_publish_rate"
            return
        fi ;;
    esac
    case $scenario in
    startup|jwt_*)
        run_load -p "$port" -l "$label" $quick "$scenario" -- "$program" -c "$work/server.conf"
        return ;;
    js_restart)
        run_load -p "$port" -l "$label" $quick -D "$store" ${count:+-n "$count"} js_restart -- \
            "$program" -c "$work/server.conf"
        drop_store
        return ;;
    cluster_js_idle|cluster_js_scale|cluster_js_failover)
        # shellcheck disable=SC2046,SC2086 # several words
        run_load -p "$port" $(printf ' -N %s:1' $peer_ports) -l "$label" $quick ${count:+-n "$count"} "$scenario" -- \
            "$program" "$work/server.conf" "$work/peer2.conf" "$work/peer3.conf"
        drop_store
        return ;;
    esac
    "$program" -c "$work/server.conf" >"$work/server.log" 2>&1 &
    server_pid=$!
    peers=
    case $scenario in
    cluster_join)
        run_load -p "$port" -P "$server_pid" -N "${peer_ports# }:1" -l "$label" $quick \
            cluster_join -- "$program" -c "$work/peer2.conf"
        stop_server
        return ;;
    hub_*) peers="-L $link_port -M $http_port" ;;
    cluster_*|leaf_*|gateway_*|hops_*)
        number=1
        for peer_port in $peer_ports; do
            number=$((number + 1))
            "$program" -c "$work/peer$number.conf" >"$work/peer$number.log" 2>&1 &
            peer_pids="$peer_pids $!"
            peers="$peers -N $peer_port:$!"
        done ;;
    esac
    unset GOMAXPROCS
    # shellcheck disable=SC2086 # several words
    case $scenario in
    *app_*|*neighbour_*)
        run_apps
        return ;;
    *cli_*) set -- "$scenario" -- "$tool" ;;
    hub_all) set -- $hub_all ;;
    *) set -- "$scenario" ;;
    esac
    case $scenario$quick in
    *js_streams) own_warmup=5 ;; # in which the load spreads over the shards
    *) own_warmup=$warmup ;;
    esac
    # shellcheck disable=SC2086 # several words
    run_load -p "$port" -P "$server_pid" $peers -l "$label" -d "$seconds" -w "$own_warmup" -t "$threads" \
        $quick -D "$store" ${count:+-n "$count"} "$@"
    stop_server
    drop_store
}

# Large messages cost little more than their copies: the same flow through processes that do nothing else.
run_relay() {
    label=relay
    case $scenario in
    1to1_*k) peers= ;;
    cluster_1to1_*k|leaf_1to1_*k|gateway_1to1_*k) peers='-N 1:1' ;;
    *) return ;;
    esac
    # shellcheck disable=SC2086 # several words
    run_load -R -p 1 $peers -l "$label" -d "$seconds" -w "$warmup" $quick "$scenario"
}

# Clients that only publish and wait: the same work on processes that only write and answer.
run_floor() {
    label=floor
    case $scenario in
    app_js_lone*|app_js_shared*|app_js_sync*) numbers= ;;
    cluster_app_js_lone*) numbers="2 3" ;;
    *) return ;;
    esac
    ! lacks "$floor" "the comparison with the floor needs $floor" || return
    mkdir "$store/js"
    peers=
    peer_ports=
    for number in $numbers; do
        port=$("$load" free-port)
        "$floor" "$store/js/$number" "$port" &
        peer_pids="$peer_pids $!"
        peers="$peers -N $port:$!"
        peer_ports="$peer_ports $port"
    done
    port=$("$load" free-port)
    # shellcheck disable=SC2086 # several words
    "$floor" "$store/js/1" "$port" $peer_ports >"$work/server.log" 2>&1 &
    server_pid=$!
    run_apps
}

# Notes for the report that the scenario does not run, with the reason $1.
skip() {
    echo "  SKIP: $1" >&2
    [ "$round" -gt 1 ] || printf '{"scenario":"%s","skipped":"%s"}\n' "$scenario" "$1" >>"$work/results"
}

# True, and noted with the reason $2, when the program or folder $1 is missing.
lacks() {
    [ ! -x "$1" ] && skip "$2"
}

is_crowded() {
    case $1 in
    */*) set -- "${1#*/}" && [ "${1%%:*}" -gt "$(nproc)" ] ;;
    *) false ;;
    esac
}

case $scenarios in
*tls*) sh "$root/tests/support/certs.sh" "$work/certs" || fail "no certificates (openssl is needed)" ;;
esac
case $scenarios in
*jwt*) "$load" write-jwts "$work" || fail "no JWTs" ;;
esac
case " $(echo "$scenarios" | tr '\n' ' ') " in
*"_slow "*) make_slow_group ;;
esac

labels=
for one in $(echo "$shards" | tr ',' ' '); do
    case $one in
    *[!0-9]*) fail "shards: not a number: $one" ;;
    esac
    labels="$labels ringbus/$one"
    ! is_crowded "ringbus/$one" || labels="$labels nats-server/$one"
    [ -z "$beside" ] || for other in "$beside"/*; do
        [ -x "$other" ] || fail "beside: not a program: $other"
        labels="$labels ringbus/$one:${other##*/}"
    done
done
labels="$labels nats-server"

: >"$work/results"
round=0
while [ $round -lt "$rounds" ]; do
    round=$((round + 1))
    for scenario in $scenarios; do
        case $scenario in
        hub_all|*js_space_*|cluster_js_failover) [ $round -eq 1 ] || continue ;;
        esac
        echo "round $round of $rounds: $scenario" >&2
        case $scenario in
        *cli_*) ! lacks "$tool" "needs the nats tool (go install github.com/nats-io/natscli/nats@v0.5.1)" || continue ;;
        *app_*|*neighbour_*) ! lacks "$apps_tool" "needs Go, with which ./dev bench builds bench/apps" || continue ;;
        esac
        case $scenario in
        *_slow) ! lacks "$slow_group" "needs root, and a cgroup that can throttle the disk" || continue ;;
        esac
        for label in $labels; do
            ! is_crowded "$label" || echo "$scenario" | grep -qE -e "$crowded" || continue
            case "$label $scenario $round" in
            nats-server*" hub_wait_join "*) ;;
            nats-server*" jwt_"*) [ $round -gt 1 ] || run_one "$label" "$scenario" ;; # it takes minutes
            *) run_one "$label" "$scenario" ;;
            esac
        done
        case $scenario in
        *cli_js_*|*cli_kv_*|*paced_js_*) run_one always "$scenario" ;;
        mqtt_*) lacks "$mosquitto" "the comparison with mosquitto needs that program" || run_one mosquitto "$scenario" ;;
        esac
        run_relay
        run_floor
    done
done

version_of() {
    "$1" --version 2>&1 | head -n 1
}
describe_run() {
    echo "- Machine: $(sed -n 's/^model name[[:space:]]*: //p' /proc/cpuinfo | head -n 1)," \
        "$(nproc) cores, $(awk '/^MemTotal/ {printf "%.0f", $2 / 1048576}' /proc/meminfo) GiB"
    echo "- Kernel: $(uname -sr)"
    echo "- ringbus: $(version_of "$ringbus")," \
        "commit $(git -C "$root" describe --always --dirty 2>/dev/null || echo unknown)"
    echo "- nats-server: $(version_of "$nats")"
    case $scenarios in
    *cli_*) [ ! -x "$tool" ] || echo "- nats: $(version_of "$tool")" ;;
    esac
    case $scenarios in
    *mqtt_*) [ ! -x "$mosquitto" ] || echo "- mosquitto: $("$mosquitto" -h | head -n 1)" ;;
    esac
    echo "- Command: \`bench/run.sh${given_args:+ $given_args}\`"
    echo "- Rounds: $rounds, interleaved; $seconds s per flow after $warmup s of warm-up; medians"
    echo
}
{
    printf '# Benchmark, %s, %s\n\n' "$(date +%F)" "$name"
    describe_run
    awk -f "$root/bench/report.awk" "$work/results"
} >"$work/report.md"
if [ -n "$record" ]; then
    {
        printf '# Figures\n\n%s\n%s\n\n' \
            "This is one run of the [benchmark](../README.md), whose page has the scenarios, the method, the targets and the [limits](../README.md#where-targets-are-missed)." \
            "Ratios to nats-server stand in parentheses, and figures that miss their target in bold. Machines differ, so compare ratios."
        describe_run
        awk -v page=1 -f "$root/bench/report.awk" "$work/results"
    } >"$work/page.md" && cp "$work/page.md" "$root/bench/results/README.md"
fi

mkdir -p "$root/bench/results"
target=$root/bench/results/$(date +%F)-$name.md
cp "$work/report.md" "$target.tmp" && mv "$target.tmp" "$target"
cat "$target"
echo "written: bench/results/${target##*/}" >&2
! grep -q '"ok":false' "$work/results"
