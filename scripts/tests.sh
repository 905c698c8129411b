#!/usr/bin/env bash
# Runs `go test` with the given flags in each module, and reports what failed.
# usage: scripts/tests.sh [GO TEST FLAG...]   (inside testservers, see the Makefile)
set -uo pipefail
cd "$(dirname "$0")/.."

# Go compiles some packages while it tests others. The compiler has to yield, because a Temporal
# server that stalls for a second loses the tasks that it is handing out. The linter runs vet.
code=0
for module in . bench examples/pgstate migrate browser; do
	(cd "$module" && go test -vet=off -toolexec 'env GOGC=300 nice' "$@" ./... | { grep --text --line-buffered -v 'no test files' || true; }) || code=1
done
exit $code
