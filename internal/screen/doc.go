// Package screen shows workflows and their tasks while they change: as a live table in a terminal,
// and as one line for each change elsewhere.
//
// It works nothing out itself: notifier.Workflow and notifier.Summary say what is shown. columns.go has the columns of
// the tables, table.go chooses their rows, and terminal.go draws them.
package screen
