//go:build ci

package volume

import (
	"fmt"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
)

// All dirty pages that the kernel may have fit on a full disk, whatever the sizes and the order of
// the writes.
func TestWritebackFindsSpace(t *testing.T) {
	for _, size := range []int{4096, 100_000, 1 << 20} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			w := newDirtyPagesWorld(t)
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
			if !w.v.Disk.Reserve.Full() || len(w.fullEvents) != 1 || !<-w.fullEvents {
				t.Errorf("full: %v", w.v.Disk.Reserve.Full())
			}
			left := w.v.Disk.Reserve.ForWriteback()
			w.start()
			if !w.v.Disk.Reserve.Full() || w.v.Disk.Reserve.ForWriteback() != left || left >= testCap {
				t.Errorf("after a restart full: %v, reserve %d, before it %d", w.v.Disk.Reserve.Full(), w.v.Disk.Reserve.ForWriteback(), left)
			}
			w.v.Disk.Reserve.Resize()
			if !w.v.Disk.Reserve.Full() {
				t.Error("the disk does not count as full")
			}
			w.remote(w.starts[2]) // eviction, which frees space, still works
			w.freeSpace()
			w.v.Disk.Reserve.Resize()
			if w.v.Disk.Reserve.Full() || w.v.Disk.Reserve.ForWriteback() != testCap/4*5 {
				t.Errorf("with free space: full: %v, reserve %d", w.v.Disk.Reserve.Full(), w.v.Disk.Reserve.ForWriteback())
			}
			w.wantAll()
		})
	}
}

// A write into a remote segment waits until the whole segment fits, and uses neither the reserve
// nor the store before that.
func TestWritebackIntoRemote(t *testing.T) {
	w := newDirtyPagesWorldOf(newFullWorldOf(t, 1600, 1, 0, 0)) // larger than the reserve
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
			_, err = linux.Writer(fd).WriteAt([]byte("late"), 0)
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
	w.freeSpace()
	w.do(<-written)
	copy(w.logs[start], "late")
	w.wantAll()
	w.v.Disk.Reserve.Resize()
	if w.v.Disk.Reserve.Full() {
		t.Error("full")
	}
}
