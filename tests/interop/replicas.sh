#!/bin/sh
# replicas.sh RINGBUS: the scenarios of py/js_*.py, while leads move, and the clients' JetStream programs on three servers, where each stream
# has three replicas (py/replicas.py). "N passed, N failed" last.
set -u
here=$(cd "$(dirname "$0")" && pwd)
passed=0 failed=0
work=$(mktemp -d) || exit 1
trap 'rm -rf "$work"' EXIT
trap 'exit 1' HUP INT TERM
export PYTHONDONTWRITEBYTECODE=1
for name in js_publish js_consumer js_acks js_pull js_priority js_direct js_batch js_fast_batch js_sources js_schedules js_api_streams \
    js_api_consumers js_snapshot; do
    python3 "$here/py/$name.py" --server "$1" --oracle none --replicas >"$work/said" 2>&1
    grep -v '^ok' "$work/said"
    counts=$(sed -n "\$s/^$name: \([0-9]*\) passed, \([0-9]*\) failed.*/\1 \2/p" "$work/said")
    counts=${counts:-0 1}  # it did not get that far
    passed=$((passed + ${counts%% *})) failed=$((failed + ${counts##* }))
done
sh "$here/run.sh" --ringbus "$1" --replicas >"$work/said" 2>&1
grep -v '^ok' "$work/said" | sed '$s/^/clients: /'
counts=$(sed -n '$s/^\([0-9]*\) passed, \([0-9]*\) failed.*/\1 \2/p' "$work/said")
counts=${counts:-0 1}
passed=$((passed + ${counts%% *})) failed=$((failed + ${counts##* }))
echo "$passed passed, $failed failed"
[ "$failed" -eq 0 ]
