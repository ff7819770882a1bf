//go:build nightly

package main

import (
	"context"
	"fmt"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/testutil/serial"
)

// TestUnmountCopied checks that a copy of the mount in another mount namespace blocks an unmount by
// command or by signal, and that the error names the process in that namespace.
func TestUnmountCopied(t *testing.T) {
	w := newWorld(t, 1)
	held := map[string]string{"nothing open": "/dev/null"}
	for name := range w.logs {
		held["a segment open"] = filepath.Join(w.backingDir, name)
	}
	for what, file := range held {
		w.mount()
		t.Run(what, func(t *testing.T) {
			const script = `exec 3<"$0"; echo ready; read -r end; :`
			pid := keepOpenWith(t, serial.Unshare(context.Background(), w.backingDir, "sh", "-c", script, file))
			who := fmt.Sprintf("process %d (sh)", pid)
			w.fails(1, []string{"in use", who}, "unmount", w.backingDir)
			if err := w.daemon.cmd.Process.Signal(unix.SIGTERM); err != nil {
				t.Fatal(err)
			}
			w.daemon.await(t, who, 1)
			w.readBack()
		})
		w.ended(0) // the process has exited, and the signal still applies
	}
}
