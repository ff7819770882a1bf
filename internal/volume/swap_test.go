//go:build ci

package volume

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/testutil/disktest"
)

// Lookups and listings see a segment exactly once while its backing file is renamed between N.log
// and N.remote. File systems differ in how they list names that change during a listing.
func TestNamesDuringSwaps(t *testing.T) {
	disktest.Each(t, disktest.Smallest, func(t *testing.T, _ disktest.Kind, path string) {
		t.Setenv("TMPDIR", path)
		t.Run("names", namesDuringSwaps) // a subtest gets its own directories on that file system
	})
}

func namesDuringSwaps(t *testing.T) {
	w := newRealTimeWorld(t, 2, "the goroutines never block, which stops the clock of a bubble")
	for i := range 2000 { // more entries than one getdents call returns
		w.write(fmt.Sprintf("t-0/%0200d", i), nil)
	}
	d := w.dir("t-0")
	ctx, stop := context.WithTimeout(t.Context(), 500*time.Millisecond)
	defer stop()
	var all sync.WaitGroup
	swaps, lookups, lists, holes := 0, 0, 0, 0
	p := w.partition("t-0")
	all.Go(func() {
		for ; ctx.Err() == nil || swaps%2 == 1; swaps++ {
			from, to := name(0), backing.RemoteName(name(0))
			if swaps%2 == 1 {
				from, to = to, from
			}
			if err := w.v.Disk.Swap(d.Handle, func() error { return linux.Rename(d.FD, from, d.FD, to, unix.RENAME_NOREPLACE) }); err != nil {
				t.Error(err)
				return
			}
		}
	})
	all.Go(func() {
		for ; ctx.Err() == nil; lookups++ {
			if _, _, err := w.v.Namespace.resolve(d, name(0)); err != nil {
				t.Error(err)
				return
			}
		}
	})
	all.Go(func() {
		for ; ctx.Err() == nil; lists++ {
			list, err := w.v.Namespace.List(d)
			n := 0
			for _, e := range list {
				if e.Name == name(0) {
					n++
				}
			}
			if err != nil || n != 1 {
				t.Errorf("listed %d times, %v", n, err)
				return
			}
		}
	})
	all.Go(func() {
		for ; ctx.Err() == nil; holes++ {
			names, err := p.fileNames()
			if found := backing.Holes(w.v.Table.Broker(), "t-0", names); err != nil || len(found) != 0 {
				t.Errorf("holes %v, %v", found, err)
				return
			}
		}
	})
	all.Wait()
	t.Logf("%d swaps, %d lookups, %d listings, %d checks for holes", swaps, lookups, lists, holes)
	if _, _, err := w.v.Namespace.resolve(d, name(5)); err != unix.ENOENT && !isNotExist(err) {
		t.Errorf("a missing name: %v", err)
	}
}
