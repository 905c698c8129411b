#!/usr/bin/env bash
# Runs a test binary, and freezes it at random moments, as a busy machine does. The servers keep running.
# usage: go test -exec "$PWD/scripts/stall.sh" PACKAGE   (see `make stall`)
#   STALL_MS=700    how long each freeze lasts
#   EVERY_MS=1400   the average time between two freezes
set -u
stall_ms=${STALL_MS:-700}
every_ms=${EVERY_MS:-1400}
if ! [[ "$stall_ms $every_ms" =~ ^[1-9][0-9]*\ [1-9][0-9]*$ ]]; then
	echo "make stall: STALL_MS and EVERY_MS must be positive numbers of milliseconds, like EVERY_MS=400" >&2
	exit 2
fi

sleep_ms() { sleep "$(($1 / 1000)).$(printf %03d $(($1 % 1000)))"; }

"$@" <&0 &
tests=$!

while sleep_ms $((RANDOM * 2 * every_ms / 32768)) && kill -s STOP "$tests"; do
	sleep_ms "$stall_ms"
	kill -s CONT "$tests"
done >/dev/null 2>&1 &
freezer=$!

# A frozen process handles TERM only after CONT.
trap '{ kill "$freezer" "$tests"; kill -s CONT "$tests"; } 2>/dev/null' EXIT
wait "$tests"
