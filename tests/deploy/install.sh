#!/bin/sh
# install.sh BUILD_DIR SOURCE_DIR SCRATCH_DIR: installs a build into a folder and uses it as others do: by pkg-config, by CMake, and as a
# subproject of meson from a git repository. One line a check; "N passed, N failed" last.
set -u
build=$1 source=$2 scratch=$3
here=$source/tests/deploy
passed=0
failed=0
rm -rf "$scratch"
mkdir -p "$scratch" || exit 1
trap 'rm -rf "$scratch"' EXIT
trap 'exit 1' HUP INT TERM

# shellcheck disable=SC1091 # it is checked by itself
. "$here/checks.sh"

DESTDIR=$scratch/root meson install -C "$build" --no-rebuild >"$scratch/said" 2>&1 || {
    cat "$scratch/said"
    exit 1
}
prefix=$(sed -n 's/^prefix=//p' "$build/meson-private/ringbus.pc")
tree=$scratch/root$prefix
# shellcheck disable=SC2016 # the file has this text
lib=$tree/$(sed -n 's/^libdir=${prefix}.//p' "$build/meson-private/ringbus.pc")

documents() {
    "$tree/bin/ringbus" -t -c "$tree/share/doc/ringbus/ringbus.conf" &&
        grep -q 'Apache License' "$tree/share/doc/ringbus/LICENSE" &&
        grep -q 'job_name: ringbus' "$tree/share/doc/ringbus/prometheus.yml" &&
        [ -x "$tree/share/ringbus/restart-cluster.sh" ] && [ -f "$tree/share/doc/ringbus/operations.md" ] &&
        "$tree/share/ringbus/activate-monitor.sh" --dry-run --ssh false n1 | grep -q '^STOP n1' &&
        diff -r "$source/docs/deploy/grafana" "$tree/share/ringbus/grafana" &&
        grep -qx "ExecStart=$prefix/bin/ringbus -c /etc/ringbus/ringbus.conf" "$tree/lib/systemd/system/ringbus.service"
}

# Each flag that "-help" shows.
manual() {
    missing=0
    for flag in $("$tree/bin/ringbus" -help | grep '^ *-' | grep -oE '(^|[ ,])--?[A-Za-z_][A-Za-z_-]*' | tr -d ' ,' | sed 's/^-*//'); do
        grep -qE "^\.It Fl (.* )?-?$flag( |\$)" "$tree/share/man/man1/ringbus.1" || {
            echo "ringbus.1 does not have $flag"
            missing=1
        }
    done
    return "$missing"
}

# by_pkg_config LIBRARY [pkg-config options]
by_pkg_config() {
    library=$1
    shift
    words=$(PKG_CONFIG_PATH=$lib/pkgconfig pkg-config --define-variable=prefix="$tree" "$@" --cflags --libs ringbus) || return 1
    # shellcheck disable=SC2046 # words
    ${CC:-cc} "$here/program.c" -o "$scratch/program" $(echo "$words" | sed "s|-lringbus|$library|")
}
# It needs no other library's pkg-config file.
shared() {
    PKG_CONFIG_LIBDIR=$lib/pkgconfig pkg-config --cflags --libs ringbus && by_pkg_config -lringbus && LD_LIBRARY_PATH=$lib "$scratch/program"
}
static() {
    by_pkg_config -l:libringbus.a --static && "$scratch/program"
}

by_cmake() {
    cmake -S "$here/cmake" -B "$scratch/cmake" -DCMAKE_PREFIX_PATH="$tree" && cmake --build "$scratch/cmake" && "$scratch/cmake/program"
}

# The tree as it is, with what was not committed.
subproject() {
    mkdir -p "$scratch/git" "$scratch/parent/subprojects" && cd "$source" &&
        tar -cf - --exclude=./build* --exclude=./.git --exclude=./tests/fuzz/corpus . | tar -xf - -C "$scratch/git" &&
        git -C "$scratch/git" init -q && git -C "$scratch/git" add . &&
        git -C "$scratch/git" -c user.name=test -c user.email=test@localhost commit -qm tree &&
        cp "$here/program.c" "$here/parent/meson.build" "$scratch/parent" &&
        cat >"$scratch/parent/subprojects/ringbus.wrap" <<END
[wrap-git]
url = file://$scratch/git
revision = HEAD
depth = 1
[provide]
dependency_names = ringbus
END
    cd "$scratch/parent" && meson setup b && ninja -C b && b/program && DESTDIR=$scratch/theirs meson install -C b --no-rebuild &&
        [ "$(find "$scratch/theirs" -type f | wc -l)" -eq 1 ]
}

check "documents" documents
check "manual page" manual
check "C program, shared library by pkg-config" shared
check "C program, static library by pkg-config" static
if printf '4.4\n%s\n' "$(cmake --version | sed -n 's/^cmake version //p')" | sort -C -V; then
    check "C program by CMake" by_cmake
else
    echo "SKIP C program by CMake: needs CMake 4.4 or later"
fi
check "subproject of meson from a git repository" subproject
echo "$passed passed, $failed failed"
[ "$failed" -eq 0 ]
