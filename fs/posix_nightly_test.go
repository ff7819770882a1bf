//go:build nightly && !race

package fs

import "testing"

// The POSIX tests also pass when Go runs on one processor.
func TestPosixOneProc(t *testing.T) {
	oneProc(t)
	runPosix(t)
}
