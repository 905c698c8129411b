#!/usr/bin/env bash
# Runs the tests five times. The first run has the oldest Go and Temporal, this machine's Redis and the libraries of
# go.mod. The next two have the newest Go, Temporal and libraries, with the newest Redis and the newest Valkey.
# In the third run, Temporal ends the polls of a stopping worker itself, which is the default from 1.33 on.
# The fourth run is like the first, but has the server of tools/embedded, and by default only the package internal/e2e.
# The fifth has only the tests of undocumented behavior and of doctor's check of it, on that server without the calls
# that Temporal plans to remove.
# If ONLY_EMBEDDED is set, those two are the only runs, and they have this machine's Go, or OLDEST_GO.
# micromamba installs from conda-forge each program whose path is not in NEWEST_REDIS, NEWEST_VALKEY
# or NEWEST_TEMPORAL. The oldest Temporal is built from tools/temporal, unless OLDEST_TEMPORAL has its path.
# Go downloads its own versions. By default, the oldest is the latest patch release of go.mod's minor version, and the
# newest is the latest release. OLDEST_GO and NEWEST_GO name other versions.
# usage: scripts/versions.sh [PACKAGE...]   (from make; without packages, all modules)
set -euo pipefail
cd "$(dirname "$0")/.."
dir=$PWD/.build/versions

fail() {
	echo "make versions: $1" >&2
	exit 2
}

# given VARIABLE PROGRAM: prints the absolute path of the program that the variable names.
given() {
	local path=${!1}
	[ -f "$path" ] && [ -x "$path" ] || fail "$1=$path is not a program; give the path of $2"
	echo "$(cd "$(dirname "$path")" && pwd)/$(basename "$path")"
}

