#!/usr/bin/env bash
# Fails if the exported API is not compatible with that of a release.
# usage: scripts/api.sh APIDIFF COMMIT   (from make)
set -euo pipefail
cd "$(dirname "$0")/.."
apidiff=$1 release=$2

if ! git cat-file -e "$release^{commit}" 2>/dev/null; then
	echo "the API is NOT checked: this copy lacks the last release, commit $release; in a shallow clone, run git fetch --unshallow" >&2
	exit 0
fi

old=$(mktemp -d)
trap 'rm -rf "$old"' EXIT
git archive "$release" | tar -x -C "$old"

# incompatible MODULE: prints the incompatible changes of the module in that directory.
incompatible() {
	local path
	path=$(go -C "$1" list -m)
	(cd "$old/$1" && "$apidiff" -m -w "$old/api" "$path")
	(cd "$1" && "$apidiff" -m -incompatible "$old/api" "$path" 2>"$old/log") || { cat "$old/log" >&2 && return 1; }
}

# Nobody imports programs, and each release changes the version.
allowed='^- (package .*/|\./)(cmd|examples|badger2redis)[/.:]|^- \./worker\.Version: value changed'
code=0
for module in . migrate; do
	incompatible "$module" >"$old/changes"
	if grep -Ev "$allowed" "$old/changes" >&2; then
		echo "[$module] these changes break programs that were written for the release $release; keep the old names and types" >&2
		code=1
	fi
done
exit $code
