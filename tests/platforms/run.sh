#!/bin/sh
# run.sh PLATFORM: builds this tree for one row of docs/platforms.md and tests it there; "./dev sweep platforms" runs each.
# It needs root on a Debian for x86-64, after "./dev setup". The systems stay in build-platforms; remove one to begin with a bare one.
set -eu
cd "$(dirname "$0")/../.."
home=$PWD/build-platforms
libraries='liburing-dev libssl-dev libcrypt-dev libsodium-dev libjansson-dev libxxhash-dev liblz4-dev zlib1g-dev libcurl4-openssl-dev'

skip() {
    echo "SKIP all: needs $*"
    exit 77
}

# inside COMMAND...: runs it in the copy of the tree in $system. The mounts end with the command.
inside() {
    # shellcheck disable=SC2016 # expanded there
    unshare --mount sh -ec '
        mount --bind "$0" "$0"
        for folder in proc sys dev; do mount --rbind "/$folder" "$0/$folder"; done
        exec chroot "$0" env -C /ringbus -u TMPDIR PATH=/usr/sbin:/usr/bin LANG=C.UTF-8 DEBIAN_FRONTEND=noninteractive "$@"' "$system" "$@"
}

# debian SUITE: makes $system a minimal Debian with git and a copy of the tree.
debian() {
    system=$home/$1
    if [ ! -d "$system/ringbus" ]; then
        rm -rf --one-file-system "$system"
        unshare --mount debootstrap --variant=minbase --include=git,ca-certificates "$1" "$system"
        mkdir "$system/ringbus"
    fi
    sed -n "s|^\\(deb [^ ]*\\) $1 |\\1-security $1-security |p" "$system/etc/apt/sources.list" >"$system/etc/apt/sources.list.d/security.list" # has Clang 22
    cp /etc/resolv.conf /etc/hosts "$system/etc/"
    cp /etc/ssl/certs/ca-certificates.crt "$system/etc/ssl/certs/" # a proxy may have its own authority
    find "$system/ringbus" -mindepth 1 -maxdepth 1 ! -name 'build*' -exec rm -rf {} +
    git ls-files -z -co --exclude-standard | tar --null -T - -cf - | tar -xf - -C "$system/ringbus"
}

apt_install() {
    inside apt-get update -q
    inside apt-get install -y -q --no-install-recommends "$@"
}

# compile RUNNER FOLDER [meson options]: an optimised server, without a warning.
compile() {
    runner=$1 folder=$2
    shift 2
    "$runner" test -f "$folder/build.ninja" || "$runner" meson setup "$folder" --werror "$@"
    "$runner" ninja -k 0 -C "$folder" ringbus
}

# Puts nats-py, which is plain Python, where smoke.py finds it in the tree $1.
add_client() {
    cp -R build-tools/lib/python3*/site-packages/nats "$1/tests/platforms/"
}

# smoke PROGRAM: in $system.
smoke() {
    add_client "$system/ringbus"
    inside python3 tests/platforms/serves.py "$1" -js -sd /tmp/store
    inside python3 tests/platforms/smoke.py "$1"
}

# What the README says.
as_a_user() {
    debian "$1"
    inside ./dev build
    inside python3 tests/platforms/serves.py ./dev run
    inside .ci/run
}

# conda NAME PACKAGE...: compiler and libraries are conda-forge's, and so is the C library with which the server runs.
conda() {
    command -v micromamba >/dev/null || skip micromamba
    prefix=$home/$1
    sysroot=$prefix/x86_64-conda-linux-gnu/sysroot
    shift
    [ -d "$prefix" ] || micromamba create -q -y -p "$prefix" -c conda-forge "$@" liburing libxcrypt libsodium jansson xxhash lz4-c zlib libcurl
    micromamba list -p "$prefix"
    export CC="$prefix/bin/x86_64-conda-linux-gnu-gcc" PKG_CONFIG_LIBDIR="$prefix/lib/pkgconfig"
    export LDFLAGS="-Wl,--dynamic-linker=$sysroot/lib64/ld-linux-x86-64.so.2,--disable-new-dtags,-rpath,$prefix/lib:$sysroot/lib64"
    compile env "$prefix/build"
    LD_TRACE_LOADED_OBJECTS=1 "$prefix/build/ringbus" | grep "$sysroot/lib64/libc.so"
    build-tools/bin/python3 tests/platforms/serves.py "$prefix/build/ringbus" -js -sd "$prefix/store"
    build-tools/bin/python3 tests/platforms/smoke.py "$prefix/build/ringbus"
}

# guest ARCH: makes $guest the files of a Debian 12 with its Linux 6.1, Python and our libraries, of which no program has to run here.
guest() {
    guest=$home/guest-$1
    [ ! -d "$guest" ] || return 0
    rm -rf "$guest.new"
    mmdebstrap --variant=extract --skip=check/qemu "--arch=$1" "--include=busybox-static python3 linux-image-cloud-$1 $libraries" bookworm "$guest.new"
    depmod -b "$guest.new" "$(ls "$guest.new/lib/modules")"
    mv "$guest.new" "$guest"
}

