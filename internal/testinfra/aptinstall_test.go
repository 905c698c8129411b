//go:build linux

package testinfra_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/compozy/temporal-redis/internal/testinfra"
)

// mocks stand for the programs that would change the machine. The installation adds the package server and its
// dependency, and upgrades another package. Meanwhile somebody else enables a unit.
var mocks = map[string]string{
	"apt-get": `case "$*" in
		*--simulate*) printf 'Inst %s\n' 'broken (1 Debian [all])' 'server (1 Debian [all])' 'dependency (1 Debian [all])' 'upgraded [1] (2 Debian [all])' ;;
		*install*) printf '%s enabled enabled\n' server.service dependency.timer upgraded.service other-server.service >>enabled; exit "${APT_EXIT:-0}" ;;
		esac`,
	"dpkg-query": `[ "$2" != broken ] && printf '%s\n' /lib/systemd/system "/lib/systemd/system/$2.service" "/usr/lib/systemd/system/$2.timer"`,
	"systemctl":  `case $1 in list-unit-files) cat enabled ;; *) echo "$*" >>calls; exit "${SYSTEMCTL_EXIT:-0}" ;; esac`,
}

func TestAptInstall_disables_only_the_services_that_it_has_installed(t *testing.T) {
	const both = "disable server.service\ndisable dependency.timer\n"
	for name, test := range map[string]struct {
		env, enabled          string
		lacksSystemd          bool
		wantCalls, wantOutput string
		wantCode              int
	}{
		"new packages":           {wantCalls: both},
		"the user's own service": {enabled: "ssh.service enabled\nserver.service enabled\n", wantCalls: "disable dependency.timer\n"},
		"apt fails halfway":      {env: "APT_EXIT=100", wantCalls: both, wantCode: 100},
		"systemctl fails":        {env: "SYSTEMCTL_EXIT=1", wantCalls: both, wantOutput: "run as root: systemctl disable server.service"},
		"no systemd":             {lacksSystemd: true},
	} {
		t.Run(name, func(t *testing.T) { // not parallel: a concurrent fork could keep a new mock open for writing
			dir := mockMachine(t)
			testinfra.Must(t, os.WriteFile(filepath.Join(dir, "enabled"), []byte(test.enabled), 0o600))
			if test.lacksSystemd {
				testinfra.Must(t, os.Remove(filepath.Join(dir, "systemctl")))
			}
			install := exec.CommandContext(t.Context(), "sh", "apt-install.sh", "server")
			install.Dir, install.Env = dir, append(strings.Fields(test.env), "PATH="+dir, "TMPDIR="+dir)
			out, _ := install.CombinedOutput()
			calls, _ := os.ReadFile(filepath.Join(dir, "calls"))
			code := install.ProcessState.ExitCode()
			if code != test.wantCode || string(calls) != test.wantCalls || !strings.Contains(string(out), test.wantOutput) {
				t.Errorf("got exit code %d and the calls %q; want %+v\n%s", code, calls, test, out)
			}
			if _, err := os.Stat(filepath.Join(dir, "policy-rc.d")); err == nil {
				t.Error("the policy that forbids services is still there")
			}
		})
	}
}

// mockMachine returns a directory to use as the whole PATH. It has the mocks, harmless tools, and a copy of the script
// that writes only to its working directory.
func mockMachine(t *testing.T) (dir string) {
	t.Helper()
	dir = t.TempDir()
	original, err := os.ReadFile("../../scripts/apt-install.sh")
	testinfra.Must(t, err)
	script := string(original)
	for _, systemDir := range []string{"/usr/sbin/", "/var/lock/"} {
		if !strings.Contains(script, systemDir) {
			t.Fatalf("the script no longer uses %s; redirect the paths that it uses now", systemDir)
		}
		script = strings.ReplaceAll(script, systemDir, "./")
	}
	testinfra.Must(t, os.WriteFile(filepath.Join(dir, "apt-install.sh"), []byte(script), 0o600))
	for name, code := range mocks {
		testinfra.Must(t, os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+code+"\n"), 0o700))
	}
	for tool := range strings.FieldsSeq("cat chmod cut grep mktemp mv rm sed") {
		path, err := exec.LookPath(tool)
		testinfra.Must(t, err)
		testinfra.Must(t, os.Symlink(path, filepath.Join(dir, tool)))
	}
	return dir
}
