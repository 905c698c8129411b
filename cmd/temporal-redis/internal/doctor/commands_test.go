package doctor

import (
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/compozy/temporal-redis/internal/testinfra"
)

var repository = os.DirFS("../../../..")

func commandsOf(lists ...[]call) (commands []string) {
	for _, c := range slices.Concat(lists...) {
		commands = append(commands, c.command())
	}
	return commands
}

func TestCalls_cover_the_commands_of_all_scripts(t *testing.T) {
	t.Parallel()
	for dir, checked := range map[string][]string{
		"locking": commandsOf(lockCalls),
		".":       append(commandsOf(lockCalls, cleanupCalls, otherCalls), "publish"), // checkPubSub tries PUBLISH
	} {
		used := commandsInScripts(t, dir)
		if len(used) == 0 {
			t.Errorf("found no command in the scripts below %s", dir)
		}
		for command, script := range used {
			if !slices.Contains(checked, command) {
				t.Errorf("doctor does not check %s, which %s calls", command, script)
			}
		}
	}
}

// commandsInScripts returns the commands of the Lua scripts below a directory, each with one script that calls it.
func commandsInScripts(t *testing.T, dir string) map[string]string {
	t.Helper()
	command := regexp.MustCompile(`\b(?:p?call|read)\(\s*['"](\w+)['"]`) // read is a function of the scripts for limits
	used := make(map[string]string)
	testinfra.Must(t, fs.WalkDir(repository, dir, func(file string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil || file == dir:
			return err
		case entry.IsDir() && (entry.Name() == "testdata" || strings.HasPrefix(entry.Name(), ".")):
			return fs.SkipDir
		case !strings.HasSuffix(file, ".lua"):
			return nil
		}
		script, err := fs.ReadFile(repository, file)
		for _, match := range command.FindAllStringSubmatch(string(script), -1) {
			used[strings.ToLower(match[1])] = file
		}
		return err
	}))
	return used
}

func TestCalls_on_a_lock_master_are_the_commands_of_its_documented_user(t *testing.T) {
	t.Parallel()
	page, err := fs.ReadFile(repository, "docs/acl.md")
	testinfra.Must(t, err)
	granted := strings.Split(regexp.MustCompile(`user locks off .*`).FindString(string(page)), " +")[1:]
	slices.Sort(granted)

	want := append(commandsOf(lockCalls, newRedislockCalls), "ping", "info") // Conn.Inspect tries these two
	slices.Sort(want)
	if want = slices.Compact(want); !slices.Equal(granted, want) {
		t.Errorf("docs/acl.md grants %v; want %v", granted, want)
	}
}
