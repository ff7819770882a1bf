package volume

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/metrics/status"
)

// writebackWorld is a world with the write-back cache enabled. Its broker has a segment open, and has
// created two more segments, of which the second is active.
type writebackWorld struct {
	*world
	o       *opened
	unit    int // bytes of the segment that were written back, a whole number of batches
	flushes []string
	flush   func(ctx context.Context, path string, ino uint64) error
}

func newWritebackWorld(t *testing.T, back bool) *writebackWorld {
	b := &writebackWorld{world: newWorld(t, 0)}
	b.tune = func(o *Options) {
		o.Writeback = back
		o.Flush = func(ctx context.Context, path string, ino uint64) error {
			b.flushes = append(b.flushes, path)
			if b.flush == nil {
				return errors.New("no")
			}
			return b.flush(ctx, path, ino)
		}
	}
	b.reopen()
	next := uint64(0)
	for range 3 {
		log, index, end := segmenttest.Kafka(next, 8, 5, 200)
		b.starts, b.logs[next] = append(b.starts, next), log
		b.do(b.create("t-0", name(next)))
		b.do(b.create("t-0", segment.FormatBaseOffset(next)+".index"))
		b.write("t-0/"+segment.FormatBaseOffset(next)+".index", index)
		b.write("t-0/"+name(next), log)
		next = end
	}
	b.o = b.openHandle(first(b.world))
	log := firstLog(b.world)
	for at := 0; at < len(log)/2; at += 12 + int(log[at+10])<<8 + int(log[at+11]) {
		b.unit = at
	}
	b.do(os.Truncate(filepath.Join(b.path, "t-0", first(b.world)), int64(b.unit)))
	b.do(os.Remove(filepath.Join(b.path, "t-0", segment.FormatBaseOffset(0)+".index")))
	return b
}

// send writes back the dirty pages as the kernel does, and then sends the fsync if sync is set.
func (b *writebackWorld) send(sync bool) error {
	done, err := b.o.f.Mutate(b.t.Context(), Mutation{Kind: Write})
	if err != nil {
		return err
	}
	err = overwrite(int64(b.unit), firstLog(b.world)[b.unit:])(b.o.fd)
	done()
	if sync {
		b.o.f.Syncing().Done(err == nil)
	}
	return err
}

func (b *writebackWorld) wantWhole() {
	b.t.Helper()
	if got := b.logObjects(); len(got) != 1 {
		b.t.Fatalf("the store has %v", got)
	}
	object, _ := b.store.Bytes(b.logObjects()[0])
	if !bytes.Equal(object, firstLog(b.world)) {
		b.t.Errorf("the object has %d bytes of %d", len(object), len(firstLog(b.world)))
	}
}

// A backing file that lacks its last batches passes verification, so an upload must flush it first.
func TestTailInDirtyPages(t *testing.T) { bubble(t, testTailInDirtyPages) }

func testTailInDirtyPages(t *testing.T) {
	b := newWritebackWorld(t, false)
	b.do(b.upload("t-0", 0))
	object, _ := b.store.Bytes(b.logObjects()[0])
	if len(object) != b.unit {
		t.Fatalf("a walk found %d bytes of %d", len(object), b.unit)
	}

	b = newWritebackWorld(t, true)
	b.wantRefused(b.upload("t-0", 0), status.ReasonDirtyPages)
	b.wantRefused(b.upload("t-0", 0), status.ReasonDirtyPages)
	if len(b.flushes) != 1 {
		t.Errorf("the kernel was asked for %v at once", b.flushes)
	}
	var ino unix.Stat_t
	b.do(unix.Fstat(b.o.fd, &ino))
	b.flush = func(ctx context.Context, path string, n uint64) error {
		until, limited := ctx.Deadline()
		if !limited || time.Until(until) > flushTimeout || path != "t-0/"+name(0) || n != ino.Ino {
			t.Errorf("asked for %s, inode %d, until %v", path, n, until)
		}
		return b.send(true)
	}
	b.o.f.ensureRare().flush.reset() // end the backoff
	b.do(b.upload("t-0", 0))
	b.wantWhole()
	b.flush = func(context.Context, string, uint64) error { b.o.f.Syncing().Done(true); return nil }
	b.do(b.evict("t-0", 0))
	b.o.want(firstLog(b.world))
}

