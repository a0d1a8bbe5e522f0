#!/bin/sh
# swap-cluster.sh -c COMMAND [options] MACHINE...: replaces all nats-servers of a cluster by ringbus (migration.md). It checks each store,
# copies ahead until little is left, stops all servers, starts all, compares the streams with those before, and prints the pause.
#   -c COMMAND   starts ringbus as a service, with nats-server's user and configuration
#   -s COMMAND   stops nats-server, and returns when it has ended; default: systemctl stop nats-server
#   -r COMMAND   runs ringbus with that user and configuration; default: runuser -u nats -- ringbus -c /etc/nats/nats-server.conf
#   -m URL       the monitor, seen from the machine itself; default: http://127.0.0.1:8222
#   -t SECONDS   how long ringbus may take to become healthy; default: 600
#   -y           goes on although --check-store finds something damaged or left out
# Commands run by ssh on each machine; RINGBUS_RUN names a program to use instead, which gets the machine and the command. The machines
# need curl, and this one jq. Exit status 1: the swap has not happened, or has not ended; 3: it has, and a stream lacks something.
set -eu
start='' stop='systemctl stop nats-server' ringbus='runuser -u nats -- ringbus -c /etc/nats/nats-server.conf'
monitor=http://127.0.0.1:8222 limit=600 accepts_loss=false
while getopts c:s:r:m:t:y option; do
    case $option in
    c) start=$OPTARG ;;
    s) stop=$OPTARG ;;
    r) ringbus=$OPTARG ;;
    m) monitor=$OPTARG ;;
    t) limit=$OPTARG ;;
    y) accepts_loss=true ;;
    *) exit 2 ;;
    esac
