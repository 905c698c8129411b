package main

import (
	"cmp"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/cli"
)

// examples has the examples in the help texts, by command.
var examples = map[string]string{
	"temporal-redis": `  export REDIS_URL=redis://localhost:6379
  temporal-redis doctor            # is everything as the workers need it?
  temporal-redis watch --all       # what runs, waits or has failed?
  temporal-redis serve             # the same in a browser`,
	"watch": `  temporal-redis watch order-17 --temporal localhost:7233
  temporal-redis watch --all --status FAILED,PAUSED
  temporal-redis watch order-17 --json | jq -r .status`,
	"serve": `  temporal-redis serve --temporal localhost:7233 \
    --temporal-ui http://localhost:8233
  temporal-redis serve --temporal-profile cloud
  TEMPORAL_REDIS_TOKEN=$(cat token.txt) temporal-redis serve --listen :8088`,
	"config": `  temporal-redis config charge-1042
  temporal-redis config --workflow order-17`,
	"erase": `  temporal-redis erase customer-7/ --dry-run
  temporal-redis erase customer-7/ --temporal localhost:7233`,
	"locks": `  temporal-redis locks
  REDIS_LOCK_URLS=redis://a:6379,redis://b:6379,redis://c:6379 \
    temporal-redis locks --json`,
	"limits": `  temporal-redis limits --temporal localhost:7233
  temporal-redis limits set anthropic 5 --for 30m
  temporal-redis limits pause anthropic
  temporal-redis limits reset anthropic`,
	"doctor": `  temporal-redis doctor
  temporal-redis doctor --temporal localhost:7233 --task-queue orders --speed`,
}

// completeHelp adds the examples to the help texts of all commands, and wraps their descriptions and the descriptions
// of their flags.
func completeHelp(root *cobra.Command) {
	for _, command := range append(root.Commands(), root) {
		command.Example = examples[command.Name()]
		command.Long = cli.Reflow(cmp.Or(command.Long, command.Short), cli.HelpWidth)
	}
	root.SetUsageTemplate(strings.NewReplacer(
		".FlagUsages ", ".FlagUsagesWrapped "+strconv.Itoa(cli.HelpWidth)+" ",
		"for more information about a command", "for details",
		"{{.Short}}", "{{hanging .Short .NamePadding}}",
	).Replace(root.UsageTemplate()))
}

func init() { cobra.AddTemplateFunc("hanging", hanging) }

// hanging wraps the description in a list of commands whose names are padded to nameWidth.
func hanging(description string, nameWidth int) string {
	indent := len("  ") + nameWidth + len(" ")
	return strings.ReplaceAll(cli.Reflow(description, cli.HelpWidth-indent), "\n", "\n"+strings.Repeat(" ", indent))
}
