package sweep

import (
	"os"
	"runtime"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/marker"
)

// A comparison of 1,000,000 objects needs one request per 1,000 objects, and memory for one
// partition. The test runs only with TIERFS_SOAK, because the in-memory store takes a gigabyte. -v
// prints the figures.
func TestMillion(t *testing.T) {
	if os.Getenv("TIERFS_SOAK") == "" {
		t.Skip("needs TIERFS_SOAK=1")
	}
	w := newWorld(t, 1000, 1000)
	w.orphan(w.incs[500], 50, old, ".log")
	w.opt.RequestBudget = 5000
	m := &measured{fakeVolume: w.fakeVolume, least: live()}
	w.opt.Volume = m
	began := time.Now()
	r := w.run("")
	took, extra := time.Since(began)-m.took, int64(m.most)-int64(m.least)
	t.Logf("%d objects, %d requests, %d ms, %d KiB of memory at most", r.Objects, r.Requests, took.Milliseconds(), extra>>10)
	if r.Missing != 0 || r.Orphans.Uploads != 1 || !r.Complete || r.Requests > 1010 || extra > 64<<20 {
		t.Errorf("%+v, %d bytes", r, extra)
	}
}

// measured periodically samples the memory in use while a pass calls the volume.
type measured struct {
	*fakeVolume
	calls       int
	least, most uint64
	took        time.Duration
}

func (m *measured) Named(inc marker.Incarnation) []bucket.KnownMarker {
	m.calls++
	if m.calls%200 == 100 {
		began := time.Now()
		m.most = max(m.most, live())
		m.took += time.Since(began)
	}
	return m.fakeVolume.Named(inc)
}

// live returns the amount of memory in use.
func live() uint64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}
