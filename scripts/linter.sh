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

echo "building $name from tools/lint (up to two minutes)"
go -C tools/lint build -mod=readonly -ldflags='-s -w' -o "$dir/$name" "$1"
mv -f "$dir/$name" bin/
