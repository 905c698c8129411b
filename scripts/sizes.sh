#!/usr/bin/env bash
# Fails on a file over 1 MB that git has or would add. Every clone would keep it for good.
set -euo pipefail
cd "$(dirname "$0")/.."

if ! git rev-parse --git-dir >/dev/null 2>&1; then
	echo "the sizes of files are NOT checked: this copy is no git clone" >&2
	exit 0
fi

code=0
while IFS= read -r -d '' file; do
	if [ -f "$file" ] && [ "$(wc -c <"$file")" -gt 1000000 ]; then
		echo "$file is over 1 MB; remove it, or add it to .gitignore" >&2
		code=1
	fi
done < <(git ls-files -z --cached --others --exclude-standard)
exit $code
