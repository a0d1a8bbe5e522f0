#!/bin/sh
# package.sh FOLDER: tries what "./dev package" made, each in a root file system that has nothing else: the container image, the static program, the Debian package on a
# minimal Debian, and the source archive there, which is built as the README says. "N passed, N failed, N skipped" last.
#   --quick   without the source archive, whose build takes minutes
set -u
quick=no
[ "${1:-}" != --quick ] || { quick=yes; shift; }
packages=$(cd "$1" && pwd) || exit 1
scratch=$(mktemp -d) || exit 1
passed=0 failed=0 skipped=0
# shellcheck disable=SC2317 # the trap calls it
clean_up() {
    for mounted in proc dev; do
        ! mountpoint -q "$scratch/debian/$mounted" || umount "$scratch/debian/$mounted"
    done
    rm -rf "$scratch"
}
trap clean_up EXIT
trap 'exit 1' HUP INT TERM

# shellcheck disable=SC1091 # it is checked by itself
. "$(dirname "$0")/checks.sh"
skip() {
    echo "SKIP $1: $2"
    skipped=$((skipped + 1))
}

# serves ROOT USER COMMAND...: the server answers probes and ends in order. In a network of its own, so its ports are free.
serves() {
    root=$1 user=$2
    shift 2
    # shellcheck disable=SC2016 # expanded there
    unshare --net sh -c '
        ip link set lo up
        root=$1 user=$2
        shift 2
        chroot --userspec="$user" "$root" "$@" &
        server=$!
        for _ in $(seq 100); do
            answer=$(curl -s http://127.0.0.1:8223/healthz)
            [ "$answer" != ok ] || break
            sleep 0.1
        done
        kill -TERM "$server"
        wait "$server"
        code=$?
        echo "answered: $answer, ended with $code"
        [ "$answer" = ok ] && [ "$code" -eq 0 ]' sh "$root" "$user" "$@"
}

bucket='jetstream { object_storage { endpoint: "http://127.0.0.1:9000", bucket: b, access_key: a, secret_key: s } }'

image() {
    mkdir -p "$scratch/oci" "$scratch/image" &&
        tar -xf "$packages"/ringbus-*.oci.tar -C "$scratch/oci" &&
        layer=$(sed -n 's/.*"Layers": \["\([^"]*\)"\].*/\1/p' "$scratch/oci/manifest.json") &&
        tar -xzf "$scratch/oci/$layer" -C "$scratch/image" &&
        for blob in "$scratch"/oci/blobs/sha256/*; do
            [ "$(sha256sum "$blob" | cut -d ' ' -f 1)" = "$(basename "$blob")" ] || return 1
        done &&
        name=$(sed -n 's/^ *image: \([^ ]*\).*/\1/p' "$(dirname "$0")/../../docs/deploy/kubernetes.yaml") &&
        grep -q "\"io.containerd.image.name\": \"$name\"" "$scratch/oci/index.json" &&
        grep -q "BEGIN CERTIFICATE" "$scratch/image/etc/ssl/certs/ca-certificates.crt" &&
        echo "$bucket" >"$scratch/image/tmp/bucket.conf" && chroot "$scratch/image" /usr/bin/ringbus -t -c /tmp/bucket.conf &&
        chroot "$scratch/image" /usr/bin/ringbus-monitor -version | grep -x "ringbus-monitor ${name##*:}" &&
        serves "$scratch/image" 65532:65532 /usr/bin/nats-server -c /etc/ringbus/ringbus.conf
}

static_program() {
    "$(dirname "$0")/hardened.sh" "$packages"/ringbus-[0-9]*-linux-* &&
        echo "$bucket" >"$scratch/bucket.conf" &&
        env "$packages"/ringbus-[0-9]*-linux-* -t -c "$scratch/bucket.conf" 2>&1 | grep 'object_storage: the static program' &&
        unshare --net python3 "$(dirname "$0")/static.py" "$packages"/ringbus-[0-9]*-linux-*
}

# Every file has its line.
checksums() {
    (cd "$packages" && sha256sum --strict -c SHA256SUMS && [ "$(wc -l <SHA256SUMS)" -eq "$(find . -type f ! -name SHA256SUMS | wc -l)" ])
}

debian() {
    debootstrap --variant=minbase "$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)" "$scratch/debian" &&
        mount -t proc proc "$scratch/debian/proc" && mount --bind /dev "$scratch/debian/dev" &&
        rm -f "$scratch/debian/etc/apt/sources.list" &&
        cp -R /etc/apt/sources.list* /etc/apt/apt.conf.d "$scratch/debian/etc/apt/" &&
        cp /etc/resolv.conf "$scratch/debian/etc/" &&
        chroot "$scratch/debian" apt-get update -q
}

install_package() {
    chroot "$scratch/debian" env DEBIAN_FRONTEND=noninteractive apt-get install -y -q --no-install-recommends /ringbus.deb
}

# A removed package comes back as it was: enabled, and without the file that was deleted meanwhile.
comes_back() {
    chroot "$scratch/debian" apt-get remove -y -q ringbus && rm "$scratch/debian/etc/ringbus/ringbus.conf" &&
        install_package && [ -L "$enabled" ] && [ ! -L "$scratch/debian/etc/systemd/system/ringbus.service" ]
}

package() {
    enabled=$scratch/debian/etc/systemd/system/multi-user.target.wants/ringbus.service
    cp "$packages"/ringbus_*.deb "$scratch/debian/ringbus.deb" && install_package && [ -L "$enabled" ] &&
        [ -x "$scratch/debian/usr/share/ringbus/restart-cluster.sh" ] && [ -x "$scratch/debian/usr/share/ringbus/activate-monitor.sh" ] &&
        chroot "$scratch/debian" ringbus -t -c /etc/ringbus/ringbus.conf &&
        install -d -o "$(chroot "$scratch/debian" id -u ringbus)" "$scratch/debian/var/lib/ringbus" &&
        sed 's|^jetstream|health: 8223\n&|' "$scratch/debian/etc/ringbus/ringbus.conf" >"$scratch/debian/tmp/probed.conf" &&
        chmod 0644 "$scratch/debian/tmp/probed.conf" &&
        serves "$scratch/debian" ringbus:ringbus /usr/bin/ringbus -c /tmp/probed.conf &&
        comes_back && chroot "$scratch/debian" apt-get purge -y -q ringbus && [ ! -L "$enabled" ] &&
        [ ! -e "$scratch/debian/usr/bin/ringbus" ] && [ -d "$scratch/debian/var/lib/ringbus" ]
}

# shellcheck disable=SC2016 # expanded there
source_archive() {
    mkdir "$scratch/debian/source" &&
        tar -xzf "$packages"/ringbus-*.tar.gz -C "$scratch/debian/source" --strip-components=1 &&
        chroot "$scratch/debian" sh -c 'cd /source && ./dev build && build/ringbus -v'
}

check "checksums" checksums
if [ "$(id -u)" -ne 0 ] || ! unshare --net true 2>/dev/null; then
    skip "the rest" "it needs root and network namespaces"
elif ! command -v ip >/dev/null || ! command -v curl >/dev/null; then
    skip "the rest" "it needs curl and ip (iproute2)"
else
    check "container image" image
    check "static program" static_program
    if ! command -v debootstrap >/dev/null; then
        skip "Debian package, source archive" "no debootstrap"
    elif ! debian >"$scratch/said" 2>&1; then
        skip "Debian package, source archive" "no minimal Debian could be made: $(tail -n 1 "$scratch/said")"
    else
        check "Debian package" package
        if [ "$quick" = yes ]; then skip "source archive" "--quick"; else check "source archive" source_archive; fi
    fi
fi
echo "$passed passed, $failed failed, $skipped skipped"
[ "$failed" -eq 0 ]
