// Package screen shows workflows and their tasks while they change: as a live table in a terminal,
// and as one line for each change elsewhere. It computes no state itself: notifier.Workflow and
// notifier.Summary say what is shown.
//
//	screen.go           Screen, which takes events and writes what has changed, also to a pipe
//	board.go            the workflows that it keeps
//	columns.go          the columns of both tables; start here to add one
//	screen_tables.go    the rows of `watch ID` and `watch --all`
//	screen_terminal.go  fits a table into the terminal, and draws it over the last one
//	view/               what the page shows in the same way
package screen
