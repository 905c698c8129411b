#!/usr/bin/env bash
# Lists the failed tests in the output of `go test`, below their packages.
# usage: scripts/failures.sh FILE
set -euo pipefail

echo
echo "These tests failed:"
awk '
	/^ *--- FAIL: /            { tests = tests "    " $3 "\n" }
	/^(panic|fatal error): /   { tests = tests "    " $0 "\n" }
	/^\trunning tests:$/       { timed_out = 1; next }
	timed_out && /^\t\t/       { tests = tests "    " $1 "\n"; next }
	                           { timed_out = 0 }
	/^FAIL\t/                  { sub(/^FAIL\t/, ""); sub(/\t.*/, ""); printf "  %s\n%s", $0, tests; tests = ""; packages++ }
	END                        { if (!packages) print "  none; the go command itself failed" }
' "$1"
echo "Their output is in $1"
