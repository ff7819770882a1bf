package main

import (
	"io"
	"os/exec"
	"testing"
)

// startShellIn starts a shell in a directory. The shell exits when the returned pipe is closed.
func startShellIn(t *testing.T, dir string) (io.Closer, int) {
	t.Helper()
	cmd := exec.Command("/bin/sh", "-c", "read x; :")
	cmd.Dir = dir
	in, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = in.Close() // it may be closed already
		if err := cmd.Wait(); err != nil {
			t.Error(err)
		}
	})
	return in, cmd.Process.Pid
}
