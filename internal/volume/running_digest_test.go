package volume

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
	"github.com/tierfs/tierfs/metrics/status"
)

// writtenStart is the base offset of the segment that writeSegment creates.
const writtenStart = 100_000

// writeSegment creates a sealed segment as fs does, and brings its running digest up to date. alter
// may change the segment and its index before they are written.
func (w *world) writeSegment(alter func(log, index []byte)) {
	w.t.Helper()
	w.writeReported(0, w.createSegment(alter))
	w.v.Transfers.HashWritten(w.written().File.Handle())
}

// createSegment is the first part of writeSegment. It returns the bytes that are yet to be written.
func (w *world) createSegment(alter func(log, index []byte)) []byte {
	w.t.Helper()
	log, index, next := segmenttest.Kafka(writtenStart, 40, 5, 2000)
	if alter != nil {
		alter(log, index)
	}
	w.logs[writtenStart] = log
	w.write("t-0/"+segment.FormatBaseOffset(writtenStart)+".index", index)

	for _, start := range []uint64{writtenStart, next} {
		fd, e, err := w.v.Namespace.Create(w.dir("t-0"), name(start), unix.O_RDWR, 0o644)
		w.do(err)
		w.do(unix.Close(fd))
		e.File.Release()
	}
	return log
}

func (w *world) written() Segment { return w.segment("t-0", writtenStart) }

func (w *world) writeReported(off int64, p []byte) {
	w.t.Helper()
	f := w.written().File
	w.do(w.mutate(w.dir("t-0"), name(writtenStart), Mutation{Kind: Write}, func(fd int) error {
		defer w.v.Transfers.Wrote(f, off, [][]byte{p})
		return overwrite(off, p)(fd)
	}))
}

// damageWritten changes a byte of the backing file, as a failing disk would.
func (w *world) damageWritten(off int64) {
	w.t.Helper()
	f, err := os.OpenFile(filepath.Join(w.path, "t-0", name(writtenStart)), os.O_WRONLY, 0)
	w.do(err)
	defer f.Close()
	_, err = f.WriteAt([]byte{^w.logs[writtenStart][off]}, off)
	w.do(err)
}

// verifiesFirst reports whether an upload of the written segment reads it before it begins.
func (w *world) verifiesFirst() bool {
	w.t.Helper()
	before := w.v.Transfers.VerifiedBytes()
	verified, err := w.v.Transfers.Verify(w.t.Context(), w.partition("t-0"), w.written())
	w.do(err)
	verified.Close()
	return w.v.Transfers.VerifiedBytes() > before
}

// An upload by the running digest has the marker and the metadata of one that verifies first.
func TestUploadByRunningDigest(t *testing.T) { bubble(t, testUploadByRunningDigest) }

func testUploadByRunningDigest(t *testing.T) {
	running, reading := newWorld(t, 0), newWorld(t, 0)
	running.writeSegment(nil)
	reading.writeSegment(nil)
	reading.reopen()
	if running.verifiesFirst() || !reading.verifiesFirst() {
		t.Fatal("only the volume that was reopened should read the segment first")
	}

	running.do(running.upload("t-0", writtenStart))
	reading.do(reading.upload("t-0", writtenStart))
	got, want := running.written().Record, reading.written().Record
	got.UploadID, got.Incarnation = want.UploadID, want.Incarnation
	if got != want || got.IndexSize == 0 {
		t.Errorf("the marker is %+v, want %+v", got, want)
	}
	if n := running.v.Transfers.VerifiedBytes(); n != got.Size || running.written().File.runningDigest() != nil {
		t.Errorf("the upload has verified %d of %d bytes, or has not freed the digest", n, got.Size)
	}
}

// A follower adopts the object without reading its own copy, whose damage the eviction then repairs.
func TestFollowerReadsNothing(t *testing.T) { bubble(t, testFollowerReadsNothing) }

func testFollowerReadsNothing(t *testing.T) {
	all := replicas(t, 2, 0)
	leader, follower := all[0], all[1]
	leader.writeSegment(nil)
	follower.writeSegment(nil)
	follower.damageWritten(5000)

	leader.do(leader.upload("t-0", writtenStart))
	follower.remote(writtenStart)
	if n := follower.v.Transfers.VerifiedBytes(); n != 0 || len(follower.logObjects()) != 1 {
		t.Errorf("the follower has read %d bytes, and the store has %v", n, follower.logObjects())
	}
	follower.wantContent(follower.dir("t-0"), name(writtenStart), leader.logs[writtenStart])
}

