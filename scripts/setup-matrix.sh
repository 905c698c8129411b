#!/usr/bin/env bash
# Tests the setup in bare Debian roots. For each suite it runs three cases: as root, as a user
# with passwordless sudo, and as a user without sudo, whom make has to tell what is missing.
# The very first case starts with empty Go caches and runs `make lint test`; the others reuse the
# caches and only install. The script needs root and uses chroot, so run it on a machine that
# you can throw away.
#
# usage: scripts/setup-matrix.sh [SUITE...]        (default: stable oldstable)
#   CASES="root sudo nosudo"   which of the three
#   MIRROR=http://deb.debian.org/debian
#   ROOTS=/var/tmp/setup-matrix        where the roots and Go's caches are made and stay
# Go comes from the machine, the tree from the working directory as a clone
# would have it. GOPROXY, proxies and certificates of the machine are used.
set -euo pipefail
cd "$(dirname "$0")/.."

cases=${CASES-root sudo nosudo}
mirror=${MIRROR:-http://deb.debian.org/debian}
roots=${ROOTS:-/var/tmp/setup-matrix}
cache=$roots/cache
[ $# -gt 0 ] || set -- stable oldstable

[ "$(id -u)" -eq 0 ] || { echo "run as root" >&2; exit 1; }
command -v debootstrap >/dev/null || sh scripts/apt-install.sh debootstrap

mounted=()
unmount_all() {
	local i
	for ((i = ${#mounted[@]} - 1; i >= 0; i--)); do umount "${mounted[i]}" 2>/dev/null || umount -l "${mounted[i]}"; done
	mounted=()
}
trap unmount_all EXIT

mount_into() { # KIND-OR-SOURCE TARGET
	mkdir -p "$2"
	case $1 in
	proc) mount -t proc proc "$2" ;;
	*) mount --bind "$1" "$2" ;;
	esac
	mounted+=("$2")
}

# Processes whose root directory is $1.
inside() {
	local pid
	for pid in /proc/[0-9]*; do
		[ "$(readlink "$pid/root" 2>/dev/null)" = "$1" ] && tr '\0' ' ' <"$pid/cmdline" && echo
	done
	return 0
}

in_root() { # ROOT USER COMMAND
	local root=$1 user=$2 home=/root
	[ "$user" = root ] || home=/home/$user
	chroot --userspec="$user" "$root" /usr/bin/env -i \
		HOME="$home" USER="$user" PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/usr/local/go/bin \
		GOPROXY="$(go env GOPROXY)" GOSUMDB="$(go env GOSUMDB)" GOFLAGS=-buildvcs=false \
		${http_proxy:+http_proxy="$http_proxy"} ${https_proxy:+https_proxy="$https_proxy"} ${no_proxy:+no_proxy="$no_proxy"} \
		GOMODCACHE=/cache/mod GOCACHE=/cache/build \
		/bin/bash -c "cd ~ && $3"
}

# Makes a bare root with git, make and Go.
make_base() { # SUITE
	local base=$roots/$1-base
	[ ! -e "$base/ready" ] || return 0
	rm -rf "$base"
	mkdir -p "$roots"
	debootstrap --variant=minbase "$1" "$base" "$mirror" >"$roots/$1-debootstrap.log"
	cp /etc/resolv.conf "$base/etc/resolv.conf"
	cp -a "$(go env GOROOT)" "$base/usr/local/go"
	in_root "$base" root "apt-get -q update && DEBIAN_FRONTEND=noninteractive apt-get -q -y --no-install-recommends install git make" >>"$roots/$1-debootstrap.log" 2>&1
	# A machine behind a gateway of its own needs its authorities too.
	if [ -n "$(ls /usr/local/share/ca-certificates 2>/dev/null)" ]; then
		mkdir -p "$base/etc/ssl/certs"
		cp /etc/ssl/certs/ca-certificates.crt "$base/etc/ssl/certs/"
	fi
	touch "$base/ready"
}

failed=0

run_case() { # SUITE CASE STEPS
	local suite=$1 kind=$2 steps=$3 root=$roots/$1-$2 log=$roots/$1-$2.log user=dev home=/home/dev started code=0 verdict left
	rm -rf "$root"
	cp -a "$roots/$suite-base" "$root"
	mount_into proc "$root/proc"
	mount_into /dev "$root/dev"
	mount_into /dev/pts "$root/dev/pts" # a test opens a terminal
	mount_into "$cache" "$root/cache"
	if [ "$kind" = root ]; then
		user=root home=/root
	else
		chroot "$root" useradd --create-home --shell /bin/bash dev
	fi
	if [ "$kind" = sudo ]; then
		in_root "$root" root "DEBIAN_FRONTEND=noninteractive apt-get -q -y --no-install-recommends install sudo" >/dev/null 2>&1
		echo 'dev ALL=(ALL) NOPASSWD: ALL' >"$root/etc/sudoers.d/dev"
	fi
	printf '#!/bin/sh\n# the machine owner'"'"'s\nexit 0\n' >"$root/usr/sbin/policy-rc.d"
	chmod 755 "$root/usr/sbin/policy-rc.d"
	cp -p "$root/usr/sbin/policy-rc.d" "$roots/policy-rc.d"
	mkdir -p "$root$home/temporal-redis"
	git ls-files -z --cached --others --exclude-standard | tar --null -T - --ignore-failed-read -cf - 2>/dev/null | tar -C "$root$home/temporal-redis" -xf -
	chroot "$root" chown -R "$user:" "$home"
	chroot "$root" chown -R "$user:" /cache

	started=$SECONDS
	in_root "$root" "$user" "cd temporal-redis && $steps" >"$log" 2>&1 </dev/null || code=$?
	verdict="exit $code"
	if [ "$kind" = nosudo ]; then
		if [ $code -eq 0 ] || ! grep -q 'apt-get install' "$log"; then verdict+=", NOT TOLD WHAT TO INSTALL"; fi
	elif [ $code -ne 0 ]; then
		verdict+=", FAILED"
	fi
	cmp -s "$root/usr/sbin/policy-rc.d" "$roots/policy-rc.d" || verdict+=", policy-rc.d NOT RESTORED"
	# A watchdog takes a second to clean up behind a command that failed.
	for _ in 1 2 3 4 5; do
		left=$(inside "$root")
		[ -n "$left" ] || break
		sleep 1
	done
	[ -z "$left" ] || verdict+=", LEFT RUNNING: $left"
	printf '%-10s %-7s %4d s  %s: %s\n' "$suite" "$kind" $((SECONDS - started)) "$steps" "$verdict"
	case $verdict in *[A-Z][A-Z]*) # each fault above is in capitals
		failed=1
		tail -n 30 "$log" | sed 's/^/    /'
		;;
	esac
	unmount_all
}

chmod -R u+w "$cache" 2>/dev/null || true # Go keeps modules read-only
rm -rf "$cache"
mkdir -p "$cache"
steps="make lint test"
for suite in "$@"; do
	make_base "$suite"
	for kind in $cases; do
		run_case "$suite" "$kind" "$steps"
		steps="make deps-demo deps-test"
	done
done
exit $failed
