// Package cli has the work of the commands that need no running mount and recover nothing: doctor,
// estimate, bench and the manual pages. cmd/tierfs parses their flags and prints their results.
package cli
