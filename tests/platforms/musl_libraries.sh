#!/bin/sh
# musl_libraries.sh PREFIX: compiles Debian's source packages of our libraries for musl, for which Debian has no builds of them.
set -eu
prefix=$1
export CC=musl-gcc CFLAGS="-O0 -fPIC -isystem$prefix/include" # a test needs no speed, and OpenSSL compiles in a third of the time
mkdir -p "$prefix/include"
ln -sf /usr/include/linux /usr/include/asm-generic /usr/include/x86_64-linux-gnu/asm "$prefix/include/"
# Of libcurl the build needs only the headers.
mkdir -p "$prefix/lib/pkgconfig"
ln -sf /usr/include/x86_64-linux-gnu/curl "$prefix/include/"
grep -E '^(Name|Description|Version):' /usr/lib/x86_64-linux-gnu/pkgconfig/libcurl.pc >"$prefix/lib/pkgconfig/libcurl.pc"
jobs=-j$(nproc)

for package in liburing zlib lz4 xxhash jansson libxcrypt libsodium openssl; do
    folder=$prefix/source/$package
    [ ! -f "$folder/installed" ] || continue
    rm -rf "$folder"
    mkdir -p "$folder"
    cd "$folder"
    apt-get source -q "$package"
    cd "$package"-*/
    case $package in
    liburing)
        ./configure "--prefix=$prefix" --cc=musl-gcc
        make "$jobs" install
        ;;
    zlib)
        ./configure "--prefix=$prefix"
        make "$jobs" install
        ;;
    lz4) make "$jobs" -C lib install "PREFIX=$prefix" ;;
    xxhash) make "$jobs" install "PREFIX=$prefix" DISPATCH=0 ;;
    openssl)
        ./Configure linux-x86_64 "--prefix=$prefix" --libdir=lib no-shared no-tests no-module
        make "$jobs" install_dev
        ;;
    *)
        [ -x configure ] || autoreconf -i
        ./configure "--prefix=$prefix" --disable-shared --disable-werror
        make "$jobs" install
        ;;
    esac
    touch "$folder/installed"
done
