package harness

import (
	"context"
	"fmt"
	"runtime"
	"time"
)

// Op is the operation that is timed for one side of a comparison. n numbers the side's calls from 0, and keeps counting
// through the warm-up and all rounds.
type Op func(ctx context.Context, n int) error

// Plan divides a comparison into rounds, and each round into slices. A slice is a turn in which only one side runs.
type Plan struct {
	// Slices is the number of slices of each side in a round.
	Slices int
	// Samples is the number of samples in a slice: one side takes them before the other runs.
	Samples int
	// Batch is the number of operations that one sample times together, for very short operations. Defaults to 1.
	Batch int
}

// Operations returns how many operations a side runs in the warm-up and all rounds together, if its batch size is 1.
func (p Plan) Operations(env *Env) int { return (env.Rounds() + 1) * p.PerRound(env) }

// PerRound returns how many operations a side runs in one round, if its batch size is 1.
func (p Plan) PerRound(env *Env) int { return env.Size(p.Slices, 2) * env.Size(p.Samples, 4) }

// Round holds the samples of both sides in one round: durations of operations, or means of batches.
type Round struct{ Ours, Theirs []time.Duration }

// Compare runs both sides for one round of warm-up, which it does not return, and then for the
// rounds of env. It stops at the first operation that fails.
func (p Plan) Compare(ctx context.Context, env *Env, ours, theirs Op) ([]Round, error) {
	rounds, err := p.CompareAll(ctx, env, ours, theirs)
	if err != nil {
		return nil, err
	}
	return rounds[0], nil
}

// CompareAll is like Compare, with several baselines. It returns one list of rounds for each baseline. Our side is
// measured only once, so all lists have the same samples in Round.Ours.
func (p Plan) CompareAll(ctx context.Context, env *Env, ours Op, baselines ...Op) ([][]Round, error) {
	sides := []*side{{op: ours, batch: env.Size(max(p.Batch, 1), 2)}}
	for _, op := range baselines {
		sides = append(sides, &side{op: op, batch: env.Size(max(p.Batch, 1), 2)})
	}
	rounds := make([][]Round, len(baselines))
	for i := range env.Rounds() + 1 {
		runtime.GC()
		for _, s := range sides {
			s.samples = nil
		}
		for slice := range env.Size(p.Slices, 2) {
			for turn := range sides { // each side goes first in turn
				if err := sides[(i+slice+turn)%len(sides)].slice(ctx, env.Size(p.Samples, 4)); err != nil {
					return nil, err
				}
			}
		}
		if i == 0 {
			continue
		}
		for b, baseline := range sides[1:] {
			rounds[b] = append(rounds[b], Round{sides[0].samples, baseline.samples})
		}
	}
	return rounds, nil
}

type side struct {
	op      Op
	batch   int
	next    int // the argument n for the next call of op
	samples []time.Duration
}

func (s *side) slice(ctx context.Context, samples int) error {
	for range samples {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		start := time.Now()
		for range s.batch {
			if err := s.op(ctx, s.next); err != nil {
				return fmt.Errorf("operation %d: %w", s.next, err)
			}
			s.next++
		}
		s.samples = append(s.samples, time.Since(start)/time.Duration(s.batch))
	}
	return nil
}
