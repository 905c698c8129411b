package uses

import (
	"context"
	_ "embed" // for the Lua scripts
	"regexp"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/batch"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/keys"
)

// The scripts are sent with EVAL, because they are short, and a pipeline could not retry an EVALSHA. They call only the
// commands that configs need anyway.
var (
	//go:embed add.lua
	addSource string
	//go:embed keep.lua
	keepSource string
	//go:embed delete.lua
	deleteSource string

	addScript, keepScript, deleteScript = compact(addSource), compact(keepSource), compact(deleteSource)
)

// compact removes the comments and the indentation of a script.
func compact(script string) string {
	return regexp.MustCompile(`(?m)^\t*(--.*\n)?`).ReplaceAllString(script, "")
}

// maxPerCommand keeps commands below 4,000 arguments, which ElastiCache Serverless rejects.
const maxPerCommand = 1000

// Records reads and writes the records of all workflow ids.
type Records struct {
	Client redis.UniversalClient
	Space  keys.Space
	TTL    time.Duration // of a record, and the default TTL of configs
}

// QueueAdd queues the commands that record uses, so that they share a round trip with the writes of the values. If Redis
// denies these commands, the writes still succeed. It denies the sweeps too then, which the alert shows.
func (r Records) QueueAdd(ctx context.Context, p redis.Pipeliner, run Run, uses ...Use) {
	members := make([]any, len(uses))
	for i, u := range uses {
		members[i] = u.member()
	}
	for part := range slices.Chunk(members, maxPerCommand) {
		batch.QueueOptional(ctx, p, r.addCommand(ctx, run, part))
	}
}

func (r Records) addCommand(ctx context.Context, run Run, members []any) *redis.Cmd {
	args := []any{"eval", addScript, 1, r.Space.Uses(run.Workflow), time.Now().UnixMilli(), r.TTL.Milliseconds(), "run " + run.ID}
	cmd := redis.NewCmd(ctx, append(args, members...)...)
	cmd.SetFirstKeyPos(3)
	return cmd
}

// OpenRun is a run that Temporal has listed as open.
type OpenRun struct {
	Run
	Started time.Time
}

// Keep extends the records of open runs in one round trip, and returns the uses that the runs need. After an error, it
// returns those that it could read.
//
// A run needs what its workflow id has used since one TTL before the run's start. So it keeps what was saved for it
// beforehand, but an id that is always open does not keep the data of all its runs.
func (r Records) Keep(ctx context.Context, runs []OpenRun) (needed []Use, err error) {
	records := make([]*redis.Cmd, len(runs))
	err = r.send(ctx, func(p redis.Pipeliner) {
		for i, run := range runs {
			now, since := time.Now().UnixMilli(), run.Started.Add(-r.TTL).UnixMilli()
			records[i] = p.Eval(ctx, keepScript, []string{r.Space.Uses(run.Workflow)}, now, r.TTL.Milliseconds(), run.ID, since)
		}
	})
	for _, record := range records {
		members, _ := record.StringSlice() // err covers a failure
		for _, member := range members {
			if u, isUse := parse(member); isUse {
				needed = append(needed, u)
			}
		}
	}
	return needed, err
}

// delete deletes the records of runs that have ended, except those that another run has written to.
func (r Records) delete(ctx context.Context, runs []Run) error {
	return r.send(ctx, func(p redis.Pipeliner) {
		for _, run := range runs {
			p.Eval(ctx, deleteScript, []string{r.Space.Uses(run.Workflow)}, run.ID)
		}
	})
}

func (r Records) send(ctx context.Context, queue func(redis.Pipeliner)) error {
	return rediserr.Wrap(ctx, "keep the data of open workflows", "uses", batch.Send(ctx, r.Client.Pipelined, queue))
}
