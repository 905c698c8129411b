#!/bin/sh
# Installs Debian packages as root, without prompts. Their services start neither now nor, with systemd, at the next boot.
# usage: scripts/apt-install.sh PACKAGE...
set -eu
export DEBIAN_FRONTEND=noninteractive LC_ALL=C NEEDRESTART_SUSPEND=1

# Debian asks this program whether a new package may start its service.
policy=/usr/sbin/policy-rc.d
kept=$policy.kept-by-temporal-redis
mark="# put here by temporal-redis' scripts/apt-install.sh while it installs"

ours() { [ -f "$policy" ] && grep -qF "$mark" "$policy"; }

# Restores the machine's own policy, also after a run that was killed.
restore() {
	if ours; then rm -f "$policy"; fi
	if [ -e "$kept" ] || [ -L "$kept" ]; then mv -f "$kept" "$policy"; fi
}

forbid_services() {
	if [ -e "$policy" ] || [ -L "$policy" ]; then mv -f "$policy" "$kept"; fi
	printf '#!/bin/sh\n%s\nexit 101\n' "$mark" >"$policy.new"
	chmod 755 "$policy.new"
	mv -f "$policy.new" "$policy"
}

# Two concurrent runs would restore each other's policy.
if command -v flock >/dev/null 2>&1; then
	exec 9>/var/lock/temporal-redis-apt
	flock -w 900 9 || {
		echo "another installation has held /var/lock/temporal-redis-apt for 15 minutes: check what it is doing" >&2
		exit 1
	}
fi

restore
trap restore EXIT
trap 'exit 129' HUP
trap 'exit 130' INT
trap 'exit 143' TERM
forbid_services

# DPkg::Lock::Timeout covers dpkg's lock but not that of the package lists.
update() {
	tries=0
	while ! apt-get -q update 9>&- 2>"$errors"; do
		grep -q 'Could not get lock' "$errors" || return 1
		[ $tries -lt 30 ] || return 1
		tries=$((tries + 1))
		echo "apt's lists are locked by another process; waiting"
		sleep 10
	done
}

errors=$(mktemp)
trap 'restore; rm -f "$errors"' EXIT
if ! update; then
	cat "$errors" >&2
	echo "apt-get update failed (above); trying with the existing lists" >&2
fi

apt_install() {
	apt-get -q -y --no-install-recommends \
		-o DPkg::Lock::Timeout=300 -o Acquire::Retries=3 -o Dpkg::Options::=--force-confold \
		install "$@" 9>&-
}

# Prints nothing on a machine without systemd.
enabled_units() {
	systemctl list-unit-files --state=enabled --no-legend 2>/dev/null | cut -d ' ' -f 1
}

# Disables each unit that belongs to a new package, unless a unit of that name was enabled before.
disable_new_units() {
	new_units=$(for package in $new_packages; do dpkg-query -L "$package" 2>/dev/null || true; done | sed -n 's|.*/systemd/system/||p')
	for unit in $(enabled_units | grep -Fx "$new_units" | grep -Fxv "$enabled_before"); do
		echo "disabling $unit, so that it does not start at the next boot"
		systemctl disable "$unit" || echo "$unit is still enabled; run as root: systemctl disable $unit" >&2
	done
}

# The simulation prints "Inst NAME (VERSION ...)" for a new package or dependency, and "Inst NAME [OLD VERSION] ..." for an upgrade.
new_packages=$(apt_install --simulate "$@" | sed -n 's/^Inst \([^ ]*\) (.*/\1/p')
enabled_before=$(enabled_units)
# An installation that fails halfway may have enabled units too.
trap 'restore; rm -f "$errors"; disable_new_units' EXIT
apt_install "$@"
