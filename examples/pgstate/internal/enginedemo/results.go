package main

import (
	"context"
	"crypto/sha256"
	"fmt"

	"github.com/jackc/pgx/v5"
)

// row is the result of a workflow in PostgreSQL.
type row struct {
	ID, Status string
	Journal    []request
	Answers    []answer
	IsFenced   bool // a write has stored a fencing token of the workflow's lock
}

type request struct{ Task, Prompt string }

type answer struct{ Task, Answer string }

func readRows(ctx context.Context, url string) ([]row, error) {
	conn, err := pgx.Connect(ctx, url)
	if err != nil {
		return nil, err
	}
	defer conn.Close(ctx)
	const query = `SELECT id, status, output, (SELECT json_agg(answers) FROM answers WHERE workflow_id = id),
		EXISTS (SELECT FROM fences WHERE resource = 'default/' || id) FROM states ORDER BY id`
	rows, _ := conn.Query(ctx, query) // CollectRows returns the query's error
	return pgx.CollectRows(rows, pgx.RowToStructByPos[row])
}

// expectedRow computes the journal and the answers from the file. It repeats the mock model's formula, so that it
// shares no code with the workflow that it checks.
func expectedRow(tasks []task) (want row) {
	answers := make(map[string]string)
	for _, t := range tasks { // a task needs only tasks above it
		notes := make(map[string]string)
		for _, id := range t.Needs {
			notes[id] = answers[id]
		}
		hash := sha256.Sum256(fmt.Appendf(nil, "%q %q", t.Prompt, notes))
		answers[t.ID] = fmt.Sprintf("%x, from %.40q and %d notes", hash[:4], t.Prompt, len(notes))
		want.Answers = append(want.Answers, answer{t.ID, answers[t.ID]})
		if t.Critical {
			want.Journal = append(want.Journal, request{t.ID, t.Prompt})
		}
	}
	return want
}

// tally counts how stored writes compare with the expected ones.
type tally struct{ right, repeated, all int }

// compare adds the writes of one workflow to a tally. It reports whether they are exactly the wanted ones, in any order.
func compare[T comparable](t *tally, got, want []T) bool {
	distinct := make(map[T]bool)
	for _, write := range got {
		distinct[write] = true
	}
	right := 0
	for _, write := range want {
		if distinct[write] {
			right++
		}
	}
	t.right += right
	t.repeated += len(got) - len(distinct)
	t.all += len(got)
	return right == len(want) && right == len(got)
}
