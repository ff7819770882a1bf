//go:build nightly

package mount

import (
	"bytes"
	endian "encoding/binary"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	formats "github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
)

// TestGapAfterKilledBoth kills the supervisor and the daemon just after a roll, while the end of the
// rolled segment is only in the write-back cache.
func TestGapAfterKilledBoth(t *testing.T) {
	t.Parallel()
	p := fixture.NewPlain(t, fixture.WithWriteMode(fixture.FSStore(t), "writeback"), "", "held")
	p.MountAs("writeback")
	name := func(base uint64, suffix string) string { return "held-0/" + formats.FormatBaseOffset(base) + suffix }
	active := name(120, ".log")
	log, err := os.OpenFile(p.View(active), os.O_WRONLY, 0)
	p.Must(err)
	defer log.Close()
	lost, _, next := segmenttest.Kafka(160, 2, 5, 100)
	later, _, _ := segmenttest.Kafka(next, 2, 5, 100)
	p.Must(fixture.ErrorOf(log.WriteAt(lost, int64(len(p.Logs[active])))))
	closeTimeIndex(p, name(120, ".timeindex"), uint32(next-1-120))
	p.Must(os.WriteFile(p.View(name(next, ".log")), later, 0o644))
	p.Must(p.Daemon.Kill())
	if !bytes.Equal(p.Read(active), p.Logs[active]) {
		t.Log("the kernel wrote the segment back before the kill")
		p.Write(active, p.Logs[active])
	}

	p.MountAs("writeback")
	const aside = "held-0/tierfs-gaps/160-169"
	moved := p.View(aside + "/" + formats.FormatBaseOffset(next) + ".log")
	if _, err := os.Stat(p.View(name(next, ".log"))); !os.IsNotExist(err) {
		t.Errorf("the segment after the gap is still in the log: %v", err)
	}
	if got, err := os.ReadFile(moved); err != nil || !bytes.Equal(got, later) {
		t.Errorf("the segment after the gap was not kept: %v", err)
	}
	p.VerifyAll()
	p.KillDaemon()
	if !warnsOf(p, aside) {
		t.Error("the status after a takeover does not report the repair")
	}

	// The operator of a partition with one replica may prefer the gap.
	p.Must(os.Rename(moved, p.View(name(next, ".log"))))
	p.Must(os.Remove(p.View(aside)))
	p.Logs[name(next, ".log")] = later
	p.VerifyAll()
	if warnsOf(p, aside) {
		t.Error("the status reports a directory that was removed")
	}
}

// closeTimeIndex does what Kafka does to a time index at a roll: it adds an entry through the mapping,
// and trims the file through a new descriptor. It does not flush.
func closeTimeIndex(p *fixture.Plain, name string, relativeOffset uint32) {
	p.T.Helper()
	p.Must(os.WriteFile(p.View(name), make([]byte, 4096), 0o644))
	f, err := os.OpenFile(p.View(name), os.O_RDWR, 0)
	p.Must(err)
	defer f.Close()
	index, err := unix.Mmap(int(f.Fd()), 0, 4096, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	p.Must(err)
	p.T.Cleanup(func() { p.Must(unix.Munmap(index)) })
	endian.BigEndian.PutUint32(index[8:], relativeOffset)
	p.Must(f.Truncate(12))
}

// TestGapBeforeUploadedSegment checks that the object of a segment that was set aside is deleted.
func TestGapBeforeUploadedSegment(t *testing.T) {
	t.Parallel()
	p := fixture.NewPlain(t, fixture.FSStore(t), "[retention]\n"+fixture.ShortGrace+"\n", "held")
	short, later := "held-0/"+formats.FormatBaseOffset(40), formats.FormatBaseOffset(80)
	stored := func() bool {
		uploads, err := p.Store.Uploads(later)
		p.Must(err)
		return len(uploads) > 0
	}
	p.Mount()
	p.Eventually("the rolled segments are uploaded", func() bool { return p.Status().Segments["uploaded"] == 3 })
	p.Must(p.Daemon.Kill())
	p.Must(os.Remove(p.Path(short + ".uploaded")))
	p.Write(short+".log", nil) // its index remains
	if !stored() {
		t.Fatal("the segment after the gap has no object")
	}

	p.Mount()
	if !warnsOf(p, "held-0/tierfs-gaps/40-79") {
		t.Fatal("the gap was not repaired")
	}
	p.Eventually("the object of the segment after the gap is deleted", func() bool { return !stored() })
	if !bytes.Equal(p.Read("held-0/tierfs-gaps/40-79/"+later+".log"), p.Logs["held-0/"+later+".log"]) {
		t.Error("the segment after the gap has changed")
	}
}

func warnsOf(p *fixture.Plain, text string) bool {
	p.T.Helper()
	out, err := p.Daemon.Do(p.Ctx, "status", "--check", p.BackingDir)
	p.Must(err)
	return strings.Contains(out, text)
}
