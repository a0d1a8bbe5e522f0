#!/bin/sh
# count.sh BUILD [TEST]: counts the instructions of each JetStream request (test_requests.c).
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
RB_COUNTS=${RB_COUNTS:-$folder/counts}
export RB_COUNTS
valgrind -q --tool=callgrind --instr-atstart=no --toggle-collect=rb_shard_turn --callgrind-out-file="$RB_COUNTS" \
    "$1/tests/costs/test_requests" requests ${2:+"$2"}
