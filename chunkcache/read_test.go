package chunkcache

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
)

// A cold read needs one small GET, even across a chunk boundary. The rest of the chunk is fetched
// afterwards.
func TestRequests(t *testing.T) {
	runInBubble(t, "one GET for a cold read, none for a warm one", func(t *testing.T) {
		f := newFixture(t, nil)
		o, data := f.store.object("a/b.log", 4<<20, 3000)
		f.store.before = func(_ context.Context, g get) error {
			if f.store.count() > 1 { // the fill waits until the read has returned
				<-f.ctx.Done()
			}
			return nil
		}
		f.read(o, data, 1<<20+12345, 64<<10)
		gets := f.store.reset()
		f.read(o, data, 1<<20+12345, 64<<10)
		f.read(o, data, 1<<20+12345+1000, 100)
		if len(gets) == 0 || gets[0].n > 128<<10 || gets[0].off > 1<<20+12345 {
			t.Fatalf("first GETs: %v", gets)
		}
		for _, g := range append(gets[1:], f.store.reset()...) {
			if g.off < gets[0].off+gets[0].n && gets[0].off < g.off+g.n {
				t.Errorf("%v fetches bytes of %v again", g, gets[0])
			}
		}
	})
	runInBubble(t, "the chunk is filled behind a read", func(t *testing.T) {
		f := newFixture(t, func(o *Options) { o.ReadaheadMax = 0 })
		o, data := f.store.object("k", 2<<20, 3000)
		f.read(o, data, 1<<20+100_000, 1000)
		f.waitForBackground()
		f.store.reset()
		f.read(o, data, 1<<20+3000, 250<<10)
		if gets := f.store.reset(); len(gets) > 0 {
			t.Errorf("%v", gets)
		}
	})
	runInBubble(t, "a read across a chunk's border is one GET", func(t *testing.T) {
		f := newFixture(t, nil)
		o, data := f.store.object("k", 2<<20, 3000)
		f.read(o, data, 256<<10-5000, 10000)
		if g := f.store.reset()[0]; g.off > 256<<10-5000 || g.off+g.n < 256<<10+5000 {
			t.Errorf("%v does not cover the read", g)
		}
	})
}

// No byte is fetched twice, by many readers of one range or by a sequential scan.
func TestShared(t *testing.T) {
	runInBubble(t, "64 readers share one GET", func(t *testing.T) {
		f := newFixture(t, func(o *Options) { o.FirstFetch = 256 << 10 })
		o, data := f.store.object("k", 256<<10, 3000)
		all := make(chan struct{})
		f.store.before = func(context.Context, get) error { <-all; return nil }
		var wg sync.WaitGroup
		for range 64 {
			wg.Go(func() { f.read(o, data, 100<<10, 64<<10) })
		}
		f.wantWaiting(64)
		close(all)
		wg.Wait()
		f.waitForBackground()
		gets := f.store.reset()
		if g, ok := twice(gets); ok || len(gets) > 3 {
			t.Errorf("GETs %v, twice: %v", gets, g)
		}
	})
	runInBubble(t, "a sequential scan fetches no byte twice", func(t *testing.T) {
		for _, n := range []int64{4096, 32 << 10, 128 << 10} {
			f := newFixture(t, nil)
			o, data := f.store.object("k", 5<<20, 3000)
			for off := int64(0); off < o.Size; off += n {
				f.read(o, data, off, min(n, o.Size-off))
			}
			f.waitForBackground()
			gets := f.store.reset()
			most := int((o.Size+f.opts.ChunkSize-1)/f.opts.ChunkSize) + 2
			if g, ok := twice(gets); ok || len(gets) > most {
				t.Errorf("reads of %d: %d GETs, want at most %d; twice: %v\n%v", n, len(gets), most, g, gets)
			}
		}
	})
}

// What was cached before a restart is read without a GET after it.
func TestRestart(t *testing.T) {
	runInBubble(t, "none after a restart", func(t *testing.T) {
		f := newFixture(t, nil)
		o, data := f.store.object("k", 3<<20, 3000)
		for off := int64(0); off < o.Size; off += 64 << 10 {
			f.read(o, data, off, min(64<<10, o.Size-off))
		}
		f.waitForBackground()
		f.restart()
		f.store.reset()
		for off := int64(0); off < o.Size; off += 64 << 10 {
			f.read(o, data, off, min(64<<10, o.Size-off))
		}
		f.waitForBackground()
		if gets := f.store.reset(); len(gets) > 0 {
			t.Errorf("GETs after a restart: %v", gets)
		}
		if st := f.Stats(); st.Misses > 0 || st.Hits == 0 || st.Chunks == 0 || st.Bytes != f.onDisk() {
			t.Errorf("%+v, on disk %d", st, f.onDisk())
		}
	})
}