// A flush that returns without an FSYNC request does not count.
func TestFlushThatComesToNothing(t *testing.T) { bubble(t, testFlushThatComesToNothing) }

func testFlushThatComesToNothing(t *testing.T) {
	b := newWritebackWorld(t, true)
	b.flush = func(context.Context, string, uint64) error { return b.send(false) }
	b.wantRefused(b.upload("t-0", 0), status.ReasonDirtyPages)
	ctx, cancel := context.WithCancel(t.Context())
	b.flush = func(ctx context.Context, _ string, _ uint64) error {
		cancel()
		<-ctx.Done()
		return ctx.Err()
	}
	b.o.f.ensureRare().flush.reset()
	_, err := b.v.Transfers.Prepare(ctx, b.partition("t-0"), b.segment("t-0", 0))
	if !errors.Is(err, context.Canceled) {
		t.Errorf("an upload that was given up: %v", err)
	}
	b.tune = func(o *Options) { o.Writeback = true }
	b.takeOver(nil)
	b.o.rebuilt()
	b.wantRefused(b.upload("t-0", 0), status.ReasonDirtyPages)
}

// TestSent checks which events show that the kernel has no dirty pages of a segment.
func TestSent(t *testing.T) {
	for what, c := range map[string]struct {
		do   func(b *writebackWorld)
		sent bool
	}{
		"nothing":         {func(*writebackWorld) {}, false},
		"fsync":           {func(b *writebackWorld) { b.o.f.Syncing().Done(true) }, true},
		"fsync that fail": {func(b *writebackWorld) { b.o.f.Syncing().Done(false) }, false},
		"flush":           {func(b *writebackWorld) { b.o.f.Synced() }, false},
		"close":           {func(b *writebackWorld) { b.o.f.Closed(true) }, true},
		"another's close": {func(b *writebackWorld) { b.o.f.Opened(true); b.o.f.Closed(true) }, false},
		"fsync from before the sealing": {func(b *writebackWorld) {
			s := b.o.f.Syncing()
			b.do(b.v.Namespace.Unlink(b.dir("t-0"), second(b.world)))
			b.do(b.create("t-0", second(b.world)))
			s.Done(true)
		}, false},
		"older fsync ends last": {func(b *writebackWorld) {
			s := b.o.f.Syncing()
			b.o.f.Syncing().Done(true)
			s.Done(true)
		}, true},
		"fsync, and a start in between": {func(b *writebackWorld) {
			b.o.f.Syncing().Done(true)
			next := b.starts[1] - 1
			b.do(b.create("t-0", name(next)))
		}, false},
	} {
		runInBubble(t, what, func(t *testing.T) {
			b := newWritebackWorld(t, true)
			c.do(b)
			b.write("t-0/"+first(b.world), firstLog(b.world))
			if err := b.upload("t-0", 0); !c.sent {
				b.wantRefused(err, status.ReasonDirtyPages)
			} else if err != nil {
				t.Fatal(err)
			}
		})
	}
}

// Segments that a fresh mount finds have no dirty pages, even if the broker opens them later. After
// a takeover, that is unknown.
func TestSentBeforeAStartup(t *testing.T) { bubble(t, testSentBeforeAStartup) }

func testSentBeforeAStartup(t *testing.T) {
	w := newWorld(t, 3)
	var o *opened
	w.tune = func(opt *Options) {
		opt.Writeback = true
		opt.Flush = func(context.Context, string, uint64) error { o.f.Syncing().Done(true); return nil }
	}
	w.reopen()
	o = w.openHandle(first(w))
	w.do(w.upload("t-0", w.starts[0]))
	o2 := w.openHandle(second(w))
	w.takeOver(func(opt *Options) { opt.Flush = nil })
	o.rebuilt()
	o2.rebuilt()
	w.do(w.v.Owner.Check(t.Context()))
	w.wantRefused(w.upload("t-0", w.starts[1]), status.ReasonDirtyPages)
	w.wantRefused(w.evict("t-0", w.starts[0]), status.ReasonDirtyPages)
	o2.f.Closed(true)
	w.do(w.upload("t-0", w.starts[1]))
	w.takeOver(nil)
	o.rebuilt()
	w.do(w.v.Owner.Check(t.Context()))
	w.do(w.evict("t-0", w.starts[0]))
}

