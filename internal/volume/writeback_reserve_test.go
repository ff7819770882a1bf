//go:build system

package volume

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
)

const testCap = 2 << 20 // bytes

// dirtyPagesWorld simulates a kernel that has dirty pages for a small, full disk.
type dirtyPagesWorld struct {
	*fullWorld
	f          *File
	fd         int
	want       []byte // all data that the kernel has accepted for the active segment
	fullEvents chan bool
}

func newDirtyPagesWorld(t *testing.T) *dirtyPagesWorld {
	return newDirtyPagesWorldOf(newFullWorld(t, 1, 1, 3))
}

func newDirtyPagesWorldOf(full *fullWorld) *dirtyPagesWorld {
	t := full.t
	w := &dirtyPagesWorld{fullWorld: full, fullEvents: make(chan bool, 100)}
	w.tune = func(o *Options) { o.Writeback, o.DirtyCap = true, testCap }
	w.start()
	if got := w.v.Disk.Reserve.ForWriteback(); got != testCap/4*5 || w.v.Disk.Reserve.Full() {
		t.Fatalf("a reserve of %d bytes, full: %v", got, w.v.Disk.Reserve.Full())
	}
	w.fillDisk()
	return w
}

func (w *dirtyPagesWorld) start() {
	w.t.Helper()
	w.reopen()
	w.do(w.v.Owner.Check(w.t.Context()))
	w.v.Disk.Reserve.OnFull(func(full bool) { w.fullEvents <- full })
	active := w.starts[len(w.starts)-1]
	w.f = w.segment("t-0", active).File
	if w.fd != 0 {
		_ = unix.Close(w.fd)
	}
	var err error
	w.fd, err = w.f.open(unix.O_RDWR)
	w.do(err)
	w.t.Cleanup(func() { _ = unix.Close(w.fd) })
	w.want = w.logs[active]
}

// write simulates a write-back. tried is called before each attempt.
func (w *dirtyPagesWorld) write(ctx context.Context, b []byte, off int64, tried func()) error {
	return w.v.Disk.Reserve.Writeback(ctx, func() error {
		tried()
		done, err := w.f.Mutate(ctx, Mutation{Kind: Write})
		if err != nil {
			return err
		}
		defer done()
		_, err = linux.Writer(w.fd).WriteAt(b, off)
		return err
	})
}

// accept simulates the kernel accepting an append of n bytes.
func (w *dirtyPagesWorld) accept(n int) (b []byte, off int64) {
	off = int64(len(w.want))
	b = make([]byte, n)
	for i := range b {
		b[i] = byte(rand.Uint32())
	}
	w.want = append(bytes.Clone(w.want), b...)
	w.logs[w.starts[len(w.starts)-1]] = w.want
	return b, off
}

func (w *dirtyPagesWorld) wantAll() {
	w.t.Helper()
	d := w.dir("t-0")
	for start, log := range w.logs {
		w.wantContent(d, name(start), log)
	}
}

func (w *dirtyPagesWorld) freeSpace() {
	w.t.Helper()
	w.do(os.Remove(filepath.Join(w.path, fmt.Sprintf("fill-%d", 1<<20))))
}

// When the reserve is used up, a write-back waits for free space.
func TestWritebackWaits(t *testing.T) {
	w := newDirtyPagesWorld(t)
	w.do(w.v.Disk.Reserve.Writeback(t.Context(), func() error { // use up the reserve for another file
		w.fillDisk()
		if w.v.Disk.Reserve.ForWriteback() > 0 {
			return unix.ENOSPC
		}
		return nil
	}))
	b, off := w.accept(1 << 20)
	ctx, cancel := context.WithCancel(t.Context())
	if err := w.write(ctx, b, off, cancel); !errors.Is(err, context.Canceled) || !errors.Is(err, unix.ENOSPC) {
		t.Fatalf("a canceled write: %v", err)
	}
	tries, written := make(chan struct{}, 100), make(chan error, 1)
	go func() { written <- w.write(t.Context(), b, off, func() { tries <- struct{}{} }) }()
	<-tries
	<-tries
	d := w.dir("t-0") // the broker may delete the file in the meantime
	w.do(w.v.Namespace.Rename(d, name(w.starts[4]), d, "x", 0))
	w.do(w.v.Namespace.Unlink(d, name(w.starts[2])))
	delete(w.logs, w.starts[2])
	w.freeSpace()
	w.do(<-written)
	w.do(w.v.Namespace.Rename(d, "x", d, name(w.starts[4]), 0))
	w.v.Disk.Reserve.Resize()
	if w.v.Disk.Reserve.Full() || w.v.Disk.Reserve.ForWriteback() != testCap/4*5 {
		t.Errorf("with free space: full: %v, reserve %d", w.v.Disk.Reserve.Full(), w.v.Disk.Reserve.ForWriteback())
	}
	w.wantAll()
	var events []bool
	for len(w.fullEvents) > 0 {
		events = append(events, <-w.fullEvents)
	}
	if len(events) != 2 || !events[0] || events[1] {
		t.Errorf("said %v", events)
	}
}

// After a takeover without a reserve, the volume is full only as long as the disk is.
func TestFullWithoutReserve(t *testing.T) {
	w := newDirtyPagesWorld(t)
	w.close()
	w.do(os.Remove(filepath.Join(w.path, ".tierfs/reserve/late")))
	w.fillDisk()
	w.start()
	if w.v.Disk.Reserve.ForWriteback() != 0 {
		t.Fatal("there is a reserve")
	}
	b, off := w.accept(1 << 20)
	tries, written := make(chan struct{}, 100), make(chan error, 1)
	go func() { written <- w.write(t.Context(), b, off, func() { tries <- struct{}{} }) }()
	<-tries
	<-tries
	w.v.Disk.Reserve.Resize()
	if !w.v.Disk.Reserve.Full() {
		t.Error("the disk does not count as full")
	}
	w.freeSpace()
	w.do(<-written)
	w.v.Disk.Reserve.Resize()
	if w.v.Disk.Reserve.Full() {
		t.Error("full for ever")
	}
	w.wantAll()
}

// An eviction refills the reserve by itself.
func TestEvictionRefillsTheWritebackReserve(t *testing.T) {
	w := newDirtyPagesWorld(t)
	b, off := w.accept(1 << 20)
	w.do(w.write(t.Context(), b, off, func() {}))
	w.freeSpace()
	w.do(w.evict("t-0", w.starts[1]))
	if w.v.Disk.Reserve.Full() {
		t.Error("full")
	}
	w.wantAll()
}
