#!/bin/sh
# package.sh BUILD_DIR OUT_DIR PART...: packs a build that was configured with the prefix /usr and static_program ("./dev package" does all of it).
#   debian       ringbus_VERSION_ARCH.deb, libringbus_VERSION_ARCH.deb and ringbus-VERSION.tar.gz
#   standalone   ringbus-VERSION-linux-ARCH, ringbus-monitor-VERSION-linux-ARCH, ringbus-VERSION-ARCH.oci.tar and LICENSES-ARCH.txt
set -eu
build=$1 out=$2
shift 2
here=$(cd "$(dirname "$0")" && pwd)
source=$(dirname "$here")
version=$(sed -n 's/^Version: *//p' "$build/meson-private/ringbus.pc")
# Debian's variables name whoever builds the package.
maintainer="${DEBFULLNAME:-ringbus} <${DEBEMAIL:-root@localhost}>"
arch=$(dpkg --print-architecture)
rm -rf "$out"
mkdir -p "$out/stage"
out=$(cd "$out" && pwd)
stage=$out/stage
trap 'rm -rf "$stage"' EXIT
trap 'exit 1' HUP INT TERM

# The time in all archives: that of the last commit, so that the same programs give the same bytes.
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git -C "$source" log -1 --format=%ct 2>/dev/null || date +%s)}
export SOURCE_DATE_EPOCH

name=ringbus-$version server=$stage/ringbus library=$stage/libringbus
DESTDIR=$server meson install -C "$build" --no-rebuild --strip >/dev/null

pack_source() {
    if git -C "$source" rev-parse HEAD >/dev/null 2>&1; then
        git -C "$source" archive --format=tar --prefix="$name/" HEAD
    else # unpacked from such an archive
        tar -C "$source" --exclude='./build*' --transform "s|^\\.|$name|" -cf - .
    fi | gzip -9n >"$out/$name.tar.gz"
}

# depends FILE: which packages have its libraries, and from which version on.
depends() {
    found=$(cd "$stage" && dpkg-shlibdeps -O "$1") && echo "${found#shlibs:Depends=}"
}

# build_deb PACKAGE: packs $stage/PACKAGE. The standard input has the rest of its control file.
build_deb() {
    install -D -m 0644 "$source/LICENSE" "$stage/$1/usr/share/doc/$1/copyright"
    cat >"$stage/$1/DEBIAN/control" <<END
Package: $1
Version: $version
Architecture: $arch
Maintainer: $maintainer
Priority: optional
Installed-Size: $(du -sk "$stage/$1/usr" | cut -f 1)
$(cat)
END
    dpkg-deb --root-owner-group --build "$stage/$1" "$out/${1}_${version}_$arch.deb" >/dev/null
}

pack_debian() {
    mkdir -p "$stage/debian" "$server/DEBIAN" "$library/DEBIAN" "$library/usr/lib" "$library/usr/share/ringbus"
    printf 'Source: ringbus\n\nPackage: ringbus\nArchitecture: any\n' >"$stage/debian/control"
    mv "$server/usr/include" "$library/usr/"
    mv "$server"/usr/lib/libringbus.* "$server/usr/lib/cmake" "$server/usr/lib/pkgconfig" "$library/usr/lib/"
    mv "$server/usr/share/ringbus/go" "$library/usr/share/ringbus/"

    install -D -m 0644 "$source/docs/deploy/ringbus.conf" "$server/etc/ringbus/ringbus.conf"
    echo /etc/ringbus/ringbus.conf >"$server/DEBIAN/conffiles"
    install -m 0755 "$here/postinst" "$here/prerm" "$here/postrm" "$server/DEBIAN/"
    needed=$(depends "$server/usr/bin/ringbus")
    build_deb ringbus <<END
Section: net
Depends: $needed, init-system-helpers (>= 1.54), passwd
Recommends: ca-certificates, libcurl4 | libcurl4t64, libringbus, tzdata
Suggests: curl, openssh-client
Description: messaging server compatible with NATS, with JetStream
 Unchanged NATS clients publish, subscribe, and store streams that survive a
 crash of the machine. The package has the program and a systemd unit, which
 it starts.
END

    echo 'activate-noawait ldconfig' >"$library/DEBIAN/triggers"
    echo "libringbus 0 libringbus (>= $version)" >"$library/DEBIAN/shlibs"
    needed=$(depends "$library/usr/lib/libringbus.so.$version")
    build_deb libringbus <<END
Source: ringbus
Section: libs
Depends: $needed
Recommends: ca-certificates, libcurl4 | libcurl4t64, tzdata
Replaces: ringbus (<< 0.5.0)
Breaks: ringbus (<< 0.5.0)
Description: library to embed a messaging server compatible with NATS
 The shared and the static library, their headers, the files for pkg-config
 and CMake, and the Go module. The package starts no server.
END
}

# The static program keeps its symbols, for stack traces. The licences of the libraries must be passed on with the programs.
pack_standalone() {
    monitor=$out/ringbus-monitor-$version-linux-$arch licenses=$out/LICENSES-$arch.txt
    strip --strip-debug -o "$out/$name-linux-$arch" "$build/ringbus-static"
    "$here/licenses.sh" libc6-dev liburing-dev libssl-dev libcrypt-dev libsodium-dev libjansson-dev libxxhash-dev liblz4-dev zlib1g-dev libzstd1 \
        ca-certificates >"$licenses"
    "$here/monitor.sh" "$version" "$monitor" >>"$licenses"
    python3 "$here/image.py" --program "$server/usr/bin/ringbus" --monitor "$monitor" --config "$here/ringbus.conf" --license "$licenses" \
        --version "$version" --arch "$arch" --out "$out/$name-$arch.oci.tar"
}

for part; do
    case $part in
    debian)
        pack_source
        pack_debian
        ;;
    standalone) pack_standalone ;;
    *)
        echo "package.sh: unknown part \"$part\"" >&2
        exit 2
        ;;
    esac
done
