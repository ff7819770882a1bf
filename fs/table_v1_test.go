//go:build system

package fs

import (
	"errors"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

// v1Mount creates a mount whose session table has version 1. The servers that take it over use the
// current version.
func v1Mount(t *testing.T, resend bool) *testMount {
	m := mountTest(t, withTakeover, func(c *mountConfig) {
		c.fs.tableV1, c.fs.NoResend = true, !resend
		c.writeback = c.writeback && resend
	})
	if m.cfg.fs.Table.KeepsRequests() || m.server.Resend() != resend {
		t.Fatal("this is no mount of the released version")
	}
	m.cfg.fs.tableV1 = false
	return m
}

// A mount with a version 1 table is taken over together with its unanswered request, and then
// behaves like any other mount.
func TestTakeOverReleased(t *testing.T) {
	m := v1Mount(t, true)
	for _, name := range []string{"by the kernel", "by this version", "and again"} {
		answer := m.unanswered(9, func() error { return unix.Mkdir(m.path(name), 0o755) })
		m.takeOver()
		if err := <-answer; err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if !m.cfg.fs.Table.KeepsRequests() {
			t.Error("the next server will not find the unanswered requests")
		}
	}
}

// If the kernel cannot resend requests, a mount with a version 1 table is taken over only if its
// daemon has answered every request.
func TestTakeOverReleasedWithoutResend(t *testing.T) {
	m := v1Mount(t, false)
	check(t, os.WriteFile(m.path("file"), []byte("data"), 0o644))
	fd := m.abandon()
	m.reopen()
	opt := m.cfg.fs
	opt.Fuse = fd
	if _, err := TakeOver(t.Context(), opt); !errors.Is(err, ErrCannotTakeOver) {
		t.Errorf("after a crash: %v", err)
	}
	m.cfg.fs.Drained = true
	m.startSuccessor(fd)
	m.cfg.fs.Drained = false
	m.takeOver()
	if got, err := os.ReadFile(m.path("file")); string(got) != "data" || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
}
