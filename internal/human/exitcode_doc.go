// Package exitcode has the errors that determine the exit status of a command. Package main maps
// them to a status; every other error means status 1.
package human
