package tier

import (
	"runtime"
	"testing"
)

// A broker that starts lists each of its partitions: what a listing allocates is what
// its names need, or the garbage collector has more to do than all the rest.
func TestListingsAllocateLittle(t *testing.T) { bubble(t, testListingsAllocateLittle) }

func testListingsAllocateLittle(t *testing.T) {
	w := newWorld(t, 2)
	d := w.dir("t-0")
	const listings = 500
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for range listings {
		_, err := w.v.List(d)
		w.do(err)
	}
	runtime.ReadMemStats(&after)
	if each := (after.TotalAlloc - before.TotalAlloc) / listings; each > 64<<10 { // the race detector makes a sync.Pool lose a quarter
		t.Errorf("%d bytes for each listing of 4 names", each)
	}
}