// A read that reaches outside the object fails with ErrRange; one up to its very end
// succeeds.
func TestRange(t *testing.T) { bubble(t, testRange) }

func testRange(t *testing.T) {
	f := newFixture(t, nil)
	o, data := f.store.object("k", 1<<20, 3000)
	for _, c := range []struct{ off, n int64 }{{-1, 1}, {o.Size, 1}, {o.Size - 10, 11}, {o.Size + 1, 0}, {1 << 62, 1}} {
		if err := f.ReadAt(t.Context(), o, make([]byte, c.n), c.off); !errors.Is(err, ErrRange) {
			t.Errorf("[%d, +%d): %v", c.off, c.n, err)
		}
	}
	f.read(o, data, o.Size, 0)
	f.read(o, data, o.Size-1, 1)
	f.read(o, data, 0, o.Size)
}

// A reader waits only for its own bytes, and the fetch continues if the reader stops waiting.
func TestWaiting(t *testing.T) {
	runInBubble(t, "a reader that leaves does not end the fetch", func(t *testing.T) {
		f := newFixture(t, func(o *Options) { o.FirstFetch = 256 << 10 })
		o, data := f.store.object("k", 256<<10, 3000)
		begun, resume := make(chan struct{}), make(chan struct{})
		f.store.before = func(context.Context, get) error { close(begun); <-resume; return nil }
		why := errors.New("too late")
		ctx, cancel := context.WithCancelCause(t.Context())
		done := make(chan error)
		go func() { done <- f.ReadAt(ctx, o, make([]byte, 1000), 5000) }()
		<-begun
		cancel(why)
		if err := <-done; !errors.Is(err, why) {
			t.Errorf("left with %v", err)
		}
		close(resume)
		f.read(o, data, 5000, 1000)
		f.waitForBackground()
		if n := f.store.count(); n != 1 {
			t.Errorf("%d GETs", n)
		}
	})
	runInBubble(t, "a reader waits for its own bytes of a fill, not for the chunk", func(t *testing.T) {
		f := newFixture(t, func(o *Options) { o.ChunkSize, o.ReadaheadMax, o.FirstFetch = 4<<20, 1, 64<<10 })
		o, data := f.store.object("k", 4<<20, 3000)
		unblock := make(chan struct{})
		f.store.gate = func(_ context.Context, g get, pos int64) error {
			if g.off > 0 && pos >= 1<<20 {
				<-unblock
			}
			return nil
		}
		f.read(o, data, 0, 1000)
		f.wantGets(2)
		f.read(o, data, 500<<10, 100<<10)
		if n := f.store.count(); n != 2 {
			t.Errorf("%d GETs", n)
		}
		close(unblock)
	})
}

// TestFirstFetch checks that a read that may be for a batch header fetches more than it requests,
// and waits for all of it.
func TestFirstFetch(t *testing.T) {
	for _, n := range []int64{4096, 16 << 10} {
		runInBubble(t, fmt.Sprint(n, " bytes"), func(t *testing.T) {
			f := newFixture(t, func(o *Options) { o.ChunkSize, o.FirstFetch = 4<<20, 1<<20 })
			o, data := f.store.object("k", 4<<20, 3000)
			half, resume := make(chan struct{}), make(chan struct{})
			f.store.gate = func(_ context.Context, g get, pos int64) error {
				if g.off == 0 && pos == 512<<10 {
					close(half)
					<-resume
				}
				return nil
			}
			responded := make(chan struct{})
			go func() {
				f.read(o, data, 0, n)
				close(responded)
			}()
			<-half
			f.read(o, data, 0, 64<<10) // a read that starts no fetch waits only for its own bytes
			f.wantWaiting(1)
			close(resume)
			<-responded
		})
	}
	runInBubble(t, "returns before the fetch is complete", func(t *testing.T) {
		f := newFixture(t, func(o *Options) { o.ChunkSize, o.FirstFetch, o.FirstAnswer = 4<<20, 2<<20, 1<<20 })
		o, data := f.store.object("k", 4<<20, 3000)
		responded := make(chan struct{})
		f.store.gate = func(_ context.Context, g get, pos int64) error {
			if g.off == 0 && pos > 1<<20+256<<10 {
				<-responded
			}
			return nil
		}
		f.read(o, data, 0, 4096)
		close(responded)
		f.read(o, data, 1<<20, 1<<20-4096)
		if g := f.store.reset()[0]; g.n < 2<<20 {
			t.Errorf("%d bytes were fetched at first", g.n)
		}
	})
	runInBubble(t, "counted from the read", func(t *testing.T) {
		f := newFixture(t, func(o *Options) { o.ChunkSize, o.FirstFetch = 4<<20, 1<<20 })
		o, data := f.store.object("k", 4<<20, 256<<10)
		for off := int64(0); off < 1<<20; off += 100 << 10 {
			f.read(o, data, off, 4096)
			f.waitForBackground()
			if g := f.store.reset()[0]; g.off+g.n < off+1<<20 {
				t.Errorf("%v was fetched first for a header at %d", g, off)
			}
			f.Drop("k")
			f.waitForBackground()
		}
	})
	runInBubble(t, "more than a header", func(t *testing.T) {
		f := newFixture(t, func(o *Options) { o.ChunkSize, o.FirstFetch = 4<<20, 1<<20 })
		o, data := f.store.object("k", 4<<20, 3000)
		f.read(o, data, 0, 20<<10)
		if g := f.store.reset()[0]; g.n < 64<<10 || g.n > 80<<10 {
			t.Errorf("%d bytes were fetched for 20 KiB", g.n)
		}
	})
}

