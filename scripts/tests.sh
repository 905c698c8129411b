#!/usr/bin/env bash
# Runs `go test` with the given flags in each module, and reports what failed.
# usage: scripts/tests.sh [GO TEST FLAG...]   (inside testservers, see the Makefile)
#   AT_ONCE=1   how many of the nested modules run concurrently
set -uo pipefail
cd "$(dirname "$0")/.."

# The compiler is faster with fewer garbage collections. The linter runs vet.
test_module() {
	go -C "$1" test -vet=off -toolexec 'env GOGC=300' "${@:2}" ./... | { grep --text --line-buffered -v 'no test files' || true; }
}
export -f test_module

code=0
test_module . "$@" || code=1
printf '%s\n' bench examples/pgstate migrate browser |
	xargs -P "${AT_ONCE:-1}" -I MODULE bash -o pipefail -c 'test_module "$@"' - MODULE "$@" || code=1
exit $code
