#!/usr/bin/env bash
# Runs the tests twice on the newest Temporal: with the newest Redis, and with the newest Valkey.
# micromamba installs from conda-forge each program whose path is not in NEWEST_REDIS, NEWEST_VALKEY
# or NEWEST_TEMPORAL.
# usage: scripts/versions.sh [PACKAGE...]   (from make; without packages, all modules)
set -euo pipefail
cd "$(dirname "$0")/.."
dir=$PWD/.build/versions

fail() {
	echo "make versions: $1" >&2
	exit 2
}

# locate VARIABLE PACKAGE PROGRAM: prints the absolute path of the program.
locate() {
	local variable=$1 package=$2 program=$3
	local given=${!variable-}
	if [ -n "$given" ]; then
		[ -f "$given" ] && [ -x "$given" ] || fail "$variable=$given is not a program; give the path of $program"
		echo "$(cd "$(dirname "$given")" && pwd)/$(basename "$given")"
		return
	fi
	command -v micromamba >/dev/null || fail "install micromamba, or give the path of $program in $variable"
	echo "installing $package from conda-forge" >&2
	# A new prefix each time gets the newest version. Redis and Valkey cannot share one: both have a redis-server.
	rm -rf "${dir:?}/$package"
	micromamba create --quiet --yes --prefix "$dir/$package" --override-channels --channel conda-forge "$package" >&2 ||
		fail "micromamba could not install $package; give the path of $program in $variable"
	echo "$dir/$package/bin/$program"
}

redis=$(locate NEWEST_REDIS redis-server redis-server)
valkey=$(locate NEWEST_VALKEY valkey-server valkey-server)
temporal=$(locate NEWEST_TEMPORAL temporalio-cli temporal)

flags=(-count=1 -tags integration -parallel 8)
tests=(scripts/tests.sh "${flags[@]}")
if [ $# -gt 0 ]; then
	tests=(go test "${flags[@]}" "$@")
fi

# The tests start the redis-server that is first on PATH.
mkdir -p "$dir/path"
export PATH=$dir/path:$PATH TEMPORAL_REDIS_TEST_TEMPORAL_CLI=$temporal
code=0
summary=""
for server in "$redis" "$valkey"; do
	ln -sf "$server" "$dir/path/redis-server"
	versions="$(redis-server --version | cut -d ' ' -f 1-3), $("$temporal" --version)"
	echo "== $versions"
	if .build/testservers "${tests[@]}"; then
		summary+="ok      $versions"$'\n'
	else
		summary+="FAILED  $versions"$'\n'
		code=1
	fi
done
printf '\n%s' "$summary"
exit $code