done
shift $((OPTIND - 1))
if [ $# -eq 0 ] || [ -z "$start" ]; then
    sed -n '2,/^set/s/^# //p' "$0" >&2
    exit 2
fi
folder=$(mktemp -d)
trap 'rm -r "$folder"' EXIT
state='nats-server still serves'

fail() {
    printf '%s\n%s\n' "$1" "$state" >&2
    exit 1
}

# run MACHINE COMMAND
run() {
    "${RINGBUS_RUN:-ssh}" "$1" "$2" </dev/null
}

# fetch MACHINE PATH
fetch() {
    run "$1" "curl -sS -m 60 '$monitor$2'" 2>&1
}

# everywhere FUNCTION MACHINE...: calls it for all at once, and prints what each has said. Fails if one has.
everywhere() {
    step=$1 at=0 pids='' failed=0
    shift
    for machine; do
        at=$((at + 1))
        "$step" "$machine" "$folder/$step-$at.json" >"$folder/said-$at" 2>&1 &
        pids="$pids $!"
    done
    at=0
    for pid in $pids; do
        at=$((at + 1))
        wait "$pid" || failed=1
        machine=$1 awk '{ print ENVIRON["machine"] ": " $0 }' "$folder/said-$at"
        shift
    done
    return "$failed"
}

# ---- the steps of one machine, which get its name and a file for its answer

examine() {
    answer=$(fetch "$1" /healthz) && [ "$answer" = '{"status":"ok"}' ] && return
    echo "${answer:-no answer}"
    return 1
}

check() {
    fetch "$1" /jsz >"$2" || { cat "$2"; return 1; }
    size=$(jq '.meta_cluster.cluster_size // 1' "$2") || return 1
    [ "$size" -eq "$machine_count" ] || { echo "its cluster has $size servers, and $machine_count are named"; return 1; }
    run "$1" "$ringbus -t" || return 1
    status=0
    run "$1" "$ringbus --check-store $(jq -r '.config.store_dir | rtrimstr("/jetstream") | @sh' "$2")" || status=$?
    [ "$status" -eq 0 ] || { [ "$status" -eq 2 ] && "$accepts_loss"; }
}

# A round is shorter than the one before, unless clients write faster than it copies.
copy() {
    for _ in 1 2 3 4 5 6 7 8 9 10; do
        run "$1" "$ringbus --copy-ahead" >"$2" || { cat "$2"; return 1; }
        tail -n 1 "$2"
        awk 'END { exit !(/ left to copy$/ && ($(NF - 3) ~ /^K?B$/ || ($(NF - 3) == "MB" && $(NF - 4) < 64))) }' "$2" && return
    done
    echo "after ten rounds more than 64 MB are left, which the pause has to copy"
}

count() {
    fetch "$1" '/jsz?accounts=true&streams=true&consumers=true&config=true&limit=1000000' >"$2" || { cat "$2"; return 1; }
    jq -e 'has("streams")' "$2" >/dev/null
}

stop_old() {
    run "$1" "$stop" || { echo "the command failed: $stop"; return 1; }
    ! fetch "$1" /healthz >/dev/null || { echo "its monitor still answers after: $stop"; return 1; }
}

start_new() {
    run "$1" "$start" || { echo "the command failed: $start"; return 1; }
}

is_ringbus() {
    fetch "$1" /metrics | grep -q '^ringbus_' || { echo "the server that has started is not ringbus"; return 1; }
}

# ---- the comparison

# Prints all streams of the servers' answers, each as its most complete replica has it.
streams() {
    jq -s '[.[].account_details[]? | .id as $account | .stream_detail[]? | .name = "\($account) > \(.name)"] | group_by(.name)
        | map({key: .[0].name, value: (max_by(.state.last_seq) + {consumer_detail: [.[].consumer_detail[]?]})}) | from_entries' "$folder"/count-*.json
}

# Clients work until the stop and from the start on. So sequences may rise, and a stream that removes messages by itself may have fewer.
# ringbus has other names for the consumers of mirrors and sources.
lacking() {
    jq -r --slurpfile after "$folder/after" '
        def removes: .retention != "limits" or .allow_msg_ttl or .allow_rollup_hdrs or .allow_msg_schedules
            or any(.max_age, .max_msgs, .max_bytes, .max_msgs_per_subject; . > 0);
        to_entries[] | .key as $name | .value as $old | $after[0][$name] as $new | "stream \($name): " + (
            if $new == null then "it is missing" else
                (select($old.config.storage == "file") |
                    (select($new.state.last_seq < $old.state.last_seq) | "its last sequence was \($old.state.last_seq), and is \($new.state.last_seq)"),
                    (select($new.state.messages < $old.state.messages and ($old.config | removes | not))
                        | "it had \($old.state.messages) messages, and has \($new.state.messages)")),
                ([$old.consumer_detail[] | select(.config.durable_name and (.config.inactive_threshold // 0) == 0).name
                    | select(test("^JS_(MIRROR|SRC)_") | not)] - [$new.consumer_detail[].name] | unique[] | "consumer \(.) is missing")
            end)' "$folder/before"
}

totals() {
    jq -r '"\(length) streams, \([.[].state.messages] | add // 0) messages, \([.[].consumer_detail | unique_by(.name)[]] | length) consumers"' "$1"
}

# ---- the swap

# await_health SECONDS MACHINE...
await_health() {
    seconds=$1 end=$(($(date +%s) + $1))
    shift
    until wrong=$(everywhere examine "$@"); do
        [ "$(date +%s)" -lt "$end" ] || fail "not all servers are healthy after $seconds s:
$wrong"
        sleep 0.1
    done
}

machine_count=$#
patience=30 # seconds: a new stream, or a change of leader, fails /healthz for a moment
await_health "$patience" "$@"
everywhere check "$@" || fail "a check has failed"
everywhere copy "$@" || fail "a copy has failed"
await_health "$patience" "$@"
everywhere count "$@" || fail "a server does not list its streams"
streams >"$folder/before"

begun=$(jq -n now)
state='ringbus was not started; start the nats-servers that have stopped'
everywhere stop_old "$@" || fail "not all servers have stopped"
state='all nats-servers have stopped; read the logs of ringbus, and see "Going back" in migration.md'
everywhere start_new "$@" || fail "not all servers have started"
await_health "$limit" "$@"
pause=$(jq -n "(now - $begun) * 10 | round / 10")

everywhere is_ringbus "$@" || fail "not all servers are swapped"
everywhere count "$@" || fail "a server does not list its streams"
streams >"$folder/after"
wrong=$(lacking)
echo "before: $(totals "$folder/before")"
echo "after: $(totals "$folder/after")"
echo "swapped: $*; the pause was $pause s"
if [ -n "$wrong" ]; then
    printf 'ringbus serves, but lacks something, unless a client has just deleted it:\n%s\n' "$wrong" >&2
    exit 3
fi
