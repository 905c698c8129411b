#!/usr/bin/env bash
# Puts a linter into bin/, in the version that tools/lint/go.mod pins.
# usage: scripts/linter.sh PACKAGE   (from make)
set -euo pipefail
cd "$(dirname "$0")/.."
name=${1##*/}
mkdir -p bin
dir=$(mktemp -d "$PWD/bin/.linter-XXXXXX")
trap 'rm -rf "$dir"' EXIT
trap 'exit 130' INT

# conda-forge's build saves a minute and a half. It cannot read the standard library of a newer Go than its own.
install_from_conda_forge() {
	local version go
	version=$(sed -n 's|.*/golangci-lint/v2 v\([0-9.]*\).*|\1|p' tools/lint/go.mod)
	go=$(go env GOVERSION | cut -d . -f 1,2)
	timeout --foreground 60 micromamba create --quiet --yes --prefix "$dir/conda" --override-channels --channel conda-forge --no-deps \
		"golangci-lint==$version" >/dev/null 2>&1 &&
		[[ $("$dir/conda/bin/golangci-lint" version) == *"built with $go"* ]]
}

if [ "$name" = golangci-lint ] && install_from_conda_forge; then
	echo "installed $name from conda-forge"
	cp "$dir/conda/bin/$name" "$dir/$name"
else
	echo "building $name from tools/lint (up to two minutes)"
	go -C tools/lint build -mod=readonly -ldflags='-s -w' -o "$dir/$name" "$1"
fi
mv -f "$dir/$name" bin/
