#!/usr/bin/env bash
# Runs `go test` with the given flags in each module. A failed run ends by naming the failed tests, and the file with
# their output.
# usage: scripts/tests.sh -tags TAGS [GO TEST FLAG...]   (inside testservers, see the Makefile)
#   AT_ONCE=1   how many of the nested modules run concurrently
#   FAILURES=   a file for those names, which stages.sh prints last
set -uo pipefail
cd "$(dirname "$0")/.."

# test_module MODULE -tags TAGS [GO TEST FLAG...]
test_module() {
	local module=$1 tags=$3 packages
	# Go would also compile the packages without tests, such as the benchmarks with all their peers. The linter checks those.
	packages=$(go -C "$module" list -e -tags "$tags" -f '{{if or .TestGoFiles .XTestGoFiles .Error}}{{.ImportPath}}{{end}}' ./...) || return
	[ -n "$packages" ] || return 0
	# The compiler and the linker are faster with fewer garbage collections. The linter runs vet.
	go -C "$module" test -vet=off -toolexec 'env GOGC=off GOMEMLIMIT=1GiB' "${@:2}" $packages
}
export -f test_module

test_modules() {
	local code=0
	test_module . "$@" || code=1
	printf '%s\n' migrate examples/pgstate bench browser |
		xargs -P "${AT_ONCE:-1}" -I MODULE bash -c 'test_module "$@"' - MODULE "$@" || code=1
	return $code
}

mkdir -p .build
log=$PWD/.build/tests-$(date +%Y%m%d-%H%M%S).log # the next run must not overwrite the output of a rare failure
trap 'echo "The output so far is in $log"; exit 130' INT TERM
if test_modules "$@" 2>&1 | tee "$log"; then
	rm "$log"
	exit
fi
scripts/failures.sh "$log" | if [ -n "${FAILURES:-}" ]; then cat >>"$FAILURES"; else cat; fi
exit 1
