package main

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"time"
)

type modelInput struct {
	Task   *Task
	Notes  map[string]string // the answers of the tasks that Task needs, by id
	State  State
	FileID string
}

// mockModel stands for your task's work. Its answer has a hash of the prompt and the notes.
func mockModel(ctx context.Context, in modelInput) (string, error) {
	select {
	case <-time.After(in.Task.Duration):
		hash := sha256.Sum256(fmt.Appendf(nil, "%q %q", in.Task.Prompt, in.Notes))
		return fmt.Sprintf("%x, from %.40q and %d notes", hash[:4], in.Task.Prompt, len(in.Notes)), nil
	case <-ctx.Done(): // canceled, or the lock was lost
		return "", ctx.Err()
	}
}

// mockUpload stands for uploading a style guide to the model's provider.
func mockUpload() (fileID string) { return "file-" + rand.Text() }
