#!/usr/bin/env bash
# Runs a command that stops when make does, together with everything that it started.
# usage: scripts/bound.sh COMMAND [ARG...]
#
# `go test` and `go run` leave their children behind when they are killed. So the
# command gets its own process group. This script stops that group when it gets
# a signal (Ctrl-C, kill). A watcher stops it when this script or make is killed
# (kill -9). The servers of the tests then stop too, see internal/testinfra/procs.
set -u
set -m # background jobs get process groups

make=${BOUND_TO:-$PPID}

"$@" </dev/null &
job=$!

end_job() { kill -s "$1" -- "-$job" 2>/dev/null; }

# The watcher.
(
	trap '' INT TERM HUP
	while kill -0 "$make" 2>/dev/null && kill -0 $$ 2>/dev/null; do
		kill -0 "$job" 2>/dev/null || exit 0
		sleep 0.5
	done
	end_job TERM
	sleep 2
	end_job KILL
) >/dev/null 2>&1 </dev/null &
watcher=$!
disown

end_watcher() { kill -s KILL -- "-$watcher" 2>/dev/null; }

# Passes a signal on to the command, waits for it, and then dies of that signal.
pass_on() {
	end_job "$1"
	wait "$job"
	end_watcher
	trap - "$1"
	kill -s "$1" $$
}
trap 'pass_on INT' INT
trap 'pass_on TERM' TERM
trap 'pass_on HUP' HUP

wait "$job"
code=$?
end_watcher
end_job TERM # nothing of the group outlives the command
exit $code
