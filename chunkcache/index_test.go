package chunkcache

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/tierfs/tierfs/chunkcache/internal/fetch"
)

// With an index, chunk files begin and end where batches do.
func TestIndex(t *testing.T) {
	runInBubble(t, "no batch is split over two files", func(t *testing.T) {
		f := newFixture(t, nil)
		o, data := f.store.object("k", 3<<20, 9000)
		starts := map[int64]bool{o.Size: true}
		for pos := int64(0); pos < o.Size; {
			starts[pos] = true
			n, _ := checkBatches(data[pos:min(pos+20000, o.Size)])
			for n > 0 { // one batch at a time
				b := int64(data[pos]) | int64(data[pos+1])<<8 | int64(data[pos+2])<<16
				starts[pos] = true
				pos, n = pos+b, n-b
			}
		}
		for off := int64(7); off < o.Size-100; off += 100_001 {
			f.read(o, data, off, 99)
		}
		f.waitForBackground()
		f.mu.Lock()
		defer f.mu.Unlock()
		for _, e := range f.byKey["k"].extents {
			if !starts[e.Start] || !starts[e.End] {
				t.Errorf("[%d, %d) splits a batch", e.Start, e.End)
			}
		}
	})
}

// Concurrent readers share one read of an object's index, which a reader that stops waiting does
// not cancel.
func TestIndexWait(t *testing.T) {
	runInBubble(t, "is read once for concurrent readers", func(t *testing.T) {
		f := newFixture(t, nil)
		o, data := f.store.object("k", 1<<20, 3000)
		calls, begun, resume := 0, make(chan struct{}), make(chan struct{})
		real := o.Index
		o.Index = func(ctx context.Context) ([]int64, error) {
			calls++
			close(begun)
			<-resume
			return real(ctx)
		}
		// The memory cache is filled asynchronously, and must contain the index when the last fetch
		// ends.
		f.store.before = func(context.Context, get) error { f.memory.Wait(); return nil }
		done := make(chan error)
		for i := range 8 {
			go func() { done <- f.tryRead(o, data, int64(i)*100_000, 1000) }()
		}
		<-begun
		f.wantWaiting(8)
		close(resume)
		for range 8 {
			if err := <-done; err != nil {
				t.Error(err)
			}
		}
		if calls != 1 {
			t.Errorf("%d calls", calls)
		}
	})
	runInBubble(t, "a reader that leaves while it is read", func(t *testing.T) {
		f := newFixture(t, nil)
		o, data := f.store.object("k", 1<<20, 3000)
		real, resume := o.Index, make(chan struct{})
		o.Index = func(ctx context.Context) ([]int64, error) { <-resume; return real(ctx) }
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if err := f.ReadAt(ctx, o, make([]byte, 10), 0); !errors.Is(err, context.Canceled) {
			t.Errorf("%v", err)
		}
		close(resume)
		f.consistent()
		f.read(o, data, 0, 10)
	})
}

// Reads return the right bytes when the index is missing, damaged, or different after a restart.
func TestIndexFallback(t *testing.T) {
	for _, c := range []struct {
		name  string
		index func(context.Context) ([]int64, error)
	}{
		{"missing", func(context.Context) ([]int64, error) { return nil, errors.New("no index") }},
		{"damaged", func(context.Context) ([]int64, error) { return []int64{0, 50, 20}, nil }},
		{"none", func(context.Context) ([]int64, error) { return nil, nil }},
		{"not there", nil},
	} {
		runInBubble(t, c.name+": plain offsets", func(t *testing.T) {
			f := newFixture(t, nil)
			o, data := f.store.object("k", 2<<20, 3000)
			o.Index, o.Check = c.index, nil
			for off := o.Size - 50_000; off > 0; off -= 70_001 {
				f.read(o, data, off, 50_000)
			}
			f.read(o, data, 0, o.Size)
			f.consistent()
		})
	}
	runInBubble(t, "another one after a restart", func(t *testing.T) {
		f := newFixture(t, nil)
		o, data, index := f.store.indexed("k", 2<<20, 3000)
		plain := o
		plain.Index, plain.Check = nil, nil
		sparse := o
		sparse.Index = func(context.Context) ([]int64, error) {
			var out []int64
			for i := 0; i < len(index); i += 7 {
				out = append(out, index[i])
			}
			return out, nil
		}
		for i := range 12 {
			v := []Object{plain, o, sparse}[i%3]
			for off := int64(i * 4000); off < o.Size-10_000; off += 333_333 {
				f.read(v, data, off, 10_000)
			}
			f.consistent()
			f.restart()
		}
		f.read(o, data, 0, o.Size)
	})
}