// A mismatch leaves no object of the segment, and the next upload finds its cause.
func TestMismatchDuringTheUpload(t *testing.T) {
	for fault, c := range map[string]struct {
		alter      func(log, index []byte)
		damageAt   int64
		unverified bool
	}{
		"the disk has damaged a record":       {damageAt: 5000, unverified: true},
		"the disk has changed a leader epoch": {damageAt: 15, unverified: true},
		"the broker wrote a corrupt batch":    {alter: func(log, _ []byte) { log[5000]++ }, unverified: true},
		"the broker wrote a wrong index":      {alter: func(_, index []byte) { index[len(index)-1]++ }},
	} {
		for encoding, mode := range map[string]bucket.Mode{"plain": bucket.CompressOff, "compressed": bucket.CompressAlways} {
			runInBubble(t, fault+", "+encoding, func(t *testing.T) {
				w := newWorld(t, 0)
				w.tune = compressing(mode)
				sharing(w)
				w.writeSegment(c.alter)
				if c.damageAt > 0 {
					w.damageWritten(c.damageAt)
				}

				w.wantRefused(w.upload("t-0", writtenStart), status.ReasonChanged)
				w.wantState("t-0", writtenStart, Local)
				if objects := w.logObjects(); len(objects) != 0 {
					t.Fatalf("another replica could adopt %v", objects)
				}

				u, err := w.prepare(w.partition("t-0"), w.written())
				w.do(err)
				defer u.Close()
				if u.payload.ByDigest() || (u.Anomaly != nil) != c.unverified || u.Record.IndexSize > 0 || u.Record.Shared() == c.unverified {
					t.Errorf("the second upload has the marker %+v and the fault %v", u.Record, u.Anomaly)
				}
			})
		}
	}
}

func TestCommitNeedsTheVerification(t *testing.T) { bubble(t, testCommitNeedsTheVerification) }

func testCommitNeedsTheVerification(t *testing.T) {
	w := newWorld(t, 0)
	w.writeSegment(nil)
	u, err := w.prepare(w.partition("t-0"), w.written())
	w.do(err)
	defer u.Close()

	log := u.Objects[len(u.Objects)-1]
	w.do(storetest.ErrOf(w.store.Put(t.Context(), log.Key, objstore.BytesBody(w.logs[writtenStart]), objstore.PutOptions{})))
	w.wantRefused(u.Commit(), status.ReasonChanged)
	w.wantState("t-0", writtenStart, Local)
}

// After each of these changes the segment is verified first, and its object has the file's bytes.
func TestDoubtsAboutTheDigest(t *testing.T) {
	epoch := []byte{0, 0, 0, 9} // no checksum covers it
	for doubt, change := range map[string]func(w *world){
		"a write": func(w *world) { w.writeReported(12, epoch) },
		"an unreported write": func(w *world) {
			w.do(w.mutate(w.dir("t-0"), name(writtenStart), Mutation{Kind: Write}, overwrite(12, epoch)))
		},
		"a truncation": func(w *world) {
			w.do(w.mutate(w.dir("t-0"), name(writtenStart), Mutation{Kind: Truncate, Size: 12}, truncate(12)))
			w.writeReported(12, slices.Concat(epoch, w.logs[writtenStart][16:]))
		},
	} {
		runInBubble(t, doubt, func(t *testing.T) {
			w := newWorld(t, 0)
			w.writeSegment(nil)
			change(w)
			if !w.verifiesFirst() {
				t.Error("the upload uses the running digest")
			}

			w.remote(writtenStart)
			want := bytes.Clone(w.logs[writtenStart])
			copy(want[12:], epoch)
			w.wantContent(w.dir("t-0"), name(writtenStart), want)
		})
	}
}

// A segment to which an earlier one was appended has no valid end, and must not stop the partition's uploads.
func TestDigestThatEndsBeforeItsStart(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newWorld(t, 0)
		earlier, _, _ := segmenttest.Kafka(0, 2, 5, 100)
		w.writeReported(0, slices.Concat(w.createSegment(nil), earlier))
		w.v.Transfers.HashWritten(w.written().File.Handle())

		if !w.verifiesFirst() {
			t.Error("the upload uses the running digest")
		}
	})
}

// The backup drops the pages that it has read, unless the digest still needs them.
func TestGapKeepsPages(t *testing.T) { bubble(t, testGapKeepsPages) }

func testGapKeepsPages(t *testing.T) {
	w := newWorld(t, 0)
	log := w.createSegment(nil)
	f, half := w.written().File, len(log)/2

	w.writeReported(int64(half), log[half:])
	if !w.v.Transfers.KeepsPages(f) {
		t.Error("the pages behind a gap may be dropped")
	}
	w.writeReported(0, log[:half])
	if w.v.Transfers.KeepsPages(f) || f.runningDigest().Behind() {
		t.Error("the pages were not hashed when the gap had been written")
	}
}

func compressing(mode bucket.Mode) func(*Options) {
	return func(opt *Options) {
		compression := bucket.NewCompression(bucket.CompressionOptions{Mode: func(string) bucket.Mode { return mode }})
		opt.Store = opt.Store.WithCompression(compression)
	}
}

func TestDigestsAreLimited(t *testing.T) { bubble(t, testDigestsAreLimited) }

func testDigestsAreLimited(t *testing.T) {
	w := newWorld(t, 0)
	w.v.Transfers.digests.count.Store(maxDigests)
	w.writeSegment(nil)
	if !w.verifiesFirst() {
		t.Error("a segment beyond the limit has a running digest")
	}
}
