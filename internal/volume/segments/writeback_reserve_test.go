package segments

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/base/sys"
)

const testCap = 2 << 20 // bytes

// lateWorld simulates a kernel that has dirty pages for a small, full disk.
type lateWorld struct {
	*fullWorld
	f    *File
	fd   int
	want []byte // all data that the kernel has accepted for the active segment
	said chan bool
}

func newLateWorld(t *testing.T) *lateWorld { return newLateWorldOf(newFullWorld(t, 1, 1, 3)) }

func newLateWorldOf(full *fullWorld) *lateWorld {
	t := full.t
	w := &lateWorld{fullWorld: full, said: make(chan bool, 100)}
	w.tune = func(o *Options) { o.Writeback, o.DirtyCap = true, testCap }
	w.start()
	if got := w.v.Disk.Reserve.ForWriteback(); got != testCap/4*5 || w.v.Disk.Reserve.Full() {
		t.Fatalf("a reserve of %d bytes, full: %v", got, w.v.Disk.Reserve.Full())
	}
	w.eat()
	return w
}

func (w *lateWorld) start() {
	w.t.Helper()
	w.reopen()
	w.do(w.v.Owner.Check(w.t.Context()))
	w.v.Disk.Reserve.OnFull(func(full bool) { w.said <- full })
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
func (w *lateWorld) write(ctx context.Context, b []byte, off int64, tried func()) error {
	return w.v.Disk.Reserve.Writeback(ctx, func() error {
		tried()
		done, err := w.f.Mutate(ctx, Mutation{Kind: Write})
		if err != nil {
			return err
		}
		defer done()
		_, err = sys.Writer(w.fd).WriteAt(b, off)
		return err
	})
}

// accept simulates the kernel accepting an append of n bytes.
func (w *lateWorld) accept(n int) (b []byte, off int64) {
	off = int64(len(w.want))
	b = make([]byte, n)
	for i := range b {
		b[i] = byte(rand.Uint32())
	}
	w.want = append(bytes.Clone(w.want), b...)
	w.logs[w.starts[len(w.starts)-1]] = w.want
	return b, off
}

func (w *lateWorld) wantAll() {
	w.t.Helper()
	d := w.dir("t-0")
	for start, log := range w.logs {
		w.wantContent(d, name(start), log)
	}
}

func (w *lateWorld) makeRoom() {
	w.t.Helper()
	w.do(os.Remove(filepath.Join(w.path, fmt.Sprintf("fill-%d", 1<<20))))
}

// All dirty pages that the kernel may have fit on a full disk, whatever the sizes and the order of
// the writes.
func TestLateWritesFindRoom(t *testing.T) {
	for _, size := range []int{4096, 100_000, 1 << 20} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			w := newLateWorld(t)
			var all sync.WaitGroup
			failed := make(chan error, testCap/size+1)
			slots := make(chan struct{}, 8)
			for range testCap / size {
				b, off := w.accept(size)
				slots <- struct{}{}
				all.Go(func() {
					defer func() { <-slots }()
					failed <- w.write(t.Context(), b, off, func() {})
				})
			}
			all.Wait()
			close(failed)
			for err := range failed {
				w.do(err)
			}
			w.wantAll()
			if !w.v.Disk.Reserve.Full() || len(w.said) != 1 || !<-w.said {
				t.Errorf("full: %v", w.v.Disk.Reserve.Full())
			}
			left := w.v.Disk.Reserve.ForWriteback()
			w.start()
			if !w.v.Disk.Reserve.Full() || w.v.Disk.Reserve.ForWriteback() != left || left >= testCap {
				t.Errorf("after a restart full: %v, reserve %d, before it %d", w.v.Disk.Reserve.Full(), w.v.Disk.Reserve.ForWriteback(), left)
			}
			w.v.Disk.Reserve.Resize()
			if !w.v.Disk.Reserve.Full() {
				t.Error("room where there is none")
			}
			w.remote(w.starts[2]) // eviction, which frees space, still works
			w.makeRoom()
			w.v.Disk.Reserve.Resize()
			if w.v.Disk.Reserve.Full() || w.v.Disk.Reserve.ForWriteback() != testCap/4*5 {
				t.Errorf("with room full: %v, reserve %d", w.v.Disk.Reserve.Full(), w.v.Disk.Reserve.ForWriteback())
			}
			w.wantAll()
		})
	}
}

