package view

import (
	"math/rand/v2"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"
)

func TestCommand_reads_as_people_would_type_it(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]string{
		"tenant/acme": `temporal-redis limits pause tenant/acme --for 1h`,
		"it's $HOME":  `temporal-redis limits pause 'it'\''s $HOME' --for 1h`,
		"株式会社":        `temporal-redis limits pause '株式会社' --for 1h`,
		"a\x1b[201~'": `temporal-redis limits pause $'a\033[201~\047' --for 1h`,
		"-x":          `temporal-redis limits pause --for 1h -- -x`,
		"a\x00b":      "",
	} {
		if got := Command("limits pause", []string{name}, "--for", "1h"); got != want {
			t.Errorf("%q: got %s; want %s", name, got, want)
		}
	}
}

func TestCommand_gives_a_shell_exactly_the_name_in_printable_characters(t *testing.T) {
	t.Parallel()
	pieces := []string{"a", "7", " ", "  ", "'", `"`, `\`, "$", "`", "!", "*", ";", "#", "~", "\n", "\r", "\t", "\x03", "\x1b[201~", "\x7f",
		"\u0085", "\u00a0", "\u202e", "\u2028", "\xff", "注"}
	random := rand.New(rand.NewPCG(1, 2))
	script := []string{`function temporal-redis { printf '%s\0' "$#" "$2"; }`}
	var want []string
	for range 500 {
		parts := make([]string, 1+random.IntN(6))
		for i := range parts {
			parts[i] = pieces[random.IntN(len(pieces))]
		}
		name := strings.Join(parts, "")
		line := Command("locks", []string{name})
		if strings.Contains(line, "  ") || strings.ContainsFunc(line, func(r rune) bool { return !strconv.IsPrint(r) }) {
			t.Fatalf("%q: got %q; want printable characters and single spaces", name, line)
		}
		script = append(script, line)
		want = append(want, "2", name)
	}

	shell := exec.CommandContext(t.Context(), "bash")
	shell.Dir = t.TempDir()
	shell.Stdin = strings.NewReader(strings.Join(script, "\n"))
	output, err := shell.CombinedOutput()
	if got := strings.Split(strings.TrimSuffix(string(output), "\x00"), "\x00"); err != nil || !slices.Equal(got, want) {
		t.Errorf("got the arguments %q, %v; want %q", got, err, want)
	}
}
