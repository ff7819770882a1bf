package volume

import (
	"context"
	"errors"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/metrics/status"
)

// openForWriteback enables the write-back cache, and opens the first segment for writing. flush sends the
// segment's dirty pages, and may be nil.
func openForWriteback(w *world, flush func(o *opened) error) *opened {
	var o *opened
	before := w.tune
	w.tune = func(opt *Options) {
		if before != nil {
			before(opt)
		}
		opt.Writeback = true
		opt.Flush = func(context.Context, string, uint64) error {
			var err error
			if flush != nil {
				err = flush(o)
			}
			if err == nil {
				o.f.Syncing().Done(true)
			}
			return err
		}
	}
	w.reopen()
	o = w.openHandle(first(w))
	return o
}

func uploadedAndOpen(w *world) {
	openForWriteback(w, nil)
	o := w.segment("t-0", w.starts[0]).File
	o.Syncing().Done(true)
	uploaded(w)
}

// A write that the kernel accepted just before an eviction arrives while the data is still local,
// and the segment is not evicted.
func TestWriteJustBeforeEviction(t *testing.T) { bubble(t, testWriteJustBeforeEviction) }

func testWriteJustBeforeEviction(t *testing.T) {
	w := newWorld(t, 3)
	var notified []linux.Handle
	o := openForWriteback(w, func(o *opened) error {
		if len(notified) != 1 || o.f.State() != Evicting {
			t.Errorf("the kernel is asked for writes of a file that is %v, and was told to forget %d", o.f.State(), len(notified))
		}
		done, err := o.f.Mutate(t.Context(), Mutation{Kind: Write})
		if err != nil {
			return err
		}
		defer done()
		return overwrite(20, []byte("changed"))(o.fd)
	})
	w.v.Transfers.OnEvicting(func(h linux.Handle) bool { notified = append(notified, h); return true })
	o.f.Syncing().Done(true)
	w.do(w.upload("t-0", w.starts[0]))
	w.wantRefused(w.evict("t-0", w.starts[0]), status.ReasonChanged)
	w.wantState("t-0", w.starts[0], Uploaded)
	if w.store.Count("get") != 0 || !slices.Equal(notified, []linux.Handle{o.h}) {
		t.Errorf("%d GETs, told of %d files", w.store.Count("get"), len(notified))
	}
	w.wantObjectKept(changedLog(w), firstLog(w))
}

// An eviction that cannot flush the dirty pages is undone, and is not retried immediately.
func TestEvictionWithoutFlush(t *testing.T) { bubble(t, testEvictionWithoutFlush) }

func testEvictionWithoutFlush(t *testing.T) {
	w := newWorld(t, 3)
	fail := errors.New("no response")
	flushes := 0
	o := openForWriteback(w, func(*opened) error { flushes++; return fail })
	o.f.Syncing().Done(true)
	w.do(w.upload("t-0", w.starts[0]))
	for range 2 {
		w.wantRefused(w.evict("t-0", w.starts[0]), status.ReasonDirtyPages)
		w.wantState("t-0", w.starts[0], Uploaded)
	}
	if backingNames := w.listBacking("t-0"); flushes != 1 || !slices.Contains(backingNames, first(w)) || slices.Contains(backingNames, backing.RemoteName(first(w))) {
		t.Errorf("%d flushes; backing files: %v", flushes, backingNames)
	}
	o.f.ensureRare().flush.reset()
	w.v.Transfers.OnEvicting(func(linux.Handle) bool { return false })
	w.wantRefused(w.evict("t-0", w.starts[0]), status.ReasonDirtyPages)
	w.wantState("t-0", w.starts[0], Uploaded)
	w.v.Transfers.OnEvicting(nil)
	fail = nil
	w.do(w.evict("t-0", w.starts[0]))
	o.want(firstLog(w))
}

// A daemon that is killed during an eviction leaves an interrupted segment, of which the kernel
// still has dirty pages. They arrive before the successor finishes the eviction.
func TestWriteBeforeKilledEviction(t *testing.T) { bubble(t, testWriteBeforeKilledEviction) }

func testWriteBeforeKilledEviction(t *testing.T) {
	w := newWorld(t, 3)
	uploadedAndOpen(w)
	w.crashIn("evict:flush", func() { _ = evictFirst(w) })
	h := w.segment("t-0", w.starts[0]).File.handle
	var o *opened
	w.takeOver(func(opt *Options) {
		opt.takeoverCompareLimit, opt.Writeback = 1, true
		opt.Flush = func(context.Context, string, uint64) error {
			done, err := o.f.Mutate(t.Context(), Mutation{Kind: Write})
			if err != nil {
				return err
			}
			err = overwrite(20, []byte("changed"))(o.fd)
			done()
			o.f.Syncing().Done(err == nil)
			return err
		}
	})
	o = &opened{w: w, h: h}
	o.rebuilt()
	fd, err := o.f.open(unix.O_RDWR)
	w.do(err)
	defer unix.Close(fd)
	o.fd = fd
	w.do(w.v.Owner.Check(t.Context()))
	w.wantState("t-0", w.starts[0], Rehydrating)
	gets := w.store.Count("get")
	w.wantRefused(w.evict("t-0", w.starts[0]), status.ReasonChanged)
	if n := w.store.Count("get") - gets; n != 0 {
		t.Errorf("%d GETs", n)
	}
	w.wantObjectKept(changedLog(w), firstLog(w))
}