# newest VARIABLE PACKAGE PROGRAM: prints the absolute path of the program.
newest() {
	local variable=$1 package=$2 program=$3
	if [ -n "${!variable-}" ]; then
		given "$variable" "$program"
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

# oldest_temporal: prints the absolute path of the program.
oldest_temporal() {
	if [ -n "${OLDEST_TEMPORAL-}" ]; then
		given OLDEST_TEMPORAL temporal
		return
	fi
	echo "building the oldest Temporal from tools/temporal (3 to 7 minutes the first time)" >&2
	go -C tools/temporal build -mod=readonly -trimpath -ldflags='-s -w' -o "$dir/temporal-oldest" github.com/temporalio/cli/cmd/temporal ||
		fail "could not build it; give the path of temporal in OLDEST_TEMPORAL"
	echo "$dir/temporal-oldest"
}

# newest_libraries: prints the path of a workspace of all modules, in which one more module raises the libraries.
newest_libraries() {
	rm -rf "${dir:?}/newest" && mkdir -p "$dir/newest"
	(
		cd "$dir/newest"
		go mod init newest
		go get $(printf '%s@latest ' $LIBRARIES)
		GOWORK=$PWD/go.work go work init . $(printf '../../../%s ' $MODULES)
	) >&2 || fail "could not get the newest libraries"
	echo "$dir/newest/go.work"
}

# toolchain QUERY: prints the name of the latest version of Go that matches.
toolchain() {
	go list -m -f 'go{{.Version}}' "go@$1" || fail "could not look up go@$1; check GOPROXY"
}

own_redis=$(command -v redis-server) || fail "there is no redis-server on PATH; run make deps-test"

parallel=8
# Go's default timeout of 10 minutes for a package is too short for a busy machine.
timeout=30m
# The tests that depend on Temporal's version run by themselves, since some of them are nightly ones. They cover
# undocumented behavior, doctor's check of it, paused workflows (from server 1.30) and standalone activities (from 1.31).
suite='^TestUndocumented_|^TestExtension_|PausedWorkflow|WorkflowThatIsPaused|InAStandaloneActivity'
suite_packages=(./internal/e2e ./cmd/temporal-redis/internal/doctor)

# The tests start the redis-server that is first on PATH.
mkdir -p "$dir/path"
export PATH=$dir/path:$PATH
code=0
summary=""

# test_on REDIS TEMPORAL GOWORK GO [PACKAGE...]: runs the tests, and adds a line to the summary.
test_on() {
	ln -sf "$1" "$dir/path/redis-server"
	local -x GOTOOLCHAIN=$4
	local versions
	versions="$(go env GOVERSION), $("$dir/path/redis-server" --version | cut -d ' ' -f 1-3), $("$2" --version)"
	versions+=${TEMPORAL_REDIS_TEST_TEMPORAL_SETTING:+, $TEMPORAL_REDIS_TEST_TEMPORAL_SETTING}
	versions+=$(GOWORK=$3 go list -m -f $'\t{{.Path}} {{.Version}}' $LIBRARIES | sed '1s/^/\n/')
	echo "== $versions"
	local run=(env GOWORK="$3" TEMPORAL_REDIS_TEST_TEMPORAL_CLI="$2" .build/testservers) passed=true
	shift 4
	local flags=(-count=1 -parallel "$parallel" -timeout "$timeout") tests=(scripts/tests.sh)
	if [ $# -gt 0 ]; then
		tests=(go test -vet=off)
	fi
	"${run[@]}" "${tests[@]}" -tags integration "${flags[@]}" -skip "$suite" "$@" || passed=false
	"${run[@]}" go test -vet=off "${flags[@]}" -tags integration,nightly -run "$suite" "${suite_packages[@]}" || passed=false
	summarize "$passed" "$versions"
}

# test_successors TEMPORAL GO: tests the plugin's fallbacks. One subtest makes an old call itself, as an operator.
test_successors() {
	local title="tools/embedded without UpdateActivityOptions, PauseActivity and UnpauseActivity" passed=true
	echo "== $title"
	EMBEDDED_ONLY_SUCCESSORS=1 TEMPORAL_REDIS_TEST_TEMPORAL_CLI=$1 GOTOOLCHAIN=$2 .build/testservers \
		go test -vet=off -timeout "$timeout" -count=1 -parallel "$parallel" -tags integration,nightly \
		-run '^TestUndocumented_|^TestExtension_' -skip 'WaitLeavesTheNextAttemptItsOptions/an_operator' "${suite_packages[@]}" || passed=false
	summarize "$passed" "$title"
}

# summarize PASSED TITLE: adds a line to the summary.
summarize() {
	if $1; then
		summary+="ok      $2"$'\n'
	else
		summary+="FAILED  $2"$'\n'
		code=1
	fi
}

if [ -z "${ONLY_EMBEDDED-}" ]; then
	old_go=${OLDEST_GO:-$(toolchain "$(go list -m -f '{{.GoVersion}}' | cut -d . -f 1,2)")}
	new_go=${NEWEST_GO:-$(toolchain latest)}
	redis=$(newest NEWEST_REDIS redis-server redis-server)
	valkey=$(newest NEWEST_VALKEY valkey-server valkey-server)
	temporal=$(newest NEWEST_TEMPORAL temporalio-cli temporal)
	old_temporal=$(oldest_temporal)
	workspace=$(GOTOOLCHAIN=$new_go newest_libraries)

	test_on "$own_redis" "$old_temporal" off "$old_go" "$@"
	test_on "$redis" "$temporal" "$workspace" "$new_go" "$@"
	TEMPORAL_REDIS_TEST_TEMPORAL_SETTING=frontend.enableCancelWorkerPollsOnShutdown=true \
		test_on "$valkey" "$temporal" "$workspace" "$new_go" "$@"
fi
# Temporal needs more processor time with PostgreSQL, so fewer tests run at a time.
parallel=4
embedded=$PWD/.build/embedded/temporal
old_go=${old_go:-${OLDEST_GO:-$(go env GOTOOLCHAIN)}}
test_on "$own_redis" "$embedded" off "$old_go" "${@:-./internal/e2e}"
test_successors "$embedded" "$old_go"
printf '\n%s' "$summary"
exit $code
