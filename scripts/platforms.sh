#!/usr/bin/env bash
# Compiles the library and both commands for macOS and Windows, and the tests for macOS. It runs nothing.
# usage: scripts/platforms.sh   (from make)
set -euo pipefail
cd "$(dirname "$0")/.."
export CGO_ENABLED=0
public=$(go list ./... | grep -vE '/(internal|examples)(/|$)')

for platform in darwin/arm64 windows/amd64; do
	echo "$platform: the library and both commands"
	export GOOS=${platform%/*} GOARCH=${platform#*/}
	go build $public
	go build -o /dev/null ./cmd/temporal-redis
	go -C migrate build -o /dev/null ./badger2redis
done

export GOOS=darwin GOARCH=arm64
for module in $MODULES; do
	echo "darwin/arm64: the tests of $module"
	go -C "$module" list -export -test -tags integration,nightly,failover,chaos ./... >/dev/null # compiles them, without linking
done
