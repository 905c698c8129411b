package compozy

import (
	"cmp"
	"embed"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/tools/txtar"
)

//go:embed edits/*.txtar
var edits embed.FS

// edit applies the edits of a file to the tree of Compozy in dir. Each section of the file is a new
// file, or an ed script as `diff -e` writes it for a file that exists, or nothing for one to remove.
func edit(dir, name string) error {
	text, err := edits.ReadFile("edits/" + name + ".txtar")
	if err != nil {
		return err
	}
	for _, section := range txtar.Parse(text).Files {
		if err := editFile(filepath.Join(dir, section.Name), section.Data); err != nil {
			return fmt.Errorf("edit %s: %w", section.Name, err)
		}
	}
	return nil
}

func editFile(path string, section []byte) error {
	if len(section) == 0 {
		return os.Remove(path)
	}
	old, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return os.WriteFile(path, section, 0o644) //nolint:gosec // source code
	}
	if err != nil {
		return err
	}
	changed, err := runScript(string(old), string(section))
	if err != nil {
		return err
	}
	return os.WriteFile(path, []byte(changed), 0o644) //nolint:gosec // source code
}

// runScript applies the commands a, c and d of an ed script. They go from the end of the text to
// its beginning, so no command changes the line numbers of the next ones.
func runScript(text, script string) (string, error) {
	lines := strings.Split(text, "\n")
	rest := strings.Split(strings.TrimSuffix(script, "\n"), "\n")
	for len(rest) > 0 {
		command := rest[0]
		rest = rest[1:]
		first, last, kind := parseCommand(command)
		if kind == "" || first > last || last > len(lines) {
			return "", fmt.Errorf("bad command %q in the ed script", command)
		}
		var added []string
		if kind != "d" {
			end := slices.Index(rest, ".")
			if end < 0 {
				return "", fmt.Errorf("the text of %q has no end", command)
			}
			added, rest = rest[:end], rest[end+1:]
		}
		if kind == "a" {
			lines = slices.Insert(lines, first, added...)
		} else {
			lines = slices.Replace(lines, first-1, last, added...)
		}
	}
	return strings.Join(lines, "\n"), nil
}

// commandPattern matches commands such as 4a and 2,3c.
var commandPattern = regexp.MustCompile(`^(\d{1,9})(?:,(\d{1,9}))?([acd])$`)

// parseCommand returns the numbers of the lines and the letter of a command. The letter is "" if it is none.
func parseCommand(command string) (first, last int, kind string) {
	parts := commandPattern.FindStringSubmatch(command)
	if parts == nil {
		return 0, 0, ""
	}
	first, _ = strconv.Atoi(parts[1]) // the pattern has checked both
	last, _ = strconv.Atoi(cmp.Or(parts[2], parts[1]))
	return first, last, parts[3]
}
