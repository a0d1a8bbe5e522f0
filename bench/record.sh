#!/bin/sh
# record.sh - measures the project's figures in one run, and writes results/README.md (method: README.md).
# It needs root, what "./dev bench -q" and "./dev build dpdk" build, the MinIO of "./dev setup system",
# and a machine without other work.
set -eu

cd "$(dirname "$0")/.."
PATH=$PATH:$PWD/build-tools/bin:$HOME/go/bin # so each script finds the nats-server that run.sh finds
page=bench/results/README.md
scenarios="pub16 1to1_16 1to1_128 1to1_16k fan100_128 queue8_128 1to1_128_churn latency mem_conns mem_subs startup
tls_1to1_128 tls_1to1_16k import_1to1_128 ws_1to1_128
js_pub_file_1 js_pub_file_500 js_pub_always_1 js_pub_always_500 js_pull js_kv_put js_kv_get js_idle_consumers js_restart
cluster_1to1_128 cluster_latency cluster_js_pub_file_1 cluster_js_pub_file_500 cluster_js_pub_always_1
cluster_js_pub_always_500 cluster_js_pull cluster_js_failover
leaf_1to1_128 gateway_1to1_128 mqtt_qos0_128 mqtt_qos1_128 mqtt_mem_kept_qos1
cli_pubsub cli_request cli_js_pub_sync cli_js_pub_async cli_js_consume cluster_cli_js_pub_sync cluster_cli_js_pub_async
app_subscribe app_service app_js_sync app_js_jobs app_js_lone app_js_shared app_js_lone_used app_js_shared_used
app_js_delete app_js_purge app_js_confirm app_js_subjects app_kv_update cluster_app_js_sync cluster_app_js_lone cluster_app_js_memory
neighbour_slow_sub cluster_neighbour_slow_sub neighbour_rate neighbour_js_api"

# Appends the section $1, with the sentence $2 and the table of the command that follows.
append() {
    title=$1 sentence=$2
    shift 2
    table=$(python3 "$@")
    printf "\n## %s\n\`%s\`. %s\n\n%s\n" "$title" "$*" "$sentence" "$table" >>"$page"
}

# shellcheck disable=SC2086 # the names become one list
bench/run.sh -s "$(echo $scenarios | tr ' ' ,)" -r 3 -d 0.6 --shards 2,32 \
    --crowded '^(cli_(pubsub|request|js_pub_async|js_consume)|app_(subscribe|service|js_sync))$' --record
append "Encryption" "Ratios are to ringbus without a key." \
    bench/encryption.py -r 3 js_pub_file_1 js_pub_file_500 js_large_16k_100
append "A server for each test" "Each cell has the ratio, then the times of ringbus and nats-server." \
    bench/embedded.py -r 21
append "Object storage" "Ratios are to the same stream without a bucket, since nats-server has none." \
    bench/objects.py -r 3 --mib 128
append "The pause of a swap" "Three servers have 10 streams. Each way is measured once, and ratios are to a restart of all nats-servers." \
    bench/takeover.py pause build/ringbus build-tools/bin/nats-server --megabytes 2000 --rounds 1
append "The pause of a swap with 1,000 streams" "Ratios are as above." \
    bench/takeover.py pause build/ringbus build-tools/bin/nats-server --streams 1000 --ways restart,ahead --rounds 1
append "Recovery from a bucket" "Three new servers have volumes of 512 MiB." \
    bench/recovery.py
append "Long streams in a bucket" "The restart is a median, and the rest is measured once." \
    bench/objects_index.py --messages 200000
append "DPDK" "Compare within this table only: it has a generator of its own." \
    bench/bypass.py -r 3 -d 0.5
