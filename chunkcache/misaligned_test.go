package chunkcache

import (
	"context"
	"fmt"
	"os"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/tierfs/tierfs/chunkcache/internal/chunkfile"
)

// TestFetchAmongMisalignedExtents caches an object without its index, so that one batch spans
// several extents, and removes each extent in turn. With the index, every GET must cover whole
// batches, because only whole batches can be verified.
func TestFetchAmongMisalignedExtents(t *testing.T) {
	const chunk, size = 16 << 10, 300 << 10
	fetches := map[string]func(f *fixture, o Object, data []byte, off int64){
		"read": func(f *fixture, o Object, data []byte, off int64) { f.read(o, data, off, 100) },
		"prefetch": func(f *fixture, o Object, _ []byte, off int64) {
			f.PrefetchHeaders(func() []PrefetchTarget { return []PrefetchTarget{{Object: o, Off: off}} })
		},
	}
	for name, fetch := range fetches {
		for k := range size / chunk {
			runInBubble(t, fmt.Sprintf("%s in chunk %d", name, k), func(t *testing.T) {
				f := newFixture(t, func(o *Options) { o.ChunkSize, o.FirstFetch, o.FirstAnswer = chunk, chunk, chunk })
				o, data, index := f.store.indexed("a", size, 60<<10)
				plain := o
				plain.Index, plain.Check = nil, nil
				for off := int64(0); off < o.Size; off += chunk {
					f.read(plain, data, off, 1)
				}
				f.waitForBackground()
				files := f.files()
				slices.Sort(files)
				f.stop()
				if err := os.Remove(files[k]); err != nil {
					t.Fatal(err)
				}
				f.opts.FirstFetch, f.opts.FirstAnswer = 3*chunk, 3*chunk
				f.start()
				f.waitForBackground()
				f.store.reset()

				fetch(f, o, data, int64(k*chunk))
				f.waitForBackground()
				f.wantWholeBatches(o, index)
			})
		}
	}
}

// TestFetchAfterMisalignedPrefetch checks the fetch that follows a read of an extent that was
// prefetched without the index.
func TestFetchAfterMisalignedPrefetch(t *testing.T) { bubble(t, testFetchAfterMisalignedPrefetch) }

func testFetchAfterMisalignedPrefetch(t *testing.T) {
	f := newFixture(t, func(o *Options) { o.FirstFetch, o.FirstAnswer = 128<<10, 16<<10 })
	o, data, index := f.store.indexed("a", 1<<20, 30<<10)
	plain := o
	plain.Index, plain.Check = nil, nil
	f.PrefetchHeaders(func() []PrefetchTarget { return []PrefetchTarget{{Object: plain}} })
	f.waitForBackground()
	f.memory.Clear() // removes the table of fixed offsets
	if _, err := f.tableOf(t.Context(), o); err != nil {
		t.Fatal(err)
	}
	f.store.reset()

	f.read(o, data, 0, 100)
	f.waitForBackground()
	f.wantWholeBatches(o, index)
}

// TestFillAfterLostExtent drops a reader's extent while the rest of its chunk is being fetched. The
// fetch of the part before the read must not end at the reader's position, inside a batch.
func TestFillAfterLostExtent(t *testing.T) { bubble(t, testFillAfterLostExtent) }

func testFillAfterLostExtent(t *testing.T) {
	const off = 100_001
	f := newFixture(t, nil)
	o, data, index := f.store.indexed("a", 1<<20, 3000)
	resume := make(chan struct{})
	f.store.before = func(_ context.Context, g get) error {
		if g.off > off {
			<-resume
		}
		return nil
	}
	f.read(o, data, off, 100)
	synctest.Wait()
	f.mu.Lock()
	e := f.byKey[o.Key].find(off)
	f.mu.Unlock()
	f.discard(e, chunkfile.ErrCorrupt)
	close(resume)
	f.waitForBackground()
	f.wantWholeBatches(o, index)
}

// wantWholeBatches checks that the store has received GETs since its last reset, and that each one
// begins and ends at a position of the index or at the end of o.
func (f *fixture) wantWholeBatches(o Object, index []int64) {
	f.t.Helper()
	gets := f.store.reset()
	if len(gets) == 0 {
		f.t.Fatal("nothing was fetched")
	}
	isBoundary := func(pos int64) bool { return pos == o.Size || slices.Contains(index, pos) }
	for _, g := range gets {
		if !isBoundary(g.off) || !isBoundary(g.off+g.n) {
			f.t.Errorf("the GET of [%d, %d) splits a batch", g.off, g.off+g.n)
		}
	}
}
