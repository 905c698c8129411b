// Package screen shows workflows and their tasks while they change: as a live table in a terminal,
// and as one line for each change elsewhere. It computes no state itself: notifier.Workflow and
// notifier.Summary say what is shown.
//
//	screen.go           Screen, which takes events and writes what has changed
//	board.go            the workflows that it keeps
//	columns.go          the columns of both tables; start here to add one
//	table_tasks.go      the rows of `watch ID`
//	table_workflows.go  the rows of `watch --all`
//	terminal.go         fits a table into the terminal, and draws it over the last one
//	lines.go            the output for a pipe
//	notices.go          what both report when Redis or Temporal is unavailable
//	view/               what the page shows in the same way
package screen
