package pagedrop

import (
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/handle"
	"github.com/tierfs/tierfs/internal/testutil/disktest"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// cachedBytes returns how much of a range is in the page cache. A length of 0 means the whole file.
func cachedBytes(f *os.File, off, n int) int {
	var st unix.Cachestat_t
	must(0, unix.Cachestat(uint(f.Fd()), &unix.CachestatRange{Off: uint64(off), Len: uint64(n)}, &st, 0))
	return int(st.Cache) * os.Getpagesize()
}

// Many files get small appends and no fsync. They share the budget, and each keeps its last page.
func TestManySmallFiles(t *testing.T) {
	const files, appends, size, budget = 300, 8, 10_001, 1 << 20
	for _, kind := range disktest.Kinds() {
		t.Run(string(kind), func(t *testing.T) {
			dir := must(os.Open(disktest.Mount(t, kind, disktest.Smallest, "")))
			defer dir.Close()
			d, stop := New(int(dir.Fd()), budget), make(chan struct{})
			var running sync.WaitGroup
			running.Go(func() { d.Run(stop) })
			defer running.Wait()
			defer close(stop)
			var all []*os.File
			for i := range files {
				all = append(all, must(os.Create(filepath.Join(dir.Name(), fmt.Sprint(i)))))
				defer all[i].Close()
			}
			for i := range appends {
				for _, f := range all {
					d.Wrote(must(handle.At(int(f.Fd()), "")), int64(i*size), must(f.Write(make([]byte, size))))
				}
			}
			wait.Eventually(t, "the files to fit the budget", func() bool {
				sum := 0
				for _, f := range all {
					sum += cachedBytes(f, 0, 0)
				}
				return sum <= budget+files*2*os.Getpagesize()
			})
			for _, f := range all {
				if cachedBytes(f, appends*size-1, 1) == 0 {
					t.Fatalf("the partial last page of %s was dropped", f.Name())
				}
			}
		})
	}
}

// The largest regions are dropped first, and nothing is dropped within the budget.
func TestVictims(t *testing.T) {
	d, small, large := New(-1, 2*regionBytes), handle.Handle{Bytes: "small"}, handle.Handle{Bytes: "large"}
	d.Wrote(small, 0, regionBytes/2)
	d.Wrote(large, 0, regionBytes)
	d.Read(large, 0, regionBytes)
	if victims := d.takeVictims(); victims != nil {
		t.Fatalf("victims within the budget: %v", victims)
	}
	d.Wrote(large, regionBytes, regionBytes-1)
	if victims := d.takeVictims(); len(victims) != 1 || victims[0].regionID != (regionID{large, 0}) {
		t.Fatalf("got the victims %v, want the first region of the large file", victims)
	}
}
