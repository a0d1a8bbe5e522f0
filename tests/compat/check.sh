#!/bin/sh
# check.sh BUILD_DIR [SOURCE_DIR]: what earlier releases stored, and programs, flags, options and monitor pages of theirs, against this build.
# BUILD_DIR has the server `ringbus` and the library; SOURCE_DIR (default: above BUILD_DIR) has include/ and packaging/. One line a check, "N passed, N failed" last.
# With RINGBUS_COMPAT=quick it checks only a few of the archives, and with RINGBUS_COMPAT=rest only the other archives.
set -u
[ $# -ge 1 ] || { sed -n '2,4s/^# //p' "$0" >&2; exit 2; }
kit=$(cd "$(dirname "$0")" && pwd) || exit 2
build=$(cd "$1" && pwd) || exit 2
source=$(cd "${2:-$build/..}" && pwd) || exit 2
scratch=$(mktemp -d) || exit 2
export XDG_STATE_HOME="$scratch/state" # a server without store_dir leaves the user's home alone
at_once=4 # checks mostly wait: for elections, the disk, timeouts
running='' begun=0 passed=0 failed=0 skipped=0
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

finish() {
    while [ -n "$running" ]; do
        report
    done
    echo "$passed passed, $failed failed$([ "$skipped" -eq 0 ] || echo ", $skipped skipped")"
    [ "$failed" -eq 0 ]
}

is_chosen() {
    case ${1##*/} in
    store-*-kill.* | store-*-bucket.* | cluster-7a3c307-kill.*) [ "${RINGBUS_COMPAT:-}" != rest ] ;;
    *) [ "${RINGBUS_COMPAT:-}" != quick ] ;;
    esac
}

# embed PROGRAM INCLUDE: compiles a program with the headers in INCLUDE and runs it with this build's library
embed() {
    "${CC:-cc}" -O1 -I"$2" -o "$scratch/program" "$1" -L"$build" -lringbus -Wl,-rpath,"$build" -pthread &&
        "$scratch/program" "$kit" "$scratch"
}

# embed_go PROGRAM: the same for Go. Go's cache knows no header or library outside a module, so the module is built in a new folder.
embed_go() {
    cp -R "$source/packaging/go" "$scratch/module" && cp "$1" "$scratch/main.go" && cd "$scratch" &&
        printf 'module program\ngo 1.27\nrequire ringbus v0.0.0\nreplace ringbus => ./module\n' >go.mod &&
        printf 'Name: ringbus\nDescription: this build\nVersion: 0\nCflags: -I"%s/include"\nLibs: -L"%s" -lringbus\n' "$source" "$build" >ringbus.pc &&
        PKG_CONFIG_PATH=$scratch GOFLAGS=-buildvcs=false GOPROXY=off GOTOOLCHAIN=local GOWORK=off go build -ldflags=-w -o program . &&
        LD_LIBRARY_PATH=$build ./program "$kit" "$scratch"
}

# check_unless LACK NAME COMMAND...: a check, unless the text LACK says what is missing for it
check_unless() {
    if [ -n "$1" ]; then
        echo "SKIP $2: $1"
        skipped=$((skipped + 1))
    else
        shift
        check "$@"
    fi
}

case ${3:-} in embed | embed_go) "$3" "$4" "${5:-}"; exit ;; esac # for `timeout`, which runs no functions

# embed.c starts python3 while a login has 2 s left: a wrapper such as pyenv's takes too much of that on a busy machine.
python=$(python3 -c 'import sys; print(sys.executable)') && ln -s "$python" "$scratch/python3" || exit 2
PATH=$scratch:$PATH

for archive in "$kit"/cluster-*.tar.gz; do
    is_chosen "$archive" || continue
    check "cluster: $(basename "$archive" .tar.gz) forms, serves all and goes on" python3 -B "$kit/check_cluster.py" "$build/ringbus" "$archive"
done
for archive in "$kit"/store-*.tar.gz; do
    is_chosen "$archive" || continue
    check "store: $(basename "$archive" .tar.gz) opens whole and goes on" python3 -B "$kit/check_store.py" "$build/ringbus" "$archive"
done
[ "${RINGBUS_COMPAT:-}" != rest ] || { finish; exit; }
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
no_library=$([ -e "$build/libringbus.so" ] || echo "the build has no shared library")
no_go=$(case $(go env CGO_ENABLED GOVERSION 2>/dev/null | tr '\n' ' ') in
    "1 go1."?.* | "1 go1.1"?[!0-9]* | "1 go1.2"[0-6][!0-9]* | [!1]* | "") echo "needs Go 1.27 with cgo" ;;
    *) command -v pkg-config >/dev/null || echo "needs pkg-config" ;;
esac)
no_python=$("$python" -c 'import sys; print("needs Python 3.10" * (sys.version_info < (3, 10)))')
no_pytest=$("$python" -c 'import importlib.util; print("needs pytest" * (not importlib.util.find_spec("pytest")))')
for program in "$kit"/embed-*.go; do
    check_unless "${no_library:-$no_go}" "Go: $(basename "$program")" sh "$0" "$build" "$source" embed_go "$program"
done
for program in "$kit"/embed-*.py; do
    set -- env PYTHONPATH="$source/packaging/python" LD_LIBRARY_PATH="$build" "$python" -B "$program"
    check_unless "${no_library:-$no_python}" "Python: $(basename "$program")" "$@"
    ! grep -q pytest "$program" || check_unless "${no_library:-${no_python:-$no_pytest}}" "Python: the same with the fixtures for pytest" "$@" fixtures
done
for file in "$kit"/flags-*.txt; do
    check "flags: $(basename "$file")" python3 -B "$kit/check_flags.py" "$build/ringbus" --new "$file"
done
for file in "$kit"/options-*.conf; do
    check "options: $(basename "$file")" python3 -B "$kit/check_options.py" "$build/ringbus" --new "$file"
done
for kind in '' -cluster -links -views -limits; do # one look serves all releases
    set -- "$kit"/monitor-???????$kind.json
    check "monitor: monitor-R$kind.json of $# release(s)" python3 -B "$kit/check_monitor.py" "$build/ringbus" "$@"
done
finish