// The same rules apply to sidecar files. After a takeover, an index that stays mapped is flushed in
// either write mode.
func TestSentSidecar(t *testing.T) { bubble(t, testSentSidecar) }

func testSentSidecar(t *testing.T) {
	for _, back := range []bool{true, false} {
		w := newWorld(t, 3)
		index := segment.FormatBaseOffset(w.starts[0]) + ".index"
		var asked []string
		var o *opened
		w.tune = func(opt *Options) {
			opt.Writeback = back
			opt.Flush = func(_ context.Context, path string, _ uint64) error {
				asked = append(asked, path)
				o.f.Syncing().Done(true)
				return nil
			}
		}
		w.reopen()
		o = w.openHandle(index)
		w.takeOver(nil)
		o.f = w.v.Table.FileOf(o.h)
		o.f.Reopened(true)
		w.do(w.upload("t-0", w.starts[0]))
		if !slices.Equal(asked, []string{"t-0/" + index}) {
			t.Errorf("writeback %v: asked for %v", back, asked)
		}
	}
	w := newWorld(t, 3)
	o := w.openHandle(segment.FormatBaseOffset(w.starts[0]) + ".index")
	w.takeOver(nil)
	o.f = w.v.Table.FileOf(o.h)
	o.f.Reopened(true)
	w.wantRefused(w.upload("t-0", w.starts[0]), status.ReasonSidecar)
	o.f.Closed(true)
	w.do(w.upload("t-0", w.starts[0]))
}

// The kernel may write back timestamps in any state of the segment. They become the segment's
// timestamps, and do not count as a change of its data.
func TestWritebackTimes(t *testing.T) {
	want := time.Unix(1500000000, 0)
	for _, at := range []struct {
		name    string
		prepare func(*world)
	}{{"local", local}, {"uploaded", uploaded}, {"leaving", evicting}, {"remote", remoteOnly}, {"filling", func(w *world) {
		w.remote(w.starts[0])
		w.crashIn("rehydrate:fsync", func() { w.do(w.v.Transfers.Rehydrate(w.t.Context(), w.segment("t-0", w.starts[0]).File)) })
	}}} {
		runInBubble(t, at.name, func(t *testing.T) {
			w := newWorld(t, 3)
			at.prepare(w)
			s := w.segment("t-0", w.starts[0])
			w.do(w.mutate(w.dir("t-0"), first(w), Mutation{Kind: Attr}, func(fd int) error {
				return linux.SetTimes(fd, linux.Times{{Sec: want.Unix()}, {Sec: want.Unix()}})
			}))
			w.wantModified(want)
			now := w.segment("t-0", w.starts[0])
			if now.State != s.State || now.Record != s.Record || now.File.Changes() != s.File.Changes() {
				t.Errorf("it is %v, was %v", now.State, s.State)
			}
			w.wantContent(w.dir("t-0"), first(w), firstLog(w))
			w.takeOver(func(o *Options) { o.takeoverCompareLimit = 1 })
			w.wantModified(want)
			w.do(w.v.Owner.Check(t.Context()))
			if now := w.segment("t-0", w.starts[0]); now.State == Local {
				w.do(w.upload("t-0", w.starts[0]))
			}
			if w.segment("t-0", w.starts[0]).State != Remote {
				w.do(w.evict("t-0", w.starts[0]))
			}
			w.wantModified(want)
			w.do(w.v.Transfers.Rehydrate(t.Context(), w.segment("t-0", w.starts[0]).File))
			w.wantModified(want)
			w.wantContent(w.dir("t-0"), first(w), firstLog(w))
		})
	}
}
