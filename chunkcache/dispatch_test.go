package chunkcache

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/chunkcache/internal/fetch"
)

// No more GETs run at once than Concurrency allows, and fills that hang leave a slot for
// readers.
func TestConcurrency(t *testing.T) {
	runInBubble(t, "is bounded", func(t *testing.T) {
		f := newFixture(t, func(o *Options) { o.Concurrency = 3 })
		var mu sync.Mutex
		now, most, full := 0, 0, make(chan struct{})
		f.store.before = func(context.Context, get) error {
			mu.Lock()
			now++
			if now == 3 && most < 3 {
				close(full)
			}
			most = max(most, now)
			mu.Unlock()
			select {
			case <-full: // the maximum number has arrived
			case <-time.After(10 * time.Second):
			}
			time.Sleep(time.Millisecond) // the length of a request
			mu.Lock()
			now--
			mu.Unlock()
			return nil
		}
		var wg sync.WaitGroup
		for i := range 20 {
			o, data := f.store.object(fmt.Sprint("k", i), 300<<10, 3000)
			wg.Go(func() { f.read(o, data, 150<<10, 1000) })
		}
		wg.Wait()
		time.Sleep(time.Second) // the queued fills take a millisecond each
		f.waitForBackground()
		if most != 3 {
			t.Errorf("%d GETs at once", most)
		}
	})
	runInBubble(t, "readers come before fills and read-ahead", func(t *testing.T) {
		f := newFixture(t, func(o *Options) { o.Concurrency, o.ChunkSize = 2, 1<<20 })
		unblock := make(chan struct{})
		defer close(unblock)
		f.store.before = func(ctx context.Context, g get) error {
			if g.n > 100<<10 { // a fill
				select {
				case <-unblock:
				case <-ctx.Done():
				}
			}
			return nil
		}
		for i := range 20 { // fills hang, and more of them are queued
			o, data := f.store.object(fmt.Sprint("k", i), 900<<10, 3000)
			f.read(o, data, 0, 1000)
		}
		synctest.Wait()
		f.mu.Lock()
		defer f.mu.Unlock()
		if f.runningJobs(true) != 1 || len(f.sched.Queued(fetch.Filling)) > backgroundQueue*2 || len(f.sched.Queued(fetch.Filling)) == 0 {
			t.Errorf("%d fills in flight, %d queued", f.runningJobs(true), len(f.sched.Queued(fetch.Filling)))
		}
	})
}

// A reader does not wait for a queued fill of its range, and the fill does not fetch
// these bytes again.
func TestOvertaking(t *testing.T) {
	runInBubble(t, "a fill that has not begun lets a reader by", func(t *testing.T) {
		f := newFixture(t, func(o *Options) { o.Concurrency, o.ChunkSize = 2, 1<<20 })
		unblock := make(chan struct{})
		f.store.before = func(ctx context.Context, g get) error {
			if g.key == "a" && g.off > 0 {
				<-unblock
			}
			return nil
		}
		a, aData := f.store.object("a", 1<<20, 3000)
		b, bData := f.store.object("b", 1<<20, 3000)
		f.read(a, aData, 0, 1000)
		f.wantGets(2)
		f.read(b, bData, 0, 1000)
		f.read(b, bData, 700<<10, 1000)
		gets := f.store.reset()
		if last := gets[len(gets)-1]; last.key != "b" || last.off < 600<<10 || last.n > 100<<10 {
			t.Errorf("%v", gets)
		}
		close(unblock)
		f.waitForBackground()
		for off := int64(0); off < b.Size; off += 32 << 10 {
			f.read(b, bData, off, min(32<<10, b.Size-off))
		}
		f.waitForBackground()
		var ofB []get
		for _, g := range append(gets, f.store.reset()...) {
			if g.key == "b" {
				ofB = append(ofB, g)
			}
		}
		if g, ok := twice(ofB); ok {
			t.Errorf("%v fetched twice in %v", g, ofB)
		}
	})
}

