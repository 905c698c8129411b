#!/usr/bin/env bash
# Runs `go test` with the given flags in each module, and reports what failed.
# usage: scripts/tests.sh [GO TEST FLAG...]   (inside testservers, see the Makefile)
set -uo pipefail
cd "$(dirname "$0")/.."

# The compiler is faster with fewer garbage collections. The linter runs vet.
code=0
for module in . bench examples/pgstate migrate browser; do
	(cd "$module" && go test -vet=off -toolexec 'env GOGC=300' "$@" ./... | { grep --text --line-buffered -v 'no test files' || true; }) || code=1
done
exit $code
