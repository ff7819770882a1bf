//go:build system

package takeover

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/internal/testutil/disktest"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// mustReturn fails the test if a call that waits for the mount does not return in time. The call
// then ends when the mount is taken down.
func mustReturn(p *fixture.Plain, what string, call func() error) {
	p.T.Helper()
	if err := callWithin(p, wait.Timeout(), what, call); err != nil {
		p.T.Fatalf("%s: %v", what, err)
	}
}

// callWithin is within with a limit of its own, for a call that may return an error.
func callWithin(p *fixture.Plain, limit time.Duration, what string, call func() error) error {
	p.T.Helper()
	ctx, cancel := context.WithTimeout(p.Ctx, limit)
	defer cancel()
	result := make(chan error, 1)
	go func() { result <- call() }()
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		p.T.Fatalf("%s: not within %v", what, limit)
	}
	return nil
}

// dead reports whether err comes from a mount that has no daemon.
func dead(err error) bool {
	return errors.Is(err, unix.ENOTCONN) || errors.Is(err, unix.ECONNABORTED)
}

// takeovers is how often tierfs is killed, and upgraded, under a broker. With the race detector a
// takeover takes seconds.
func takeovers() (kills, upgrades int) {
	if fixture.Soak() && fixture.RaceBinary == fixture.Binary {
		return 1000, 50
	}
	return 20, 5
}

// copyOf returns a copy of the binary.
func copyOf(t *testing.T, binary string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "tierfs")
	syscall.ForkLock.RLock() // a child of another test that had it open for writing could keep it from being executed
	defer syscall.ForkLock.RUnlock()
	from, err := os.Open(binary)
	if err != nil {
		t.Fatal(err)
	}
	defer from.Close()
	to, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o755)
	if err == nil {
		_, err = io.Copy(to, from)
	}
	if err != nil {
		t.Fatal(err)
	}
	if err := to.Close(); err != nil {
		t.Fatal(err)
	}
	return path
}

// largeDisk mounts a dedicated disk that is large enough for the write-back reserve, until the test
// ends.
func largeDisk(t *testing.T) string {
	t.Helper()
	return disktest.Mount(t, disktest.Ext4, 320<<20, "")
}

// supervisorFiles returns the kernel's names for the files that the supervisor has open.
func supervisorFiles(p *fixture.Plain) []string {
	p.T.Helper()
	pid, err := p.Daemon.PID(daemon.Supervisor)
	p.Must(err)
	entries, err := os.ReadDir(fixture.ProcOf(pid, "fd"))
	p.Must(err)
	var names []string
	for _, e := range entries {
		name, err := os.Readlink(fixture.ProcOf(pid, "fd/"+e.Name()))
		if err == nil {
			names = append(names, name)
		}
	}
	return names
}

// awaitSupervisorCloses waits until the supervisor has no more files open than before.
func awaitSupervisorCloses(p *fixture.Plain, before []string) {
	p.T.Helper()
	p.Eventually("the supervisor lets go of what is closed", func() bool { return len(supervisorFiles(p)) <= len(before) })
}
