package fs

import (
	"errors"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

// releasedMount makes a mount as the first released version did. Later servers are of this version.
func releasedMount(t *testing.T, resend bool) *testMount {
	m := mountTest(t, kept, func(c *mountConfig) {
		c.fs.tableV1, c.fs.NoResend = true, !resend
		c.gather = c.gather && resend
	})
	if m.cfg.fs.Table.KeepsRequests() || m.server.Resend() != resend {
		t.Fatal("this is no mount of the released version")
	}
	m.cfg.fs.tableV1 = false
	return m
}

// A mount of the released version is taken over with the request that was not answered, and from then on as all others.
func TestTakeOverReleased(t *testing.T) {
	m := releasedMount(t, true)
	for _, name := range []string{"by the kernel", "by this version", "and again"} {
		answer := m.unanswered(9, func() error { return unix.Mkdir(m.path(name), 0o755) })
		m.takeOver()
		if err := <-answer; err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if !m.cfg.fs.Table.KeepsRequests() {
			t.Error("the next server will not find what is not answered")
		}
	}
}

// Where the kernel sends nothing again, a mount of the released version is taken over only if that has answered everything.
func TestTakeOverReleasedWithoutResend(t *testing.T) {
	m := releasedMount(t, false)
	check(t, os.WriteFile(m.path("file"), []byte("data"), 0o644))
	fd := m.leave()
	m.reopen()
	opt := m.cfg.fs
	opt.Fuse = fd
	if _, err := TakeOver(t.Context(), opt); !errors.Is(err, ErrCannotTakeOver) {
		t.Errorf("after a crash: %v", err)
	}
	m.cfg.fs.Drained = true
	m.succeed(fd)
	m.cfg.fs.Drained = false
	m.takeOver()
	if got, err := os.ReadFile(m.path("file")); string(got) != "data" || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
}
