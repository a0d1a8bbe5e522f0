#!/bin/sh
# monitor.sh VERSION PROGRAM: builds ringbus-monitor as a static program at that absolute path, and prints the licences of the code that it contains.
set -eu
cd "$(dirname "$0")/monitor"
export CGO_ENABLED=0
go build -trimpath -buildvcs=false -ldflags "-s -X main.version=$1" -o "$2" .
modules=$(go list -deps -f '{{with .Module}}{{if not .Main}}{{.Path}}@{{.Version}} {{.Dir}}{{end}}{{end}}' .)
printf '%s\n' "$(go env GOVERSION) $(go env GOROOT)" "$modules" | sort -u | while read -r module folder; do
    printf '\n======== %s\n' "$module"
    cat "$folder/LICENSE"
done
