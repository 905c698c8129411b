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

module=$(go list -m)
(cd "$old" && "$apidiff" -m -w api "$module")
if ! "$apidiff" -m -incompatible "$old/api" "$module" >"$old/changes" 2>"$old/log"; then
	cat "$old/log" >&2 # otherwise it only names the internal packages
	exit 1
fi

# Nobody imports programs, and each release changes the version.
allowed='^- (package .*/|\./)(cmd|examples)[/.:]|^- \./worker\.Version: value changed'
if grep -Ev "$allowed" "$old/changes" >&2; then
	echo "these changes break programs that were written for the release $release; keep the old names and types" >&2
	exit 1
fi
