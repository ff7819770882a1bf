//go:build ci

package main

import (
	"fmt"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// TestStopWaits checks that a stop signal takes effect as soon as the last process stops using the
// mount.
func TestStopWaits(t *testing.T) {
	w := newWorld(t, 1)
	w.mount()
	in, pid := startShellIn(t, w.backingDir)
	if err := w.daemon.cmd.Process.Signal(unix.SIGTERM); err != nil {
		t.Fatal(err)
	}
	w.daemon.await(t, "received a stop request, but not unmounted yet", 1)
	if text, _ := w.daemon.log(); !strings.Contains(text, fmt.Sprintf("process %d (sh)", pid)) {
		t.Errorf("the log does not name process %d:\n%s", pid, text)
	}
	w.readBack()
	if err := in.Close(); err != nil {
		t.Error(err)
	}
	w.ended(0)
}
