#!/bin/sh
# licenses.sh PACKAGE...: prints the project's licence and those of these Debian packages, which must be passed on with their code.
set -eu
cat "$(dirname "$0")/../LICENSE"
for package; do
    dpkg-query -W -f='\n======== ${source:Package} ${source:Version}\n' "$package"
    cat "/usr/share/doc/$package/copyright"
done
cat /usr/share/common-licenses/LGPL-2.1
