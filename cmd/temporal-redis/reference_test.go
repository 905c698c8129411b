package main

import (
	"cmp"
	"flag"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/cli"
	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/clitest"
)

var update = flag.Bool("update", false, "write the generated part of docs/reference/cli.md")

const (
	referencePage = "../../docs/reference/cli.md"
	updateCommand = "go test ./cmd/temporal-redis -run TestReference -update"
	generatedMark = "<!-- The rest is generated from the commands: " + updateCommand + " -->\n"
)

// sharedFlags are described once, unless a command has its own text for them.
var sharedFlags = []string{"redis", "temporal-namespace", "namespace"}

func TestReference_describes_every_command_and_flag(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile(referencePage)
	if err != nil {
		t.Fatal(err)
	}
	introduction, _, _ := strings.Cut(string(page), generatedMark)
	want := introduction + generatedMark + reference()
	if *update {
		if err := os.WriteFile(referencePage, []byte(want), 0o600); err != nil {
			t.Fatal(err)
		}
	} else if string(page) != want {
		t.Errorf("docs/reference/cli.md differs from the help texts; run %s", updateCommand)
	}
}

func reference() string {
	root := rootCommand(cli.Streams{Out: io.Discard, Err: io.Discard}, clitest.LookupIn(nil))
	var index, sections strings.Builder
	common := pflag.NewFlagSet("", pflag.ContinueOnError)
	new(cli.Connection).AddFlags(common)
	var shared []string
	for _, name := range sharedFlags {
		shared = append(shared, flagRow(common.Lookup(name)))
	}

	for _, command := range commandsBelow(root) {
		name := strings.TrimPrefix(command.CommandPath(), root.Name()+" ")
		fmt.Fprintf(&index, "| [`%s`](#%s) | %s |\n", name, strings.ReplaceAll(name, " ", "-"), markdown(command.Short))
		fmt.Fprintf(&sections, "\n## %s\n%s", name, describeCommand(command, shared))
	}
	return "\n| command | purpose |\n|---|---|\n" + index.String() +
		"\nAll commands except `migrate` and `version` have these flags:\n" + flagTable(shared) + sections.String()
}

func commandsBelow(parent *cobra.Command) (all []*cobra.Command) {
	for _, command := range parent.Commands() {
		all = append(all, command)
		all = append(all, commandsBelow(command)...)
	}
	return all
}

func describeCommand(command *cobra.Command, shared []string) string {
	const noWrap = 0
	text := fmt.Sprintf("\n`%s`\n\n%s\n", command.UseLine(), markdown(cli.Reflow(cmp.Or(command.Long, command.Short), noWrap)))
	if command.Example != "" {
		text += "\n```sh" + strings.ReplaceAll("\n"+command.Example, "\n  ", "\n") + "\n```\n"
	}

	ofParent := flagRows(command.Parent(), shared)
	own := flagRows(command, slices.Concat(shared, ofParent))
	hasAllOfParent := len(ofParent) > 0 && len(flagRows(command, shared)) == len(own)+len(ofParent)
	if !hasAllOfParent {
		return text + flagTable(flagRows(command, shared))
	}
	return text + fmt.Sprintf("\nThe flags of `%s` apply too.\n", command.Parent().Name()) + flagTable(own)
}

func flagRows(command *cobra.Command, except []string) (rows []string) {
	command.Flags().VisitAll(func(f *pflag.Flag) {
		if row := flagRow(f); !slices.Contains(except, row) {
			rows = append(rows, row)
		}
	})
	return rows
}

func flagRow(f *pflag.Flag) string {
	value, usage := pflag.UnquoteUsage(f)
	if !slices.Contains([]string{"", "0", "false"}, f.DefValue) {
		usage += " (default `" + f.DefValue + "`)"
	}
	return fmt.Sprintf("| `%s` | %s |\n", strings.TrimSpace("--"+f.Name+" "+value), markdown(usage))
}

func flagTable(rows []string) string {
	if len(rows) == 0 {
		return ""
	}
	return "\n| flag | meaning |\n|---|---|\n" + strings.Join(rows, "")
}

// codeWord matches flags, environment variables, URLs and the names of Go's API.
var codeWord = regexp.MustCompile(`--[a-z-]+|\b(REDIS|TEMPORAL)_[A-Z_*]+|http://[\w:]+|\b([A-Z][a-z]+){2,}\b`)

func markdown(text string) string { return codeWord.ReplaceAllString(text, "`$0`") }
