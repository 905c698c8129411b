#!/usr/bin/env bash
# Runs each fuzz test of the module in the working directory. Go keeps a failing input in the
# package's testdata/fuzz, and go test runs it from then on.
# usage: scripts/fuzz.sh TIMES   (for each test, as in 200000x)
set -euo pipefail

fuzz_tests_in() {
	sed -n 's/^func \(Fuzz[A-Za-z0-9_]*\).*/\1/p' "$1"/*_test.go 2>/dev/null || true # it may have no tests
}

go list -f '{{.Dir}}' ./... | while read -r dir; do
	for name in $(fuzz_tests_in "$dir"); do
		go test -run '^$' -fuzz "^$name\$" -fuzztime "$1" "$dir" </dev/null
	done
done
