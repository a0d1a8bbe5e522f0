#!/bin/sh
# package.sh BUILD_DIR OUT_DIR: makes ringbus_VERSION_ARCH.deb, the static program ringbus-VERSION-linux-ARCH, ringbus-VERSION.tar.gz and
# ringbus-VERSION-ARCH.oci.tar from a build that was configured with the prefix /usr and static_program ("./dev package" does all of it).
set -eu
build=$1 out=$2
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

# The time in all archives: that of the last commit, so that the same commit gives the same bytes.
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git -C "$source" log -1 --format=%ct 2>/dev/null || date +%s)}
export SOURCE_DATE_EPOCH

# ---------------------------------------------------------------- the source
name=ringbus-$version
if git -C "$source" rev-parse HEAD >/dev/null 2>&1; then
    git -C "$source" archive --format=tar --prefix="$name/" HEAD
else # unpacked from such an archive
    tar -C "$source" --exclude='./build*' --transform "s|^\\.|$name|" -cf - .
fi | gzip -9n >"$out/$name.tar.gz"

# ---------------------------------------------------------------- the Debian package
root=$stage/root
DESTDIR=$root meson install -C "$build" --no-rebuild --strip >/dev/null
install -D -m 0644 "$source/docs/deploy/ringbus.conf" "$root/etc/ringbus/ringbus.conf"
cp "$source/LICENSE" "$root/usr/share/doc/ringbus/copyright"
mkdir -p "$stage/deb/debian" "$root/DEBIAN"
# Which packages have the libraries, and from which version on.
printf 'Source: ringbus\n\nPackage: ringbus\nArchitecture: any\n' >"$stage/deb/debian/control"
depends=$(cd "$stage/deb" && dpkg-shlibdeps -O "$root/usr/bin/ringbus")
depends=${depends#shlibs:Depends=}
cat >"$root/DEBIAN/control" <<END
Package: ringbus
Version: $version
Architecture: $arch
Maintainer: $maintainer
Section: net
Priority: optional
Installed-Size: $(du -sk "$root/usr" | cut -f 1)
Depends: $depends, init-system-helpers (>= 1.54), passwd
Recommends: ca-certificates, tzdata
Suggests: curl, openssh-client
Description: messaging server compatible with NATS, with JetStream
 Unchanged NATS clients publish, subscribe, and store streams that survive a
 crash of the machine. The package has the program, a systemd unit, and the
 library libringbus with its header.
END
echo /etc/ringbus/ringbus.conf >"$root/DEBIAN/conffiles"
install -m 0755 "$here/postinst" "$here/prerm" "$here/postrm" "$root/DEBIAN/"
dpkg-deb --root-owner-group --build "$root" "$out/ringbus_${version}_$arch.deb" >/dev/null

# ---------------------------------------------------------------- the static program
# It keeps its symbols, for stack traces. The licences of its libraries must be passed on with it.
static=$out/$name-linux-$arch
strip --strip-debug -o "$static" "$build/ringbus-static"
"$here/licenses.sh" libc6-dev liburing-dev libssl-dev libcrypt-dev libsodium-dev libjansson-dev libxxhash-dev liblz4-dev zlib1g-dev libzstd1 \
    ca-certificates >"$out/LICENSES.txt"

# ---------------------------------------------------------------- the container image
python3 "$here/image.py" --program "$static" --config "$here/ringbus.conf" --license "$out/LICENSES.txt" \
    --version "$version" --arch "$arch" --out "$out/ringbus-$version-$arch.oci.tar"
