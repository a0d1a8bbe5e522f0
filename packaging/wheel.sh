#!/bin/sh
# wheel.sh LIBRARY OUT_DIR: makes the Python wheel from a libringbus.so. It takes in the libraries that this one needs, with their
# licences, so that it runs wherever glibc is as new as here. The tools are those of requirements-wheel.txt.
set -eu
RINGBUS_LIBRARY=$(realpath "$1")
RINGBUS_LICENSES=$(mktemp)
export RINGBUS_LIBRARY RINGBUS_LICENSES
here=$(cd "$(dirname "$0")" && pwd)
stage=$(mktemp -d)
trap 'rm -rf "$stage" "$RINGBUS_LICENSES"' EXIT
trap 'exit 1' HUP INT TERM

"$here/licenses.sh" liburing-dev libssl-dev libcrypt-dev libsodium-dev libjansson-dev libxxhash-dev liblz4-dev libzstd1 >"$RINGBUS_LICENSES"
(cd "$here/python" && hatchling build --target wheel --directory "$stage")
auditwheel repair --wheel-dir "$2" "$stage"/*.whl
