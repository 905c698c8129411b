#!/bin/sh
# Installs what is missing of the named programs.
# usage: scripts/deps.sh [redis-server] [postgresql] [cc] [prometheus] [chromium]
# When nothing is missing it takes a moment and touches neither network nor apt.
set -eu
cd "$(dirname "$0")/.."

fail() {
	echo "$1" >&2
	exit 1
}

# install_with_apt PACKAGE...: if it fails, $refusal says why.
install_with_apt() {
	echo "installing with apt: $*"
	if [ "$(id -u)" -eq 0 ]; then
		refusal="apt failed (above)"
		sh scripts/apt-install.sh "$@"
		return
	fi
	remedy="run this once as root, then make again: apt-get update && apt-get install --no-install-recommends $*"
	if ! command -v sudo >/dev/null 2>&1; then
		refusal="not root and no sudo: $remedy"
		return 1
	fi
	if ! sudo -n true 2>/dev/null; then
		refusal="not root and sudo does not work without a password: $remedy (or run \`sudo -v\` first)"
		return 1
	fi
	refusal="apt failed (above)"
	# sudo drops the environment; apt may need the proxies.
	sudo -n env "http_proxy=${http_proxy-}" "https_proxy=${https_proxy-}" "no_proxy=${no_proxy-}" \
		sh scripts/apt-install.sh "$@"
}

# Debian's package names for what is missing.
debian_packages() {
	for name in $missing; do
		case $name in
		chromium) echo chromium fonts-dejavu-core ;;
		cc) echo gcc libc6-dev ;;
		*) echo "$name" ;;
		esac
	done
}

# A bare Debian has no certificate authorities, and without them Go downloads no
# module. If they cannot be installed, Go may still have all it needs.
if [ -z "${SSL_CERT_FILE-}${SSL_CERT_DIR-}" ] && command -v apt-get >/dev/null 2>&1 && [ ! -e /etc/ssl/certs/ca-certificates.crt ]; then
	install_with_apt ca-certificates || echo "no certificate authorities for downloads: $refusal" >&2
fi

# has NAME: whether the machine has a usable one.
has() {
	case $1 in
	redis-server) redis-server --version 2>/dev/null | grep -Eq 'v=([7-9]|[1-9][0-9])\.' ;;
	postgresql) ls /usr/lib/postgresql/*/bin/postgres >/dev/null 2>&1 || command -v postgres >/dev/null ;;
	cc) printf '#include <stdlib.h>\nint main(void) { return EXIT_SUCCESS; }\n' | "$(go env CC)" -fsyntax-only -x c - 2>/dev/null ;;
	prometheus) command -v prometheus >/dev/null && command -v promtool >/dev/null ;;
	*) command -v "$1" >/dev/null ;;
	esac
}

missing=
for name; do has "$name" || missing="$missing $name"; done
[ -n "$missing" ] || exit 0
echo "missing:$missing"
command -v apt-get >/dev/null 2>&1 ||
	fail "no apt-get: install what is missing (redis-server 7 or newer, a PostgreSQL server, a C compiler, Prometheus, Chromium) with this system's package manager, then run make again"
install_with_apt $(debian_packages) || fail "$refusal"
for name in $missing; do
	has "$name" || fail "the installed $name is missing or too old (redis-server: 7 or newer): install a newer one, then run make again"
done