// Read-ahead grows with a sequential reader up to its limit, and follows each reader of
// an object separately.
func TestReadahead(t *testing.T) {
	runInBubble(t, "grows with the reader and stays within its limit", func(t *testing.T) {
		f := newFixture(t, func(o *Options) { o.ReadaheadMax = 4 })
		o, data := f.store.object("k", 8<<20, 3000)
		chunk := f.opts.ChunkSize
		reached := func() int64 {
			f.waitForBackground()
			f.mu.Lock()
			defer f.mu.Unlock()
			ext := f.byKey["k"].extents
			return (ext[len(ext)-1].End + chunk/2) / chunk
		}
		f.read(o, data, 0, 4096)
		if n := reached(); n > 1 {
			t.Errorf("%d chunks after one read", n)
		}
		f.read(o, data, 4096, 4096)
		if n := reached(); n > 1 {
			t.Errorf("%d chunks after two reads within the first fetch", n)
		}
		f.read(o, data, 8192, f.opts.FirstFetch)
		if n := reached(); n != 2 {
			t.Errorf("%d chunks after a read behind the first fetch", n)
		}
		for off := int64(8192); off < 4*chunk; off += 4096 {
			f.read(o, data, off, 4096)
		}
		if n := reached(); n != 9 {
			t.Errorf("%d chunks after reading 4", n)
		}
	})
	runInBubble(t, "several readers of one object are told apart", func(t *testing.T) {
		f := newFixture(t, nil)
		o, data := f.store.object("k", 24<<20, 3000)
		for i := range int64(40) {
			for r := range int64(4) {
				off := r*(6<<20) + i*4096
				f.read(o, data, off, 100) // a header
				f.read(o, data, off, 4096)
			}
		}
		f.waitForBackground()
		before := f.Stats().Misses
		for r := range int64(4) {
			f.read(o, data, r*(6<<20)+400_000, 1000)
		}
		if n := f.Stats().Misses - before; n > 0 {
			t.Errorf("%d of 4 reads waited for what should have been read ahead", n)
		}
	})
}

// Random reads cause no read-ahead, and what is read ahead takes about a quarter of the
// cache at most.
func TestReadaheadBounds(t *testing.T) {
	runInBubble(t, "random reads are not read ahead of", func(t *testing.T) {
		f := newFixture(t, nil)
		o, data := f.store.object("k", 24<<20, 3000)
		for i := range int64(12) {
			f.read(o, data, (i*7%12)<<21+100_000, 4096)
		}
		f.waitForBackground()
		if st := f.Stats(); st.Bytes > 12*(f.opts.ChunkSize+f.opts.ChunkSize/4) {
			t.Errorf("%+v", st)
		}
	})
	runInBubble(t, "has a budget", func(t *testing.T) {
		f := newFixture(t, func(o *Options) { o.Size, o.ReadaheadMax = 2<<20, 100 })
		o, data := f.store.object("k", 30<<20, 3000)
		for off := int64(0); off < 2<<20; off += 64 << 10 {
			f.read(o, data, off, 64<<10)
			f.mu.Lock()
			if field(f.space, "aheadBytes").Int() > 2<<20/4+300<<10 {
				t.Errorf("%d bytes read ahead", field(f.space, "aheadBytes").Int())
			}
			f.mu.Unlock()
		}
	})
}

// Any number of readers with a low priority leaves requests to a broker's read, which also takes
// over the fetch of such a reader that is queued for the same bytes.
func TestLowPriorityReaders(t *testing.T) { bubble(t, testLowPriorityReaders) }

func testLowPriorityReaders(t *testing.T) {
	const readers, concurrency = 100, 8
	f := newFixture(t, func(o *Options) { o.Concurrency = concurrency })
	f.waitForBackground()
	unblock := make(chan struct{})
	f.store.before = func(_ context.Context, g get) error {
		if g.key != "shared" {
			<-unblock
		}
		return nil
	}

	var all sync.WaitGroup
	readBehind := func(o Object, data []byte) {
		o.LowPriority = true
		all.Go(func() { f.read(o, data, 0, 1000) })
	}
	for i := range readers {
		readBehind(f.store.object(fmt.Sprint("k", i), 16<<10, 3000))
	}
	f.wantGets(concurrency * 3 / 4)

	shared, data := f.store.object("shared", 16<<10, 3000)
	readBehind(shared, data)
	f.wantWaiting(readers + 1)
	f.read(shared, data, 0, 1000)
	f.wantWaiting(readers)

	close(unblock)
	all.Wait()
	f.wantNothingFetchedTwice()
}
