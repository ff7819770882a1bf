package chunkcache

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
)

const mib = 1 << 20

// pacedStore serves any range of any key at a limited speed. Its responses share the link equally. It
// leaves the reader's buffer as it is, so that a test can move gigabytes.
type pacedStore struct {
	objstore.Store // only GetRange is ever called

	latency           time.Duration
	perRequest, total atomic.Int64 // bytes per second
	spread            float64      // by which share the rate of a request varies

	receiving, fetched, gets atomic.Int64
}

func (s *pacedStore) GetRange(ctx context.Context, _ string, off, n int64) (io.ReadCloser, error) {
	s.gets.Add(1)
	time.Sleep(s.latency)
	s.receiving.Add(1)
	luck := 2*rand.New(rand.NewPCG(uint64(off), 0)).Float64() - 1
	return &pacedBody{ctx: ctx, store: s, factor: 1 + s.spread*luck}, nil
}

type pacedBody struct {
	ctx    context.Context
	store  *pacedStore
	factor float64
}

func (b *pacedBody) Read(p []byte) (int, error) {
	s := b.store
	rate := min(b.factor*float64(s.perRequest.Load()), float64(s.total.Load()/s.receiving.Load()))
	n := min(len(p), 32<<10)
	time.Sleep(time.Duration(float64(n) / rate * float64(time.Second)))
	s.fetched.Add(int64(n))
	return n, b.ctx.Err()
}

func (b *pacedBody) Close() error {
	b.store.receiving.Add(-1)
	return nil
}

// pacedFixture is a cache with the default settings of a mount, with all sizes divided by eight. It
// has more memory, because the trail of a scan does not shrink with the chunks.
type pacedFixture struct {
	*fixture
	paced *pacedStore
}

func newPacedFixture(t *testing.T, perRequest, total int64, change func(*Options)) pacedFixture {
	s := &pacedStore{latency: 30 * time.Millisecond}
	s.perRequest.Store(perRequest)
	s.total.Store(total)
	return pacedFixture{paced: s, fixture: newFixture(t, func(o *Options) {
		o.Store = s
		o.ChunkSize, o.FirstFetch, o.Buffers, o.Size = mib, 256<<10, 96*mib, 128*mib
		o.Concurrency, o.ReadaheadMax = 96, 32
		if change != nil {
			change(o)
		}
	})}
}

// whileScanning calls observe while readers scan one object each, as fast as they can.
func (f pacedFixture) whileScanning(readers int, observe func()) {
	ctx, cancel := context.WithCancel(f.t.Context())
	var all sync.WaitGroup
	for i := range readers {
		all.Go(func() {
			o, p := Object{Key: fmt.Sprint(i), Size: 4 << 30}, make([]byte, 64<<10)
			for off := int64(0); ctx.Err() == nil; off += int64(len(p)) {
				if err := f.ReadAt(ctx, o, p, off); err != nil && ctx.Err() == nil {
					f.t.Errorf("reader %d at %d: %v", i, off, err)
					return
				}
			}
		})
	}
	defer all.Wait()
	defer cancel()
	observe()
}

// measure returns the readers' MiB/s and the mean number of responses during the given time.
func (f pacedFixture) measure(d time.Duration) (rate, requests float64) {
	const samples = 200
	before := f.Stats().ReadBytes
	for range samples {
		time.Sleep(d / samples)
		requests += float64(f.paced.receiving.Load()) / samples
	}
	return float64(f.Stats().ReadBytes-before) / mib / d.Seconds(), requests
}

