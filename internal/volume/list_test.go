package volume

import (
	"runtime"
	"testing"
)

// A starting broker lists each of its partitions. A listing must allocate little more than its
// names, or garbage collection would dominate the startup.
func TestListingsAllocateLittle(t *testing.T) { bubble(t, testListingsAllocateLittle) }

func testListingsAllocateLittle(t *testing.T) {
	w := newWorld(t, 2)
	d := w.dir("t-0")
	const listings = 500
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for range listings {
		_, err := w.v.Namespace.List(d)
		w.do(err)
	}
	runtime.ReadMemStats(&after)
	// the race detector makes a sync.Pool lose a quarter
	if each := (after.TotalAlloc - before.TotalAlloc) / listings; each > 64<<10 {
		t.Errorf("%d bytes for each listing of 4 names", each)
	}
}
