#!/usr/bin/env bash
# Fails if the exported API differs from scripts/api.txt, so that each change of the API is made on purpose.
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
	echo "scripts/api.txt has these, and programs that use them would break. Keep each name that the user docs show." >&2
	echo "For any other, add its replacement to the changelog, and then:" >&2
	echo "    cp .build/api.txt scripts/api.txt" >&2
	exit 1
fi
if comm -13 scripts/api.txt .build/api.txt | grep '' >&2; then
	echo "scripts/api.txt lacks these; unexport them, or add them on purpose:" >&2
	echo "    cp .build/api.txt scripts/api.txt" >&2
	exit 1
fi
