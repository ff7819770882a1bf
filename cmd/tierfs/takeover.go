package main

import (
	"errors"
	"fmt"

	"github.com/schollz/progressbar/v3"

	"github.com/tierfs/tierfs/internal/admin"
)

// maxTakeovers is how often a command continues with another daemon. There is a limit because the
// command itself may be what crashes them.
const maxTakeovers = 10

// acrossTakeovers calls request, and calls it again if its daemon is replaced meanwhile. The
// connection then waits for the next daemon. request must be safe to repeat.
func acrossTakeovers[Result any](p *program, bar *progressbar.ProgressBar, request func() (Result, error)) (Result, error) {
	for range maxTakeovers {
		result, err := request()
		if !errors.Is(err, admin.ErrConnectionLost) {
			return result, err
		}

		_ = bar.Clear() // an error means that the terminal is gone
		fmt.Fprintln(p.stderr, "note: the daemon has ended; this command continues with the next daemon, and counts only that daemon's work")
	}
	return request()
}

// withoutRepeats returns a function that passes on the findings of a check, except those that an
// earlier run of the check has reported. The caller calls restart before each run.
func withoutRepeats(pass func(admin.Finding)) (report func(admin.Finding), restart func()) {
	passed, inThisRun := map[admin.Finding]int{}, map[admin.Finding]int{}
	report = func(f admin.Finding) {
		inThisRun[f]++
		if inThisRun[f] > passed[f] {
			passed[f]++
			pass(f)
		}
	}
	return report, func() { clear(inThisRun) }
}