// TestMisalignedExtents checks that extents that were split at fixed offsets do not prevent the verification
// of adjacent data once there is an index.
func TestMisalignedExtents(t *testing.T) { bubble(t, testMisalignedExtents) }

func testMisalignedExtents(t *testing.T) {
	f := newFixture(t, nil)
	o, data := f.store.object("k", 200<<10, 3000)
	plain := o
	plain.Index, plain.Check = nil, nil
	f.store.set(func(s *fakeStore) { // the rest of the chunk is not filled
		s.before = func(context.Context, get) error {
			if s.count() > 1 {
				return errors.New("no")
			}
			return nil
		}
	})
	f.read(plain, data, 100_000, 10_000)
	f.waitForBackground()
	f.mu.Lock()
	end := f.byKey["k"].extents[0].End
	f.mu.Unlock()
	f.restart()
	flips := 1
	f.store.set(func(s *fakeStore) {
		s.before = nil
		s.mangle = func(g get, b []byte) []byte {
			if at := end + 10 - g.off; flips > 0 && at >= 0 && at < g.n {
				flips--
				b[at] ^= 1
			}
			return b
		}
	})
	f.read(o, data, end, 1000)
	if flips > 0 {
		t.Error("nothing was fetched")
	}
	f.read(o, data, 0, o.Size)
	f.consistent()
}

// TestMisalignedExtentsInMemory is like TestMisalignedExtents for extents that could not be written to the disk.
func TestMisalignedExtentsInMemory(t *testing.T) { bubble(t, testMisalignedExtentsInMemory) }

func testMisalignedExtentsInMemory(t *testing.T) {
	f := newFixture(t, func(o *Options) { o.Size = 4096 }) // smaller than any chunk
	o, data := f.store.object("k", 200<<10, 3000)
	plain := o
	plain.Index, plain.Check = nil, nil
	f.read(plain, data, 100_000, 10_000)
	f.waitForBackground()
	f.mu.Lock()
	e := f.byKey["k"].extents[0]
	f.memory.Del(fetch.ShortHash(e.obj.hash)) // as if it had expired
	f.memory.Wait()
	f.mu.Unlock()
	if e.state != inMemory {
		t.Fatalf("state %d", e.state)
	}
	end, flips := e.End, 1
	f.store.set(func(s *fakeStore) {
		s.mangle = func(g get, b []byte) []byte {
			if at := end + 10 - g.off; flips > 0 && at >= 0 && at < g.n {
				flips--
				b[at] ^= 1
			}
			return b
		}
	})
	f.read(o, data, end, 1000)
	if flips > 0 {
		t.Error("nothing was fetched")
	}
	f.consistent()
}

// A table is in memory by the time its load ends. Otherwise the next read would load the index
// again, and its read-ahead would start late.
func TestTableIsCachedWhenLoaded(t *testing.T) {
	runInBubble(t, "200 objects", func(t *testing.T) {
		f := newFixture(t, nil)
		for i := range 200 {
			o, _ := f.store.object(fmt.Sprint("k", i), 16<<10, 3000)
			obj := &object{hash: fetch.Hash{byte(i)}, users: 1}
			f.mu.Lock()
			call := f.loadTable(obj, o)
			f.mu.Unlock()
			<-call.done
			f.mu.Lock()
			table := f.cachedTable(obj, o.Size)
			f.mu.Unlock()
			if table == nil {
				t.Fatalf("the table of %s is not in memory after its load", o.Key)
			}
		}
	})
}
