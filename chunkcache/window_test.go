package chunkcache

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// pacedScan reads an object at one chunk per perChunk, from a store with the given latency and
// transfer time of a chunk. It returns the largest read-ahead in chunks and the number of reads that
// waited, both in the second half of the scan.
func pacedScan(t *testing.T, limit int, perChunk, latency, transfer time.Duration) (ahead int64, misses uint64) {
	const chunks, readsPerChunk = 80, 4
	f := newFixture(t, func(o *Options) { o.ChunkSize, o.ReadaheadMax = 64<<10, limit })
	chunk := f.opts.ChunkSize
	var requested atomic.Int64
	f.store.before = func(_ context.Context, g get) error {
		for end := requested.Load(); end < g.off+g.n && !requested.CompareAndSwap(end, g.off+g.n); {
			end = requested.Load()
		}
		time.Sleep(latency)
		return nil
	}
	f.store.gate = func(context.Context, get, int64) error {
		time.Sleep(transfer / 4) // a body arrives in pieces of 16 KiB
		return nil
	}
	o, data := f.store.object("k", chunks*int(chunk), 3000)
	step := chunk / readsPerChunk
	for off := int64(0); off+step <= o.Size; off += step {
		if off == chunks/2*chunk {
			ahead, misses = 0, f.Stats().Misses
		}
		f.read(o, data, off, step)
		time.Sleep(perChunk / readsPerChunk)
		synctest.Wait()
		ahead = max(ahead, (requested.Load()+chunk/2)/chunk-(off+step)/chunk-1)
	}
	time.Sleep(2 * (latency + transfer))
	f.consistent()
	return ahead, f.Stats().Misses - misses
}

// The read-ahead covers the time that a fetch takes, and little more.
func TestWindowFollowsSpeeds(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		limit                       int
		perChunk, latency, transfer time.Duration
		least, most                 int64
		waits                       bool
	}{
		"a slow reader":                {12, 1000 * ms, 100 * ms, ms, 2, 2, false},
		"a faster reader":              {12, 50 * ms, 100 * ms, ms, 4, 5, false},
		"the same with a slower store": {12, 50 * ms, 300 * ms, ms, 9, 12, false},
		"slow requests":                {12, 50 * ms, 10 * ms, 300 * ms, 9, 12, false},
		"a limit that is too low":      {3, 50 * ms, 300 * ms, ms, 3, 3, true},
		"a limit below the minimum":    {1, 1000 * ms, 100 * ms, ms, 1, 1, false},
	} {
		runInBubble(t, name, func(t *testing.T) {
			ahead, misses := pacedScan(t, c.limit, c.perChunk, c.latency, c.transfer)
			if ahead < c.least || ahead > c.most || misses > 0 != c.waits {
				t.Errorf("%d chunks of read-ahead, and %d reads waited; want %d to %d, waiting: %v", ahead, misses, c.least, c.most, c.waits)
			}
		})
	}
}

// After one slow fetch, the read-ahead covers the next ones.
func TestWindowCoversSlowFetches(t *testing.T) { bubble(t, testWindowCoversSlowFetches) }

func testWindowCoversSlowFetches(t *testing.T) {
	const chunk, chunks = 64 << 10, 200
	f := newFixture(t, func(o *Options) { o.ChunkSize, o.ReadaheadMax = chunk, 12 })
	f.store.before = func(_ context.Context, g get) error {
		latency := 50 * time.Millisecond
		if g.off/chunk%25 == 24 {
			latency = 400 * time.Millisecond
		}
		time.Sleep(latency)
		return nil
	}
	o, data := f.store.object("k", chunks*chunk, 3000)
	o.Index, o.Check = nil, nil

	var early uint64
	for k := range int64(chunks) {
		if k == chunks/4 {
			early = f.Stats().Misses
		}
		f.read(o, data, k*chunk, chunk)
		time.Sleep(50 * time.Millisecond)
	}
	if misses := f.Stats().Misses - early; misses > 0 {
		t.Errorf("%d reads waited", misses)
	}
}
