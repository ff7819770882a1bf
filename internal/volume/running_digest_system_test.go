//go:build system

package volume

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/volume/payload"
)

func TestHashingNeverReadsTheDisk(t *testing.T) {
	w := newFullWorld(t, 0, 0, 0)
	w.writeReported(0, w.createSegment(nil))
	path := filepath.Join(w.path, "t-0", name(writtenStart))
	f, err := os.Open(path)
	w.do(err)
	defer f.Close()
	w.do(f.Sync())
	w.do(unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED))

	w.v.Transfers.HashWritten(w.written().File.Handle())
	if pages := w.resident(path); slices.Max(pages) > 0 || !w.verifiesFirst() {
		t.Errorf("the pages %v were read, or the digest was kept", pages)
	}
}

// The PUT reads the spool file, so the segment's pages must not push that out of the page cache.
func TestCompressionDropsPagesBehindIt(t *testing.T) {
	w := newFullWorld(t, 0, 0, 0)
	w.tune = compressing(bucket.CompressAlways)
	w.reopen()
	w.createSegment(nil)
	log, _, _ := segmenttest.Kafka(writtenStart, 40, 5, payload.DropStep/190) // the same offsets, in larger records
	w.do(os.Remove(filepath.Join(w.path, "t-0", segment.FormatBaseOffset(writtenStart)+".index")))
	w.writeReported(0, log)

	u, err := w.prepare(w.partition("t-0"), w.written())
	w.do(err)
	defer u.Close()
	pages := w.resident(filepath.Join(w.path, "t-0", name(writtenStart)))
	if !u.payload.ByDigest() || pages[0] > 0 {
		t.Errorf("the pages %v are cached", pages)
	}
}