// The downloads use as many requests as raise the throughput, and no more.
func TestRequestsFollowTheLink(t *testing.T) {
	for name, c := range map[string]struct {
		readers              int
		perRequest, total    int64 // MiB/s
		spread               float64
		minRate, maxRequests float64
	}{
		"slow requests, one reader":    {1, 1, 1000, 0, 25, 33},
		"slow requests, eight readers": {8, 1, 1000, 0, 30, 56},
		"requests of varying speed":    {1, 2, 1000, 0.45, 30, 33},
		"a link for six requests":      {1, 3, 20, 0, 16, 12},
		"a saturated link":             {1, 10, 5, 0, 4.5, 4},
	} {
		runInBubble(t, name, func(t *testing.T) {
			f := newPacedFixture(t, c.perRequest*mib, c.total*mib, nil)
			f.paced.spread = c.spread
			f.whileScanning(c.readers, func() {
				time.Sleep(3 * time.Second)
				rate, requests := f.measure(recheckInterval)
				t.Logf("%.1f MiB/s with %.1f requests", rate, requests)
				if rate < c.minRate || requests > c.maxRequests {
					t.Errorf("want at least %v MiB/s with at most %v requests", c.minRate, c.maxRequests)
				}
			})
		})
	}
}

// Measurements from other conditions do not keep the number of requests too high or too low.
func TestLinkChanges(t *testing.T) { bubble(t, testLinkChanges) }

func testLinkChanges(t *testing.T) {
	f := newPacedFixture(t, mib/8, 5*mib, nil)
	f.whileScanning(1, func() {
		time.Sleep(time.Minute)
		f.paced.perRequest.Store(10 * mib)
		time.Sleep(2 * recheckInterval)
		if _, requests := f.measure(5 * time.Second); requests > 5 {
			t.Errorf("%.1f requests after a crawling store has recovered behind a narrow link", requests)
		}
		f.paced.perRequest.Store(mib)
		f.paced.total.Store(1000 * mib)
		time.Sleep(recheckInterval)
		if rate, _ := f.measure(5 * time.Second); rate < 20 {
			t.Errorf("%.1f MiB/s after the link has become wide", rate)
		}
	})
}

// A seek downloads its own chunk and the next, however many requests the link allows.
func TestSeekDownloadsLittle(t *testing.T) { bubble(t, testSeekDownloadsLittle) }

func testSeekDownloadsLittle(t *testing.T) {
	f := newPacedFixture(t, mib, 1000*mib, nil)
	f.whileScanning(1, func() { time.Sleep(3 * time.Second) })
	time.Sleep(time.Minute)
	f.paced.fetched.Store(0)
	p := make([]byte, 64<<10)
	for off := int64(100 * mib); off < 100*mib+3*mib/8; off += int64(len(p)) {
		if err := f.ReadAt(t.Context(), Object{Key: "sought", Size: 1 << 30}, p, off); err != nil {
			t.Fatal(err)
		}
	}
	time.Sleep(time.Minute)
	if n := f.paced.fetched.Load(); n != 2*mib {
		t.Errorf("the seek downloaded %d KiB", n>>10)
	}
}

// Scans with a low priority leave memory and requests to the read-ahead of a broker's scan.
func TestScanBesideLowPriorityScans(t *testing.T) { bubble(t, testScanBesideLowPriorityScans) }

func testScanBesideLowPriorityScans(t *testing.T) {
	f := newPacedFixture(t, mib, 1000*mib, func(o *Options) { o.Buffers, o.Size = 32*mib, 1<<30 })
	ctx, cancel := context.WithCancel(t.Context())
	var programs sync.WaitGroup
	for i := range 64 {
		programs.Go(func() {
			o, p := Object{Key: fmt.Sprint(i), Size: 4 << 30, LowPriority: true}, make([]byte, 64<<10)
			for off := int64(0); f.ReadAt(ctx, o, p, off) == nil; {
				off += int64(len(p))
			}
		})
	}
	defer programs.Wait()
	defer cancel()

	time.Sleep(3 * time.Second)
	began := time.Now()
	f.readRange(Object{Key: "broker", Size: 16 * mib}, 0, 16*mib, 0)
	if took := time.Since(began); took > 10*time.Second { // one request at a time needs 16 s
		t.Errorf("the scan took %v", took)
	}
}
