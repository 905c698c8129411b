// Package doctor is the command temporal-redis doctor, which checks that Redis and Temporal are set up as workers need.
package doctor

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/cli"
	"github.com/compozy/temporal-redis/internal/screen/view"
	"github.com/compozy/temporal-redis/redisstate"
)

// doctorName is the prefix of the names of the test objects that doctor creates in Redis and in Temporal.
const doctorName = "temporal-redis-doctor"

// doctorCommand holds the flags and the findings of a run of doctor.
type doctorCommand struct {
	cli.Connection
	queue    string // task queue whose workers are checked
	speed    bool   // --speed: also run test workflows
	asJSON   bool
	findings []finding
	notes    []string // remarks that go to the standard error

	limit *view.Limit // the task queue's limit; nil if no worker has one, or Redis cannot be read
}

// finding is the result of one check.
type finding struct {
	Status status `json:"status"`
	// Server is "configs" for the main Redis, and "lock-1", "lock-2" and so on for a lock master, as in metrics. It is
	// "locks" for all lock masters together, and "temporal" for Temporal.
	Server string `json:"server"`
	Check  string `json:"check"`
	Text   string `json:"text"`
}

type status string

const (
	statusOK   status = "ok"
	statusWarn status = "warn"
	statusFail status = "fail"
)

// Command returns the command doctor.
func Command(s cli.Streams, env cli.Lookup) *cobra.Command {
	var d doctorCommand
	cmd := &cobra.Command{
		Use:   "doctor",
		Short: "Check that Redis and Temporal are set up as workers need",
		Long: "Connect like a worker with the same environment, and print ok, warn or fail for each check.\n" +
			"The checks write, read and delete a test config, lock, permit, hold and event.\n" +
			"The exit code is 0 if no check failed, 1 if one did, 2 for a usage error.",
		Args: func(cmd *cobra.Command, args []string) error {
			if (d.queue != "" || d.speed) && !d.checksTemporal() {
				return errors.New("--task-queue and --speed need --temporal or --temporal-profile")
			}
			return cobra.ExactArgs(0)(cmd, args)
		},
		RunE: func(cmd *cobra.Command, _ []string) error { return d.run(cmd.Context(), s, env) },
	}
	f := cmd.Flags()
	d.AddFlags(f)
	f.BoolVar(&d.asJSON, "json", false, "print one JSON array instead of a table")
	f.StringVar(&d.ChannelPrefix, "channel-prefix", "", "prefix of the channels, if the workers set one (ChannelPrefix)")
	f.StringVar(&d.TemporalAddress, "temporal", "",
		"host:port of a Temporal server to check as well; or env, to connect as the temporal CLI does, with TLS and API keys (default: none)")
	f.StringVar(&d.TemporalProfile, "temporal-profile", "", "check the Temporal server of this profile of the temporal CLI")
	f.StringVar(&d.queue, "task-queue", "", "with --temporal: check which workers of this task queue lack the plugin")
	f.BoolVar(&d.speed, "speed", false,
		"with --temporal: run two small workflows, to time a step and to check that a waiting activity can get more time and be requeued")
	return cmd
}

// run checks everything and prints the findings.
func (d *doctorCommand) run(ctx context.Context, s cli.Streams, env cli.Lookup) error {
	// This comes first, because a Temporal profile can change the namespace from which the Redis key prefix is derived.
	options, err := d.TemporalOptions(env)
	cli.WarnOfWrongPrefix(ctx, s, env, &d.Connection)
	checkRedis(ctx, d, env)
	checkEnvironment(d, env)
	if err != nil {
		d.add(statusFail, "temporal", "server", "%v", err)
	} else if d.checksTemporal() {
		checkQueueLimit(ctx, d, env)
		checkTemporal(ctx, d, options, env)
	}

	slices.SortStableFunc(d.findings, func(x, y finding) int { return strings.Compare(x.Server, y.Server) })
	if err := d.write(s.Out); err != nil {
		return err
	}
	for _, note := range d.notes {
		_ = cli.WriteText(s.Err, note)
	}

	if failed := d.failures(); failed > 0 {
		return fmt.Errorf("%d of %d checks failed", failed, len(d.findings))
	}
	return nil
}

func (d *doctorCommand) checksTemporal() bool {
	return d.TemporalAddress != "" || d.TemporalProfile != ""
}

// failures returns the number of checks that have failed so far.
func (d *doctorCommand) failures() (failed int) {
	for _, found := range d.findings {
		if found.Status == statusFail {
			failed++
		}
	}
	return failed
}

// add adds a finding, with its text on one line.
func (d *doctorCommand) add(how status, server, check, format string, args ...any) {
	text := strings.ReplaceAll(fmt.Sprintf(format, args...), "\n", "; ")
	d.findings = append(d.findings, finding{Status: how, Server: server, Check: check, Text: text})
}

// addUnchecked adds a warning that subject could not be checked. It skips duplicates, so the warning appears once for a
// Cluster and not once for each master.
func (d *doctorCommand) addUnchecked(deployment, subject, remedy string) {
	found := finding{
		Status: statusWarn, Server: deployment, Check: string(redisstate.TopicUnknown), Text: "not checked: " + subject + "; " + remedy,
	}
	if !slices.Contains(d.findings, found) {
		d.findings = append(d.findings, found)
	}
}

// noteForAdministrator notes that a check was skipped, because it needs a permission which workers should not have.
func (d *doctorCommand) noteForAdministrator(subject, permission string) {
	d.noteUnchecked(subject, "unless Redis is managed, run doctor once as an administrator ("+permission+")")
}

// noteUnchecked notes that subject was not checked. It adds no warning, so it is for causes that correct deployments
// have too.
func (d *doctorCommand) noteUnchecked(subject, remedy string) {
	note := "note: not checked: " + subject + "; " + remedy
	if !slices.Contains(d.notes, note) {
		d.notes = append(d.notes, note)
	}
}

func (d *doctorCommand) write(to io.Writer) error {
	if d.asJSON {
		return cli.PrintJSON(to, d.findings)
	}
	_, err := io.WriteString(to, findingsTable(d.findings, cli.TerminalWidth(to)))
	return err
}
