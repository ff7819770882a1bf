package chunkcache

import (
	"context"
	"errors"
	"fmt"
	"sync"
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
		"a congested link":             {12, 50 * ms, 10 * ms, 300 * ms, 4, 4, true},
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

// A new reader's first read-ahead covers the store's latency, unless the store is busy.
func TestFirstWindow(t *testing.T) {
	const chunk = 1 << 20 // a typical reader needs 4 ms for it
	for name, c := range map[string]struct {
		latency       time.Duration
		limit, others int
		want          int64
	}{
		"low latency":    {time.Millisecond, 12, 0, 1},
		"medium latency": {8 * time.Millisecond, 12, 0, 2},
		"high latency":   {100 * time.Millisecond, 12, 0, 4},
		"a low limit":    {100 * time.Millisecond, 3, 0, 3},
		"a busy store":   {100 * time.Millisecond, 12, 2, 1},
	} {
		runInBubble(t, name, func(t *testing.T) {
			f := newFixture(t, func(o *Options) { o.Size, o.ChunkSize, o.ReadaheadMax = 1<<30, chunk, c.limit })
			f.store.before = func(context.Context, get) error {
				time.Sleep(c.latency)
				return nil
			}
			o, data := f.store.object("k", 8*chunk, 3000)
			f.read(o, data, 0, 64<<10)
			var others []PrefetchTarget
			for n := range c.others {
				other, _ := f.store.object(fmt.Sprint(n), chunk, 3000)
				others = append(others, PrefetchTarget{Object: other})
			}
			f.PrefetchHeaders(func() []PrefetchTarget { return others })
			synctest.Wait()
			f.read(o, data, 64<<10, 64<<10)
			time.Sleep(time.Second)
			var end int64
			for _, g := range f.store.reset() {
				end = max(end, g.off+g.n)
			}
			if got := (end+chunk/2)/chunk - 1; got != c.want {
				t.Errorf("%d chunks of read-ahead, want %d", got, c.want)
			}
		})
	}
}

// distantFixture returns a cache that has measured its store's latency with one fetch.
func distantFixture(t *testing.T, latency time.Duration, limit int) *fixture {
	f := newFixture(t, func(o *Options) { o.Size, o.ChunkSize, o.ReadaheadMax = 1<<30, 1<<20, limit })
	f.store.before = func(context.Context, get) error {
		time.Sleep(latency)
		return nil
	}
	f.seek("first", 4096, false)
	return f
}

// seek reads n bytes at the start of a new object, and returns how many chunks are then fetched.
func (f *fixture) seek(key string, n int64, random bool) (chunks int64) {
	o, data := f.store.object(key, 8*int(f.opts.ChunkSize), 3000)
	o.RandomAccess = random
	f.read(o, data, 0, n)
	time.Sleep(time.Second)
	return f.fetchedChunks()
}

// fetchedChunks returns the amount that was fetched since the last call, rounded to whole chunks.
func (f *fixture) fetchedChunks() int64 {
	var fetched int64
	for _, g := range f.store.reset() {
		fetched += g.n
	}
	return (fetched + f.opts.ChunkSize/2) / f.opts.ChunkSize
}

func testEarlyStart(t *testing.T) {
	const latency, readsPerChunk, step = 16 * time.Millisecond, 16, 64 << 10
	f := distantFixture(t, latency, 12)
	for _, key := range []string{"a", "b"} { // a reader that continues causes no backoff
		o, data := f.store.object(key, 24<<20, 3000)
		var waited time.Duration
		for off := int64(0); off+step <= o.Size; off += step {
			began := time.Now()
			f.read(o, data, off, step)
			waited += time.Since(began)
			time.Sleep(latency / 4 / readsPerChunk)
		}
		if waited != latency {
			t.Errorf("the reader of %s waited for %v, want %v", key, waited, latency)
		}
		time.Sleep(time.Second)
	}
	f.consistent()
}

// Neither a few small reads nor a cache hit beside another reader's fetch are a reason to read ahead
// further.
func TestEarlyStartNeedsEvidence(t *testing.T) {
	const latency = 100 * time.Millisecond
	runInBubble(t, "small reads", func(t *testing.T) {
		f := distantFixture(t, latency, 12)
		o, data := f.store.object("a", 16<<20, 3000)
		for off := int64(0); off < 256<<10; off += 64 << 10 {
			f.read(o, data, off, 64<<10)
		}
		time.Sleep(time.Second)
		if first, second := f.fetchedChunks(), f.seek("b", 4096, false); first != 1+maxFirstWindow || second != 1 {
			t.Errorf("the readers fetched %d and %d chunks, want %d and 1", first, second, 1+maxFirstWindow)
		}
	})
	runInBubble(t, "a cache hit", func(t *testing.T) {
		f := distantFixture(t, latency, 12)
		o, data := f.store.object("a", 16<<20, 3000)
		random := o
		random.RandomAccess = true
		if err := f.Prefetch(t.Context(), random, 100<<10, 4096); err != nil {
			t.Fatal(err)
		}
		var other sync.WaitGroup
		other.Go(func() { f.read(random, data, 14<<20+100<<10, 4096) })
		synctest.Wait()
		f.read(o, data, 100<<10, 4096)
		other.Wait()
		time.Sleep(time.Second)
		if chunks := f.fetchedChunks(); chunks != 0 {
			t.Errorf("%d chunks were fetched", chunks)
		}
	})
}

func testReadAheadUsesLingerMemory(t *testing.T) {
	f := newFixture(t, func(o *Options) { o.Size, o.ChunkSize, o.ReadaheadMax = 1<<30, 8<<20, 12 })
	o, _ := f.store.object("k", 100<<20, 1<<20)
	synctest.Wait()
	var receiving atomic.Int64
	fail := make(chan struct{})
	f.store.gate = func(_ context.Context, g get, _ int64) error {
		receiving.Add(g.n)
		<-fail
		return errors.New("connection reset")
	}
	f.mu.Lock()
	f.readAheadInto(o, o.Size, 12, false)
	f.mu.Unlock()
	synctest.Wait()
	buffers := f.Cache.opts.Buffers
	if n := receiving.Load(); n < 3*buffers/2 || n > buffers*3/4+buffers*3/2 {
		t.Errorf("%d MiB are being received", n>>20)
	}
	close(fail)
	f.consistent()
}
