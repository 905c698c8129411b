#!/usr/bin/env bash
# Fails if the exported API lacks something of the last release, which scripts/api.txt lists.
# With a commit, it writes that list instead.
# usage: scripts/api.sh [COMMIT]   (from make)
set -euo pipefail
cd "$(dirname "$0")/.."
export LC_ALL=C
mkdir -p .build
go build -o .build/apilist ./internal/testinfra/apilist

if [ $# -gt 0 ]; then
	release=$(mktemp -d)
	trap 'rm -rf "$release"' EXIT
	git archive "$1" | tar -x -C "$release"
	(cd "$release" && "$OLDPWD/.build/apilist") >.build/api.txt
	mv .build/api.txt scripts/api.txt
	exit
fi

.build/apilist >.build/api.txt
if comm -23 scripts/api.txt .build/api.txt | grep '' >&2; then
	echo "the last release has these, and programs that use them would break; keep the old names and types" >&2
	exit 1
fi
