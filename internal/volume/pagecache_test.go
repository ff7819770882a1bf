//go:build system

package volume

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/linux"
)

// residentWorld returns a world on a small disk, with a segment of several ranges of which one is
// in the page cache.
func residentWorld(t *testing.T) (w *fullWorld, path string, want []uint64) {
	t.Helper()
	w = newFullWorld(t, 0, 0, 0)
	w.close()
	log, index, next := segmenttest.Kafka(100_000, 70, 5, 10_000)
	path = filepath.Join(w.path, "t-0", name(100_000))
	w.logs[100_000] = log
	w.write("t-0/"+name(100_000), log)
	w.write("t-0/"+segment.FormatBaseOffset(100_000)+".index", index)
	w.write("t-0/"+name(next), nil)
	f, err := os.Open(path)
	w.do(err)
	defer f.Close()
	w.do(f.Sync())
	w.do(unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED))
	w.do(unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_RANDOM)) // disable read-ahead
	_, err = f.ReadAt(make([]byte, linux.ColdStretch/2), linux.ColdStretch)
	w.do(err)
	want = w.resident(path)
	if len(want) < 3 || want[0] != 0 || want[1] != linux.ColdStretch/2/4096 || want[2] != 0 {
		t.Fatalf("before, of each stretch there are in memory %v", want)
	}
	w.open()
	return w, path, want
}

// resident returns the number of cached pages in each range of a file.
func (w *world) resident(path string) (out []uint64) {
	w.t.Helper()
	f, err := os.Open(path)
	w.do(err)
	defer f.Close()
	info, err := f.Stat()
	w.do(err)
	for off := int64(0); off < info.Size(); off += linux.ColdStretch {
		var st unix.Cachestat_t
		w.do(unix.Cachestat(uint(f.Fd()), &unix.CachestatRange{Off: uint64(off), Len: linux.ColdStretch}, &st, 0))
		out = append(out, st.Cache)
	}
	return out
}

// wantResident checks that the page cache has gained no range of the file, and has lost no page of
// a range that was cached before.
func (w *world) wantResident(path string, before []uint64) {
	w.t.Helper()
	for i, n := range w.resident(path) {
		if (before[i] == 0 && n != 0) || n < before[i] {
			w.t.Errorf("stretch %d: %d pages were in memory, now %d", i, before[i], n)
		}
	}
}

// After an upload, no page of the backing file is in the page cache.
func TestUploadLeavesNoPages(t *testing.T) {
	w, path, before := residentWorld(t)
	w.do(w.upload("t-0", 0))
	w.do(w.upload("t-0", 100_000))
	w.wantResident(path, make([]uint64, len(before)))
}

// The pass that verifies a segment leaves all of it cached, so that the PUT does not read the disk.
func TestVerificationKeepsPagesForThePut(t *testing.T) {
	w, path, before := residentWorld(t)
	s := w.segment("t-0", 100_000)
	u, err := w.v.Transfers.Prepare(t.Context(), w.partition("t-0"), s)
	w.do(err)
	defer u.Close()
	var pages uint64
	for _, n := range w.resident(path) {
		pages += n
	}
	if size := int(pages) * os.Getpagesize(); size < len(w.logs[100_000]) || !w.v.Transfers.KeepsPages(s.File) {
		t.Errorf("%d of %d bytes are cached, or the upload does not keep them", size, len(w.logs[100_000]))
	}
	w.do(u.Abort())
	u.Close()
	w.wantResident(path, make([]uint64, len(before)))
	if w.v.Transfers.KeepsPages(s.File) {
		t.Error("a closed upload keeps pages")
	}
}

// Comparing a segment with its marker leaves the page cache as it was.
func TestComparisonLeavesNoPages(t *testing.T) {
	w, path, before := residentWorld(t)
	w.do(w.upload("t-0", 0))
	w.do(w.upload("t-0", 100_000))
	rec, _ := w.segment("t-0", 100_000).File.Record()
	f, err := os.Open(path)
	w.do(err)
	defer f.Close()
	w.do(unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_RANDOM))
	_, err = f.ReadAt(make([]byte, linux.ColdStretch/2), linux.ColdStretch) // the upload has dropped this range
	w.do(err)
	if same, err := w.v.reader.IsLocalCopy(t.Context(), int(f.Fd()), rec); !same || err != nil {
		t.Errorf("the bytes are the record's: %v, %v", same, err)
	}
	w.wantResident(path, before)
}
