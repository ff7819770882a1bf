//go:build nightly

package coldread

import (
	"fmt"
	"os/exec"
	"syscall"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/internal/testutil/child"
)

// These are the read methods: with readahead, with direct I/O, and through the page cache.
const (
	readAhead = `exec cat "$0"`
	direct    = `exec dd if="$0" of=/dev/null bs=4096 count=1 iflag=direct status=none`
	buffered  = `exec dd if="$0" of=/dev/null bs=17 count=1 skip=3 status=none`
)

// TestKilledReaders sends signals to readers that are blocked on an unresponsive store. A reader
// that the signal kills exits promptly, even from a read without a timeout. A reader that
// catches the signal, as dd does with SIGINT, exits when its read times out. The mount and the
// other readers are unaffected.
func TestKilledReaders(t *testing.T) {
	t.Parallel()
	type killed struct {
		script string
		by     syscall.Signal
	}
	for _, c := range []struct {
		timeout string
		readers []killed
	}{
		{"block", []killed{
			{readAhead, syscall.SIGKILL}, {readAhead, syscall.SIGTERM}, {readAhead, syscall.SIGINT},
			{direct, syscall.SIGKILL}, {direct, syscall.SIGTERM}, {buffered, syscall.SIGKILL}, {buffered, syscall.SIGTERM},
		}},
		// The timeout must leave enough time to observe the blocked reader.
		{"6 s", []killed{{direct, syscall.SIGINT}, {buffered, syscall.SIGINT}}},
	} {
		t.Run(c.timeout, func(t *testing.T) {
			t.Parallel()
			store, faulty := fixture.FaultyStore(t)
			p := fixture.NewPlain(t, store, fmt.Sprintf("[fetch]\ntimeout = %q\nmax_blocked = 64\n", c.timeout), "cold")
			p.Mount()
			p.Evict()
			p.Must(faulty.Set(p.Ctx, proxy.Hang))
			for i, reader := range c.readers {
				killReader(p, reader.script, "cold-0"+fixture.BaseName(p.BaseOffsets[i%(fixture.SegmentsPerPartition-1)])+".log", reader.by)
			}
			p.VerifySegment("cold-0" + fixture.BaseName(p.BaseOffsets[fixture.SegmentsPerPartition-1]) + ".log")
			if c.timeout == "block" && p.Metric("tierfs_cold_reads_waiting") == 0 {
				t.Error("no read waits any more: the readers did not end before theirs")
			}
			p.Must(faulty.Set(p.Ctx, proxy.Pass))
			for _, start := range p.BaseOffsets {
				p.AwaitReadable("cold-0" + fixture.BaseName(start) + ".log")
			}
			p.Stop()
		})
	}
}

// killReader starts a reader, waits until it hangs, ends it by a signal, and waits until it is
// gone.
func killReader(p *fixture.Plain, script, name string, by syscall.Signal) {
	p.T.Helper()
	reader, err := child.Start(exec.Command("sh", "-c", script, p.View(name)))
	p.Must(err)
	p.AwaitBlocked(reader)
	p.Must(reader.Signal(by))
	select {
	case <-reader.Done():
		if reader.ExitCode() == 0 {
			p.T.Errorf("%s of %s has read something", script, name)
		}
	case <-p.Ctx.Done():
		p.T.Errorf("%s does not end by %v", script, by)
		p.Must(reader.Kill())
	}
}
