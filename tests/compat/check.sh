#!/bin/sh
# check.sh BUILD_DIR [SOURCE_DIR]: what earlier releases stored, and programs, flags, options and monitor pages of theirs, against this build.
# BUILD_DIR has the server `ringbus` and the library; SOURCE_DIR (default: above BUILD_DIR) has include/. One line a check, "N passed, N failed" last.
set -u
[ $# -ge 1 ] || { sed -n '2,3s/^# //p' "$0" >&2; exit 2; }
kit=$(cd "$(dirname "$0")" && pwd) || exit 2
build=$(cd "$1" && pwd) || exit 2
source=$(cd "${2:-$build/..}" && pwd) || exit 2
scratch=$(mktemp -d) || exit 2
at_once=4 # checks mostly wait: for elections, the disk, timeouts
running='' begun=0 passed=0 failed=0
# shellcheck disable=SC2086 # a list of process ids
trap '[ -z "$running" ] || { kill $running 2>/dev/null; wait; }; rm -rf "$scratch"' EXIT
trap 'exit 1' HUP INT TERM

# Waits for the oldest check that runs: one line, and what its command said when it failed.
report() {
    number=$((passed + failed))
    wait "${running%% *}"
    code=$?
    running=${running#* }
    if [ "$code" = 0 ]; then
        echo "ok      $(cat "$scratch/$number.name")"
        passed=$((passed + 1))
    else
        [ "$code" = 124 ] && echo "took more than 1800 s" >>"$scratch/$number.said"
        echo "FAILED  $(cat "$scratch/$number.name")"
        sed 's/^/            /' "$scratch/$number.said" | cut -c1-400 | head -n 40
        failed=$((failed + 1))
    fi
}

# check NAME COMMAND...: begins it, when fewer than $at_once run
check() {
    [ $((begun - passed - failed)) -lt "$at_once" ] || report
    echo "$1" >"$scratch/$begun.name"
    shift
    timeout 1800 "$@" >"$scratch/$begun.said" 2>&1 &
    running="$running$! " begun=$((begun + 1))
}

# embed PROGRAM INCLUDE: compiles a program with the headers in INCLUDE and runs it with this build's library
embed() {
    "${CC:-cc}" -O1 -I"$2" -o "$scratch/program" "$1" -L"$build" -lringbus -Wl,-rpath,"$build" -pthread &&
        "$scratch/program" "$kit" "$scratch"
}

[ "${3:-}" = embed ] && { embed "$4" "$5"; exit; } # for `timeout`, which runs no functions

# embed.c starts python3 while a login has 2 s left: a wrapper such as pyenv's takes too much of that on a busy machine.
python=$(python3 -c 'import sys; print(sys.executable)') && ln -s "$python" "$scratch/python3" || exit 2
PATH=$scratch:$PATH

for archive in "$kit"/cluster-*.tar.gz; do
    check "cluster: $(basename "$archive" .tar.gz) forms, serves all and goes on" python3 -B "$kit/check_cluster.py" "$build/ringbus" "$archive"
done
for archive in "$kit"/store-*.tar.gz; do
    check "store: $(basename "$archive" .tar.gz) opens whole and goes on" python3 -B "$kit/check_store.py" "$build/ringbus" "$archive"
done
for program in "$kit"/embed*.c; do
    release=$(basename "$program" .c | sed 's/^embed-*//')
    release=${release:-51561d7}
    check "C API: a program of $release, compiled now" sh "$0" "$build" "$source" embed "$program" "$source/include"
    check "C API: the same, compiled with the headers of $release" sh "$0" "$build" "$source" embed "$program" "$kit/include-$release"
done
if command -v "${CXX:-c++}" >/dev/null; then
    echo '#include <ringbus/ringbus.h>
int main() { rb_server_options options = RB_SERVER_OPTIONS_INIT; return options.port; }' >"$scratch/header.cc"
    check "C API: the header is C++, too" "${CXX:-c++}" -std=c++11 -Wall -Wextra -Werror -fsyntax-only -I"$source/include" "$scratch/header.cc"
fi
for file in "$kit"/flags-*.txt; do
    check "flags: $(basename "$file")" python3 -B "$kit/check_flags.py" "$build/ringbus" "$file"
done
for file in "$kit"/options-*.conf; do
    check "options: $(basename "$file")" python3 -B "$kit/check_options.py" "$build/ringbus" "$file"
done
for file in "$kit"/monitor-*.json; do
    check "monitor: $(basename "$file")" python3 -B "$kit/check_monitor.py" "$build/ringbus" "$file"
done
while [ -n "$running" ]; do
    report
done
echo "$passed passed, $failed failed"
[ "$failed" -eq 0 ]
