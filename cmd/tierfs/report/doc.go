// Package report prints the results of the commands as tables, texts and JSON, and shows their
// progress.
//
// A function takes values and a writer. It reads no flag, sends no request, and chooses no stream.
// A text that comes from a store or a directory name must pass through [Printable], so that it can
// neither break a table nor control the terminal.
package report
