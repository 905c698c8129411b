#!/usr/bin/env bash
# Runs make targets in order, and prints at the end how long each took, and which tests failed. It stops at the
# first failure; with -k it continues, and fails at the end.
# usage: scripts/stages.sh [-k] TARGET...   (from make)
set -uo pipefail

keep_going=
if [ "$1" = -k ]; then
	keep_going=yes
	shift
fi
FAILURES=$(mktemp) # see tests.sh
export FAILURES
trap 'rm -f "$FAILURES"' EXIT
failed=""
times=""
begun=$SECONDS
for target in "$@"; do
	start=$SECONDS
	"${MAKE:-make}" --no-print-directory "$target" || failed+=" $target"
	times+=$(printf '%5d s  %s' $((SECONDS - start)) "$target")$'\n'
	if [ -n "$failed" ] && [ -z "$keep_going" ]; then break; fi
done
printf '\n%s%5d s  total\n' "$times" $((SECONDS - begun))
if [ -n "$failed" ]; then
	echo "failed:$failed"
	cat "$FAILURES"
	exit 1
fi