// TestFillOrder checks that a read in the middle of a chunk fetches the chunk once, the part after
// the read first.
func TestFillOrder(t *testing.T) { bubble(t, testFillOrder) }

func testFillOrder(t *testing.T) {
	for _, files := range []int{1, 2, 1000} {
		f := newFixture(t, func(o *Options) { o.ReadaheadMax, o.MaxObjects = 0, files })
		o, data := f.store.object("k", 256<<10, 3000)
		f.read(o, data, 100<<10, 20<<10)
		f.waitForBackground()
		gets := f.store.reset()
		if len(gets) > 3 || (files > 3 && (len(gets) < 3 || gets[1].off < gets[0].off || gets[2].off > 0)) {
			t.Errorf("space for %d files: %v; want the read, the part after it, and the part before it", files, gets)
		}
	}
}

// A failed fetch fails the readers that waited for it, but no later ones. A failed fill fails no
// reader.
func TestFailedFetch(t *testing.T) {
	runInBubble(t, "a failed fetch fails its readers once", func(t *testing.T) {
		f := newFixture(t, nil)
		o, data := f.store.object("k", 256<<10, 3000)
		begun, resume := make(chan struct{}), make(chan struct{})
		f.store.before = func(context.Context, get) error { close(begun); <-resume; return objstore.ErrTransient }
		var wg sync.WaitGroup
		for range 5 {
			wg.Go(func() {
				if err := f.ReadAt(t.Context(), o, make([]byte, 100), 77); !errors.Is(err, objstore.ErrTransient) {
					t.Errorf("%v", err)
				}
			})
		}
		<-begun
		f.wantWaiting(5)
		close(resume)
		wg.Wait()
		if n := f.store.count(); n != 1 {
			t.Errorf("%d GETs", n)
		}
		f.store.set(func(s *fakeStore) { s.before = nil })
		f.read(o, data, 77, 100)
	})
	runInBubble(t, "the failure of a fill is no reader's failure", func(t *testing.T) {
		f := newFixture(t, func(o *Options) { o.ChunkSize = 4 << 20 })
		o, data := f.store.object("k", 4<<20, 3000)
		unblock := make(chan struct{})
		f.store.gate = func(_ context.Context, g get, pos int64) error {
			if g.n > 1<<20 {
				<-unblock
				return objstore.ErrTransient
			}
			return nil
		}
		f.read(o, data, 0, 1000)
		f.wantGets(2)
		time.AfterFunc(time.Millisecond, func() { close(unblock) }) // when the next read is blocked
		f.read(o, data, 100<<10, 1000)
	})
}

// Close ends waiting and later reads with ErrClosed, and may be called twice.
func TestClose(t *testing.T) {
	runInBubble(t, "close ends every read and fetch", func(t *testing.T) {
		f := newFixture(t, func(o *Options) { o.Concurrency = 1 })
		var wg sync.WaitGroup
		f.store.before = func(ctx context.Context, _ get) error { <-ctx.Done(); return ctx.Err() }
		for _, k := range []string{"a", "b", "c"} {
			o, _ := f.store.object(k, 256<<10, 3000)
			wg.Go(func() {
				if err := f.ReadAt(t.Context(), o, make([]byte, 100), 77); !errors.Is(err, ErrClosed) {
					t.Errorf("%v", err)
				}
			})
		}
		f.wantWaiting(3)
		c := f.Cache
		f.stop()
		wg.Wait()
		if err := c.Close(); err != nil {
			t.Error(err)
		}
		if err := c.ReadAt(t.Context(), Object{Key: "a", Size: 1}, make([]byte, 1), 0); !errors.Is(err, ErrClosed) {
			t.Errorf("%v", err)
		}
		c.Drop("a")
	})
}
