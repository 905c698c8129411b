#!/usr/bin/env bash
# Fails if the exported API differs from scripts/api.txt, which lists the API of the last release and the additions since.
# With a commit, it writes the API of that commit to the list instead.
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
	echo "scripts/api.txt has these, and programs that use them would break; keep the old names and types" >&2
	exit 1
fi
if comm -13 scripts/api.txt .build/api.txt | grep '' >&2; then
	echo "scripts/api.txt lacks these, and exported names stay for good; unexport them, or add them on purpose:" >&2
	echo "    cp .build/api.txt scripts/api.txt" >&2
	exit 1
fi
