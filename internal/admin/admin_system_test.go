//go:build system

package admin

import (
	"context"
	"errors"
	"os/exec"
	"testing"

	"golang.org/x/sys/unix"
)

// waitExit returns nil when the process ends, and the context's error if that ends first.
func TestWaitExit(t *testing.T) {
	cmd := exec.Command("/bin/cat")
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	pidfd, err := unix.PidfdOpen(cmd.Process.Pid, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(pidfd)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := waitExit(ctx, pidfd); !errors.Is(err, context.Canceled) {
		t.Errorf("while the process is running: %v", err)
	}
	done := make(chan error)
	go func() { done <- waitExit(t.Context(), pidfd) }()
	if err := in.Close(); err != nil {
		t.Error(err)
	}
	if err := <-done; err != nil {
		t.Error(err)
	}
	if err := cmd.Wait(); err != nil {
		t.Error(err)
	}
}