// When the reserve is used up, a write-back waits for free space.
func TestLateWritesWait(t *testing.T) {
	w := newLateWorld(t)
	w.do(w.v.Disk.Reserve.Writeback(t.Context(), func() error { // use up the reserve for another file
		w.eat()
		if w.v.Disk.Reserve.ForWriteback() > 0 {
			return unix.ENOSPC
		}
		return nil
	}))
	b, off := w.accept(1 << 20)
	ctx, cancel := context.WithCancel(t.Context())
	if err := w.write(ctx, b, off, cancel); !errors.Is(err, context.Canceled) || !errors.Is(err, unix.ENOSPC) {
		t.Fatalf("a write that nobody waits for: %v", err)
	}
	tries, written := make(chan struct{}, 100), make(chan error, 1)
	go func() { written <- w.write(t.Context(), b, off, func() { tries <- struct{}{} }) }()
	<-tries
	<-tries
	d := w.dir("t-0") // the broker may delete the file in the meantime
	w.do(w.v.Namespace.Rename(d, name(w.starts[4]), d, "x", 0))
	w.do(w.v.Namespace.Unlink(d, name(w.starts[2])))
	delete(w.logs, w.starts[2])
	w.makeRoom()
	w.do(<-written)
	w.do(w.v.Namespace.Rename(d, "x", d, name(w.starts[4]), 0))
	w.v.Disk.Reserve.Resize()
	if w.v.Disk.Reserve.Full() || w.v.Disk.Reserve.ForWriteback() != testCap/4*5 {
		t.Errorf("with room full: %v, reserve %d", w.v.Disk.Reserve.Full(), w.v.Disk.Reserve.ForWriteback())
	}
	w.wantAll()
	var said []bool
	for len(w.said) > 0 {
		said = append(said, <-w.said)
	}
	if len(said) != 2 || !said[0] || said[1] {
		t.Errorf("said %v", said)
	}
}

// A write into a remote segment waits until the whole segment fits, and uses neither the reserve
// nor the store before that.
func TestLateWriteIntoRemote(t *testing.T) {
	w := newLateWorldOf(newFullWorldOf(t, 1600, 1, 0, 0)) // larger than the reserve
	start := w.starts[0]
	f := w.segment("t-0", start).File
	reserve := w.v.Disk.Reserve.ForWriteback()
	fd, err := f.open(unix.O_RDWR)
	w.do(err)
	defer unix.Close(fd)
	gets := w.store.Count("get")
	tries, written := make(chan struct{}, 100), make(chan error, 1)
	go func() {
		written <- w.v.Disk.Reserve.Writeback(t.Context(), func() error {
			tries <- struct{}{}
			done, err := f.Mutate(t.Context(), Mutation{Kind: Write})
			if err != nil {
				return err
			}
			defer done()
			_, err = sys.Writer(fd).WriteAt([]byte("late"), 0)
			return err
		})
	}()
	for range 3 {
		select {
		case <-tries:
		case err := <-written:
			t.Fatalf("not a block is free, and it is written: %v", err)
		}
	}
	if left := w.v.Disk.Reserve.ForWriteback(); left != reserve || w.store.Count("get") != gets || !w.v.Disk.Reserve.Full() {
		t.Errorf("a reserve of %d bytes, it was %d; %d GETs; full: %v", left, reserve, w.store.Count("get")-gets, w.v.Disk.Reserve.Full())
	}
	w.makeRoom()
	w.do(<-written)
	copy(w.logs[start], "late")
	w.wantAll()
	w.v.Disk.Reserve.Resize()
	if w.v.Disk.Reserve.Full() {
		t.Error("full")
	}
}

// After a takeover without a reserve, the volume is full only as long as the disk is.
func TestFullWithoutReserve(t *testing.T) {
	w := newLateWorld(t)
	w.close()
	w.do(os.Remove(filepath.Join(w.path, ".tierfs/reserve/late")))
	w.eat()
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
		t.Error("room where there is none")
	}
	w.makeRoom()
	w.do(<-written)
	w.v.Disk.Reserve.Resize()
	if w.v.Disk.Reserve.Full() {
		t.Error("full for ever")
	}
	w.wantAll()
}

// An eviction refills the reserve by itself.
func TestEvictionRefillsTheLateReserve(t *testing.T) {
	w := newLateWorld(t)
	b, off := w.accept(1 << 20)
	w.do(w.write(t.Context(), b, off, func() {}))
	w.makeRoom()
	w.do(w.evict("t-0", w.starts[1]))
	if w.v.Disk.Reserve.Full() {
		t.Error("full")
	}
	w.wantAll()
}