# boot PROGRAM CONSOLE QEMU...: runs guest.sh as the only process of $guest, with an ext4 disk and without a network device.
boot() {
    program=$1 console=$2
    shift 2
    rm -rf "$guest/tests" "$guest.disk"
    cp -R --parents tests/harness tests/platforms tests/support/stacks.sh "$guest"
    add_client "$guest"
    cp "$program" "$guest/ringbus"
    cp tests/platforms/guest.sh "$guest/init"
    (cd "$guest" && find . \( -path ./boot -o -path ./var -o -path ./usr/share -o -name '*.a' \) -prune -o -print | cpio --quiet -o -H newc) >"$guest.cpio"
    mkfs.ext4 -q "$guest.disk" 8G
    "$@" -smp 2 -m 4G -nographic -no-reboot -nic none -kernel "$guest"/boot/vmlinuz-* -initrd "$guest.cpio" \
        -drive "file=$guest.disk,format=raw,if=virtio" -append "console=$console quiet panic=-1" </dev/null | tr -d '\r' | tee "$guest.log"
    rm "$guest.cpio" "$guest.disk"
    grep -q '^the guest has passed' "$guest.log"
}

[ "$(id -u)" -eq 0 ] || skip root
[ "$(uname -m)" = x86_64 ] || skip x86-64
mkdir -p "$home"
case ${1:-} in
debian12) as_a_user bookworm ;;
debian13) as_a_user trixie ;;
package)
    grep -qx VERSION_CODENAME=bookworm /etc/os-release || skip Debian 12
    ./dev package
    made=build/package
    debian trixie
    cp "$made"/ringbus_*.deb "$system/tmp/ringbus.deb"
    cp "$made"/ringbus-[0-9]*-linux-amd64 "$system/tmp/ringbus-static"
    apt_install --reinstall /tmp/ringbus.deb python3
    smoke /usr/bin/ringbus
    inside apt-get purge -y -q ringbus
    smoke /tmp/ringbus-static
    ;;
standalone) # as in the hosted workflow
    command -v micromamba >/dev/null || skip micromamba
    command -v go >/dev/null || skip Go
    debian trixie
    cp "$(command -v micromamba)" "$system/usr/bin/"
    [ -d "$system/usr/local/go" ] || cp -RL "$(go env GOROOT)" "$system/usr/local/go"
    ln -sf ../local/go/bin/go "$system/usr/bin/go"
    inside env GOPROXY="$(go env GOPROXY)" GOSUMDB="$(go env GOSUMDB)" ./dev package standalone
    (cd "$system/ringbus/build/package" && sha256sum --strict -c SHA256SUMS && cp ringbus-[0-9]*-linux-amd64 "$system/tmp/ringbus-static")
    smoke /tmp/ringbus-static
    PATH=$PWD/build-tools/bin:$PATH env -C tests pytest -p no:cacheprovider --server="$system/tmp/ringbus-static" \
        -k 'not openssl_of_the_system' features/operator_mode/test_ml_dsa.py
    ;;
dpdk)
    debian trixie
    inside ./dev build dpdk-tests
    inside pkg-config --modversion libdpdk
    smoke build-dpdk/ringbus
    inside ./dev sweep cards # its QEMU has igb; this also installs pytest
    inside build-tools/bin/python3 tests/run.py system dpdk
    ;;
newest) conda newest gcc_impl_linux-64 sysroot_linux-64 openssl ;;
glibc2.34) conda glibc2.34 gcc_impl_linux-64 sysroot_linux-64=2.34 openssl=3 ;;
musl)
    debian bookworm
    sed 's/^deb /deb-src /' "$system/etc/apt/sources.list" >"$system/etc/apt/sources.list.d/source.list"
    apt_install clang-22 musl-tools libcurl4-openssl-dev linux-libc-dev libc6-dev meson pkg-config dpkg-dev autoconf automake libtool
    inside tests/platforms/musl_libraries.sh /opt/musl
    musl=x86_64-linux-musl
    export CC="clang-22 --target=$musl -nostdlibinc -idirafter /usr/include/$musl -B/usr/lib/$musl --gcc-install-dir=/usr/lib/gcc/x86_64-linux-gnu/12 -Qunused-arguments"
    export PKG_CONFIG_LIBDIR=/opt/musl/lib/pkgconfig CFLAGS=-isystem/opt/musl/include
    export LDFLAGS="-L/opt/musl/lib -L/usr/lib/$musl -Wl,-rpath,/opt/musl/lib" # Debian's xxhash.pc names /usr under any prefix
    compile inside build-musl
    smoke build-musl/ringbus
    ;;
arm64)
    debian bookworm
    inside dpkg --add-architecture arm64
    # shellcheck disable=SC2046,SC2086 # lists of words
    apt_install clang-22 binutils-aarch64-linux-gnu libgcc-12-dev-arm64-cross libc6-dev-arm64-cross meson pkgconf:arm64 $(printf '%s:arm64 ' $libraries)
    compile inside build-arm64 --cross-file tests/platforms/arm64.ini
    guest arm64
    # QEMU's own algorithm for pointer authentication is many times faster than the architecture's.
    boot "$system/ringbus/build-arm64/ringbus" ttyAMA0 qemu-system-aarch64 -M virt -cpu max,pauth-impdef=on
    ;;
linux6.1)
    debian bookworm
    inside ./dev build
    guest amd64
    boot "$system/ringbus/build/ringbus" ttyS0 qemu-system-x86_64
    ;;
*)
    echo "usage: run.sh debian12|debian13|package|standalone|dpdk|newest|glibc2.34|musl|arm64|linux6.1" >&2
    exit 2
    ;;
esac
